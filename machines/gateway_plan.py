"""The saved OpenTofu plan on the bastion that adds the gateway's Ceph NIC (runbook, F0)."""

import hashlib
from collections.abc import Sequence
from typing import Final

from machines import ceph_routing, tofu, topology, workstation
from machines.console import progress_step
from machines.container import Container
from machines.errors import LabError
from machines.tofu import ADD_CEPH_NIC, Workspace
lazy from machines.tofu import FileChange

_BASTION: Final = Container(topology.BASTION)
_HOME: Final = f"/home/{topology.SSH_USER}"
_TOFU_DIR: Final = f"{ceph_routing.CHECKOUT_DIR}/tofu"


def get_bastion_workspace() -> Workspace:
    """Return the workspace on the bastion in which the operator runs OpenTofu.

    Raises:
        LabError: The bastion is not running.
    """
    command_prefix = (*_BASTION.build_nsenter_prefix(), "runuser", "-u", topology.SSH_USER, "--")
    return Workspace(_BASTION.root / _TOFU_DIR.lstrip("/"), command_prefix, _TOFU_DIR, _HOME)


def prepare_gateway_plan() -> None:
    """Create the VMs of the configuration, then save the plan that adds the Ceph NIC.

    Raises:
        LabError: Git or OpenTofu failed.
    """
    with progress_step("planning the gateway's Ceph NIC"):
        workspace = get_bastion_workspace()
        workspace.write_configuration()
        _BASTION.write_file(f"{ceph_routing.CHECKOUT_DIR}/.gitignore", workstation.GITIGNORE)
        owner = f"{topology.SSH_USER}:{topology.SSH_USER}"
        _BASTION.check_output("chown", "--recursive", owner, ceph_routing.CHECKOUT_DIR)
        ceph_routing.commit_paths("Describe the VMs", ".gitignore", "tofu")
        _BASTION.check_output("install", "-d", f"--owner={topology.SSH_USER}", f"{_HOME}/bin")
        _BASTION.check_output("ln", "-sf", workspace.tofu_path, f"{_HOME}/bin/tofu")
        workspace.apply()
        save_gateway_plan()


def save_gateway_plan(extra_changes: Sequence[FileChange] = ()) -> None:
    """Save a plan with the reviewed change and any extra changes.

    Raises:
        LabError: OpenTofu failed, or a change does not apply.
    """
    workspace = get_bastion_workspace()
    example = workspace.folder / f"{tofu.VARIABLES_FILE}.example"
    (workspace.folder / tofu.VARIABLES_FILE).write_text(example.read_text())
    tofu.apply_changes(workspace.folder, (ADD_CEPH_NIC, *extra_changes))
    workspace.plan()


def get_plan_sha256() -> str:
    """Return the SHA-256 digest of the saved plan file.

    Raises:
        LabError: No plan was saved.
    """
    plan_path = get_bastion_workspace().folder / tofu.PRODUCTION_DIR / tofu.PLAN_FILE
    try:
        content = plan_path.read_bytes()
    except OSError as error:
        raise LabError(
            f"{topology.BASTION.name}: no saved plan: {plan_path}: {error.strerror}"
        ) from None
    return hashlib.sha256(content).hexdigest()
