"""Applies, changes and plans the infrastructure configuration with the real OpenTofu.

The provider in `machines/go/terraform-provider-proxmox` is a fake whose hypervisor is a directory.
"""

import shutil
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import dirs, layer
from machines.commands import format_tail, run_command
from machines.errors import LabError

CONFIGURATION_DIR: Final = Path(__file__).parent / "infrastructure" / "tofu"
VM_MODULE_FILE: Final = "proxmox/modules/vm/main.tf"
PRODUCTION_DIR: Final = "proxmox/environments/prod"
MAIN_FILE: Final = f"{PRODUCTION_DIR}/main.tf"
VARIABLES_FILE: Final = f"{PRODUCTION_DIR}/terraform.tfvars"
PLAN_FILE: Final = "ceph-leg.tfplan"
HYPERVISOR_DIR: Final = "hypervisor"
GATEWAY_NAME: Final = "wetopi-natgw01"
VM_IDS: Final = {GATEWAY_NAME: 8031, "wetopi-ops01": 8001}
"""The IDs of the VMs in the OpenTofu configuration."""

INVENTORY_VALUES: Final = {
    "host": "bastion",
    "program": "~/bin/tofu",
    "chdir": f"~/wetopi-infrastructure/tofu/{PRODUCTION_DIR}",
    "plan": PLAN_FILE,
    "resource": f'module.vm["{GATEWAY_NAME}"].proxmox_virtual_environment_vm.this',
    "nics": "network_device",
    "ip_config": "initialization.ip_config",
    "bridge": "vmbr2",
}
"""The `tofu` section of the inventory, which describes the plan."""

HYPERVISOR_PASSWORD: Final = "planted-password-of-the-hypervisor"
_PASSWORD_FILE: Final = f"{PRODUCTION_DIR}/password.auto.tfvars"
_TOFU_TIMEOUT_SECONDS: Final = 60.0


@dataclass(frozen=True, slots=True)
class FileChange:
    """A change to a workspace file that replaces a text which occurs exactly once.

    If `new` is None, the file is removed.
    """

    file: str
    old: str
    new: str | None

    def apply(self, folder: Path) -> None:
        """Apply the change in `folder`, keeping the file's owner and mode.

        Raises:
            LabError: The old text does not occur exactly once.
        """
        path = folder / self.file
        text = path.read_text() if path.exists() else ""
        if text.count(self.old) != 1:
            raise LabError(f"{path}: expected exactly one occurrence of {self.old!r}")
        if self.new is None:
            path.unlink()
        else:
            path.write_text(text.replace(self.old, self.new))


ADD_CEPH_NIC: Final = FileChange(VARIABLES_FILE, '# { bridge = "vmbr2"', '{ bridge = "vmbr2"')
"""The reviewed change of the runbook's F0, which uncomments the Ceph NIC."""


@dataclass(frozen=True, slots=True)
class Workspace:
    """A copy of the configuration in which OpenTofu runs.

    Attributes:
        folder: The directory of the copy as this process sees it.
        command_prefix: The prefix that runs a command in the copy's environment.
        inner_path: The directory of the copy in that environment.
        home: The home directory of the user who runs OpenTofu there.
        layer_root: The root directory that contains OpenTofu and its provider there.
    """

    folder: Path
    command_prefix: tuple[str, ...]
    inner_path: str
    home: str
    layer_root: str = ""

    @classmethod
    def on_host(cls, folder: Path, layer_dir: Path) -> Workspace:
        """Return a workspace on this host in which OpenTofu has no network access.

        Args:
            folder: The directory of the copy.
            layer_dir: The directory of the built layer.
        """
        return cls(folder, ("unshare", "--net", "--"), str(folder), str(folder), str(layer_dir))

    @property
    def tofu_path(self) -> str:
        """Return the path of OpenTofu in the workspace's environment."""
        return f"{self.layer_root}/{layer.LIBRARY_DIR}/bin/tofu"

    @property
    def production_dir(self) -> str:
        """Return the directory in which OpenTofu runs."""
        return f"{self.inner_path}/{PRODUCTION_DIR}"

    def write_configuration(self) -> None:
        """Copy the configuration, with the variables of the example."""
        shutil.copytree(CONFIGURATION_DIR, self.folder, dirs_exist_ok=True)
        example = self.folder / f"{VARIABLES_FILE}.example"
        (self.folder / VARIABLES_FILE).write_text(example.read_text())
        dirs.write_private_file(
            self.folder / _PASSWORD_FILE, f'password = "{HYPERVISOR_PASSWORD}"\n'
        )
        (self.folder / HYPERVISOR_DIR).mkdir(exist_ok=True)

    def apply(self) -> None:
        """Install the provider and create the VMs.

        Raises:
            LabError: OpenTofu failed.
        """
        self._run_checked("init", "-input=false")
        self._run_checked("apply", "-auto-approve", "-input=false")

    def plan(self, *arguments: str, expect_error: bool = False) -> None:
        """Save a plan. With `expect_error`, planning must exit with an error.

        Raises:
            LabError: OpenTofu exited with an unexpected status.
        """
        command = ("plan", "-input=false", f"-out={PLAN_FILE}", *arguments)
        if not expect_error:
            self._run_checked(*command)
        elif (result := self._run_tofu(*command)).returncode != 1:
            raise LabError(f"tofu plan exited with status {result.returncode}, expected an error")

    def copy_to(self, folder: Path) -> Workspace:
        """Copy this workspace on the host, including its state, and return the copy."""
        shutil.copytree(self.folder, folder, symlinks=True)
        return Workspace.on_host(folder, Path(self.layer_root))

    def _run_checked(self, *arguments: str) -> None:
        """Run OpenTofu with the arguments, and raise `LabError` if it fails."""
        result = self._run_tofu(*arguments)
        if result.returncode != 0:
            raise LabError(
                (
                    f"tofu {arguments[0]} in {self.production_dir} exited with status "
                    f"{result.returncode}:\n"
                )
                + format_tail(result.stderr or result.stdout)
            )

    def _run_tofu(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run OpenTofu in a clean environment, and return the result even if it fails."""
        # The caller's environment is dropped because it may override where providers come from.
        clean_env = ["env", "-i", f"HOME={self.home}", "PATH=/usr/bin:/bin", "TF_IN_AUTOMATION=1"]
        data_dirs = f"XDG_DATA_DIRS={self.layer_root}/{layer.SHARE_DIR}"
        tofu = [self.tofu_path, f"-chdir={self.production_dir}", arguments[0], "-no-color"]
        argv: Sequence[str] = [*self.command_prefix, *clean_env, data_dirs, *tofu, *arguments[1:]]
        return run_command(argv, timeout=_TOFU_TIMEOUT_SECONDS, check=False)


def apply_changes(folder: Path, changes: Iterable[FileChange]) -> None:
    """Apply the changes in order.

    Raises:
        LabError: A change does not apply.
    """
    for change in changes:
        change.apply(folder)
