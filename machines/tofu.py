"""Plans by the real OpenTofu: the infrastructure repository's configuration, applied and changed.

The provider is a stand-in (`machines/go/terraform-provider-proxmox`): its hypervisor is a folder.
"""

from __future__ import annotations

import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from machines import dirs, layer
from machines.commands import format_tail, run_command
from machines.errors import LabError

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Iterable, Sequence

CONFIGURATION_DIR: Final = Path(__file__).parent / "infrastructure" / "tofu"
VM_MODULE_FILE: Final = "proxmox/modules/vm/main.tf"
PRODUCTION_DIR: Final = "proxmox/environments/prod"
MAIN_FILE: Final = f"{PRODUCTION_DIR}/main.tf"
VARIABLES_FILE: Final = f"{PRODUCTION_DIR}/terraform.tfvars"
PLAN_FILE: Final = "ceph-leg.tfplan"
HYPERVISOR_DIR: Final = "hypervisor"
GATEWAY_NAME: Final = "wetopi-natgw01"
VM_IDS: Final = {GATEWAY_NAME: 8031, "wetopi-ops01": 8001}
"""Of the VMs that the configuration describes."""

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
"""What an inventory says of the plan."""

HYPERVISOR_PASSWORD: Final = "planted-password-of-the-hypervisor"
_PASSWORD_FILE: Final = f"{PRODUCTION_DIR}/password.auto.tfvars"
_TOFU_TIMEOUT_SECONDS: Final = 60.0


@dataclass(frozen=True, slots=True)
class FileChange:
    """One change of a workspace's file: a text that is there once, and what stands there instead.

    Without a new text the file is removed.
    """

    file: str
    old: str
    new: str | None

    def apply(self, folder: Path) -> None:
        """Change it; owner and mode stay.

        Raises:
            LabError: the old text is not there exactly once.
        """
        path = folder / self.file
        text = path.read_text() if path.exists() else ""
        if text.count(self.old) != 1:
            raise LabError(f"{path}: not once in it: {self.old!r}")
        if self.new is None:
            path.unlink()
        else:
            path.write_text(text.replace(self.old, self.new))


ADD_CEPH_NIC: Final = FileChange(VARIABLES_FILE, '# { bridge = "vmbr2"', '{ bridge = "vmbr2"')
"""The reviewed change of the runbook's F0: the block that was a comment."""


@dataclass(frozen=True, slots=True)
class Workspace:
    """A copy of the configuration in which OpenTofu is run.

    Attributes:
        folder: of the copy, as this process sees it.
        command_prefix: what a command is begun with, to run where the copy is.
        inner_path: the folder as it is called there.
        home: of who runs OpenTofu there.
        layer_root: the root under which OpenTofu and its provider are, as it is called there.
    """

    folder: Path
    command_prefix: tuple[str, ...]
    inner_path: str
    home: str
    layer_root: str = ""

    @classmethod
    def on_host(cls, folder: Path, layer_dir: Path) -> Workspace:
        """A copy on this host, where OpenTofu has no network.

        Args:
            folder: of the copy.
            layer_dir: the built layer.
        """
        return cls(folder, ("unshare", "--net", "--"), str(folder), str(folder), str(layer_dir))

    @property
    def tofu_path(self) -> str:
        """OpenTofu, where the workspace is."""
        return f"{self.layer_root}/{layer.LIBRARY_DIR}/bin/tofu"

    @property
    def production_dir(self) -> str:
        """The folder that OpenTofu is run in."""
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
        """Install the provider and bring the VMs about.

        Raises:
            LabError: OpenTofu refuses.
        """
        self._run_checked("init", "-input=false")
        self._run_checked("apply", "-auto-approve", "-input=false")

    def plan(self, *arguments: str, expect_error: bool = False) -> None:
        """Save a plan; with `expect_error` one whose planning has to end with an error.

        Raises:
            LabError: it ends otherwise.
        """
        command = ("plan", "-input=false", f"-out={PLAN_FILE}", *arguments)
        if not expect_error:
            self._run_checked(*command)
        elif (seen := self._run_tofu(*command)).returncode != 1:
            raise LabError(f"tofu plan ended with rc {seen.returncode}, expected an error")

    def copy_to(self, folder: Path) -> Workspace:
        """A copy of a workspace of this host, its state included."""
        shutil.copytree(self.folder, folder, symlinks=True)
        return Workspace.on_host(folder, Path(self.layer_root))

    def _run_checked(self, *arguments: str) -> None:
        seen = self._run_tofu(*arguments)
        if seen.returncode != 0:
            raise LabError(
                f"tofu {arguments[0]} in {self.production_dir} ended with rc {seen.returncode}:\n"
                + format_tail(seen.stderr or seen.stdout)
            )

    def _run_tofu(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        # Nothing of the caller's environment: it may say where providers come from.
        clean = ["env", "-i", f"HOME={self.home}", "PATH=/usr/bin:/bin", "TF_IN_AUTOMATION=1"]
        found = f"XDG_DATA_DIRS={self.layer_root}/{layer.SHARE_DIR}"
        tofu = [self.tofu_path, f"-chdir={self.production_dir}", arguments[0], "-no-color"]
        argv: Sequence[str] = [*self.command_prefix, *clean, found, *tofu, *arguments[1:]]
        return run_command(argv, timeout=_TOFU_TIMEOUT_SECONDS, check=False)


def apply_changes(folder: Path, changes: Iterable[FileChange]) -> None:
    """Make the changes in their order.

    Raises:
        LabError: one does not fit.
    """
    for each in changes:
        each.apply(folder)
