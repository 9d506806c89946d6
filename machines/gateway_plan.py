"""The saved plan of the gateway's leg, on the bastion, as the runbook's F0 has it made there."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from machines import ceph_routing, tofu, topology, workstation
from machines.console import progress_step
from machines.container import Container
from machines.errors import LabError
from machines.tofu import ADD_CEPH_NIC, Workspace

if TYPE_CHECKING:
    from collections.abc import Sequence

    from machines.tofu import FileChange

_BASTION: Final = Container(topology.BASTION)
_HOME: Final = f"/home/{topology.SSH_USER}"
_TOFU_DIR: Final = f"{ceph_routing.CHECKOUT_DIR}/tofu"


def get_bastion_workspace() -> Workspace:
    """Where the operator runs OpenTofu.

    Raises:
        LabError: the bastion is not running.
    """
    enter = (*_BASTION.build_nsenter_prefix(), "runuser", "-u", topology.SSH_USER, "--")
    return Workspace(_BASTION.root / _TOFU_DIR.lstrip("/"), enter, _TOFU_DIR, _HOME)


def prepare_gateway_plan() -> None:
    """Bring the VMs of the configuration about, and save the plan that adds the leg.

    Raises:
        LabError: Git or OpenTofu refuses.
    """
    with progress_step("planning the gateway's leg"):
        place = get_bastion_workspace()
        place.write_configuration()
        _BASTION.write_file(f"{ceph_routing.CHECKOUT_DIR}/.gitignore", workstation.GITIGNORE)
        owner = f"{topology.SSH_USER}:{topology.SSH_USER}"
        _BASTION.check_output("chown", "--recursive", owner, ceph_routing.CHECKOUT_DIR)
        ceph_routing.commit_paths("Describe the VMs", ".gitignore", "tofu")
        _BASTION.check_output("install", "-d", f"--owner={topology.SSH_USER}", f"{_HOME}/bin")
        _BASTION.check_output("ln", "-sf", place.tofu_path, f"{_HOME}/bin/tofu")
        place.apply()
        save_gateway_plan()


def save_gateway_plan(extra_changes: Sequence[FileChange] = ()) -> None:
    """Save the plan of the reviewed change, and of more.

    Raises:
        LabError: OpenTofu refuses, or a change does not fit.
    """
    place = get_bastion_workspace()
    example = place.folder / f"{tofu.VARIABLES_FILE}.example"
    (place.folder / tofu.VARIABLES_FILE).write_text(example.read_text())
    tofu.apply_changes(place.folder, (ADD_CEPH_NIC, *extra_changes))
    place.plan()


def get_plan_sha256() -> str:
    """The plan file's SHA-256.

    Raises:
        LabError: no plan was saved.
    """
    saved = get_bastion_workspace().folder / tofu.PRODUCTION_DIR / tofu.PLAN_FILE
    try:
        content = saved.read_bytes()
    except OSError as reason:
        raise LabError(
            f"{topology.BASTION.name}: no saved plan: {saved}: {reason.strerror}"
        ) from None
    return hashlib.sha256(content).hexdigest()
