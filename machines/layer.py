"""The RKE2 layer above the base image, with the built programs and the fake `rke2`."""

import compileall
import hashlib
import os
import platform
import shutil
from pathlib import Path
from typing import Final

from machines import conda, dirs, gobuild, releases, topology

ARCHITECTURE: Final = {"aarch64": "arm64"}.get(platform.machine(), "amd64")
GUEST_SOURCE_DIR: Final = Path(__file__).parent / "guest"
LIBRARY_DIR: Final = Path("usr/local/lib/machines-lab")
RELEASES_DIR: Final = LIBRARY_DIR / "releases"
"""The stand-in for RKE2's downloads and images, with a directory of programs for each version."""
INSTALLER_PATH: Final = LIBRARY_DIR / "install.sh"
GUEST_COMMAND: Final = LIBRARY_DIR / "guest-command"
KUBECTL_PATH: Final = LIBRARY_DIR / "bin/kubectl"
"""The kubectl of the bastion, which has no RKE2."""
SHARE_DIR: Final = Path("usr/local/share")
RKE2_BIN_DIR: Final = Path("var/lib/rancher/rke2/bin")

# The programs that are installed outside `LIBRARY_DIR`. The provider goes where OpenTofu searches.
_PROGRAM_PATHS: Final = {
    "rke2": Path("usr/local/bin/rke2"),
    "kubectl": RKE2_BIN_DIR / "kubectl",
    gobuild.PROXMOX_PROVIDER: SHARE_DIR
    / f"terraform/plugins/machines-lab.invalid/standin/proxmox/0.0.1/linux_{ARCHITECTURE}"
    / f"{gobuild.PROXMOX_PROVIDER}_v0.0.1",
}

# The path in the machine and the mode of each file in machines/guest/files.
GUEST_FILES: Final = {
    "install.sh": (INSTALLER_PATH, 0o644),
    "crictl": (RKE2_BIN_DIR / "crictl", 0o755),
    "rke2-killall.sh": (Path("usr/local/bin/rke2-killall.sh"), 0o755),
    "in-container": (Path(topology.IN_CONTAINER_SCRIPT).relative_to("/"), 0o755),
    "guest-command": (GUEST_COMMAND, 0o755),
    "network": (LIBRARY_DIR / "network", 0o755),
    "kwok.yaml": (LIBRARY_DIR / "kwok.yaml", 0o644),
    "modprobe": (Path("usr/sbin/modprobe"), 0o755),
    "rke2-container@.service": (
        Path("usr/local/lib/systemd/system/rke2-container@.service"),
        0o644,
    ),
    "machine-network.service": (Path("etc/systemd/system/machine-network.service"), 0o644),
}


def compute_cache_key(version: str) -> str:
    """Return a key that changes whenever a program or a file of this version's layer changes."""
    digest = hashlib.sha256(repr((GUEST_FILES, _PROGRAM_PATHS, conda.OPENTOFU_PACKAGES)).encode())
    for module in (*gobuild.MODULES, *releases.list_go_modules(version)):
        digest.update(module.compute_cache_key().encode())
    for path in sorted(GUEST_SOURCE_DIR.rglob("*")):
        if path.is_file() and path.suffix != ".pyc":
            digest.update(str(path.relative_to(GUEST_SOURCE_DIR)).encode())
            digest.update(path.read_bytes())
    return digest.hexdigest()[:16]


def build_rke2_layer(version: str) -> Path:
    """Assemble the layer of this RKE2 version unless it is cached, and return its directory.

    Raises:
        LabError: A program could not be built or installed.
    """
    target = dirs.get_cache_dir() / f"layer-{compute_cache_key(version)}"
    if target.is_dir():
        return target
    programs = {"tofu": conda.install_conda_packages(conda.OPENTOFU_PACKAGES) / "tofu"}
    programs |= releases.collect_programs(version)
    programs |= gobuild.build_programs(gobuild.MODULES)
    destinations = {name: RELEASES_DIR / version / name for name in gobuild.STATIC_POD_PROGRAMS}
    destinations |= _PROGRAM_PATHS
    with dirs.build_atomically(target) as partial:
        for name, program in programs.items():
            link_program(program, partial / destinations.get(name, LIBRARY_DIR / "bin" / name))
        link_program(programs["kubectl"], partial / KUBECTL_PATH)
        install_guest(partial)
    return target


def install_guest(root: Path) -> None:
    """Copy the fake `rke2`, its scripts and its helper units into the layer at `root`."""
    for name, (destination, mode) in GUEST_FILES.items():
        path = root / destination
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(GUEST_SOURCE_DIR / "files" / name, path)
        path.chmod(mode)
    # The installer copies this over whichever killall the machine has.
    link_program(root / "usr/local/bin/rke2-killall.sh", root / LIBRARY_DIR / "rke2-killall.sh")
    shutil.copytree(
        GUEST_SOURCE_DIR,
        root / LIBRARY_DIR / "guest",
        ignore=shutil.ignore_patterns("files", "__pycache__"),
    )
    # The stand-ins write no bytecode, so each call of `rke2` or `crictl` would compile them again.
    compileall.compile_dir(root / LIBRARY_DIR / "guest", quiet=1)
    wants_link = root / "etc/systemd/system/multi-user.target.wants/machine-network.service"
    wants_link.parent.mkdir(parents=True)
    wants_link.symlink_to("/etc/systemd/system/machine-network.service")


def link_program(program: Path, path: Path) -> None:
    """Create a hard link to the program at `path`, in place of any file that is there."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    os.link(program, path)
