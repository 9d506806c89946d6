"""Builds everything that is cached: the host tools, programs, base image and RKE2 layer."""

import os
import platform
import shutil
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import dirs, gobuild, image, layer, releases, tarballs, topology, units
from machines.commands import run_command
from machines.console import print_line, progress_step
from machines.errors import LabError
from machines.pods import layer as pods_layer
from machines.pods import programs

# The Debian package that provides each program.
_PACKAGES_BY_TOOL: Final = {
    "debootstrap": "debootstrap",
    "systemd-nspawn": "systemd-container",
    "ip": "iproute2",
    "nsenter": "util-linux",
    "setpriv": "util-linux",
    "unshare": "util-linux",
    "mount": "mount",
    "chroot": "coreutils",
    "git": "git",
}
_CACHE_RETENTION_SECONDS: Final = 7 * 24 * 3600.0
"""How long a layer stays in the cache after it was last used."""


@dataclass(frozen=True, slots=True)
class Layers:
    """The read-only directories below every machine's writable layer."""

    image: Path
    rke2: Path
    units: Path
    container_runtime: Path | None = None
    ceph: Path | None = None

    @property
    def has_real_pods(self) -> bool:
        """Return whether these are layers with real pods, as those of a real RKE2 always are."""
        return self.container_runtime is not None

    @property
    def directories(self) -> tuple[Path, ...]:
        """Return the layers with the topmost one first."""
        layers = (self.units, self.rke2, self.container_runtime, self.ceph, self.image)
        return tuple(filter(None, layers))

    @property
    def lowerdir(self) -> str:
        """Return the `lowerdir` option for overlayfs, with the topmost layer first."""
        return ":".join(map(str, self.directories))


def require_root() -> None:
    """Raise `LabError` unless this process runs as root on Linux."""
    if platform.system() != "Linux":
        raise LabError("the machines lab needs Linux: namespaces and systemd-nspawn")
    if os.geteuid() != 0:
        raise LabError("the machines lab creates namespaces and mounts: run it as root (sudo)")


def build_layers(*, real_pods: bool = False) -> Layers:
    """Build whatever is missing from the cache and return the layers of one mode of the lab.

    Raises:
        LabError: A tool is missing or a build failed. The message says how to fix it.
    """
    require_root()
    version = releases.get_selected_version()
    dirs.make_private_dir(dirs.get_cache_dir())
    _require_tools()
    units_layer = units.build_units_layer()
    base = image.build_image()
    if real_pods or tarballs.is_real_rke2():
        runtime = programs.build_runtime_layer(base)
        layers = Layers(base, pods_layer.build_pods_layer(base, runtime), units_layer, runtime)
    else:
        layers = Layers(base, layer.build_rke2_layer(version), units_layer)
    _prune_cache(layers)
    return layers


def _require_tools() -> None:
    """Install missing host tools with apt, or raise `LabError` if that is not possible."""
    missing = sorted(
        {_PACKAGES_BY_TOOL[tool] for tool in _PACKAGES_BY_TOOL if shutil.which(tool) is None}
    )
    if missing:
        if not Path("/etc/debian_version").exists():
            raise LabError(f"this host lacks {', '.join(missing)} (Debian package names)")
        with progress_step(f"installing {', '.join(missing)}"):
            run_command(["apt-get", "update", "-qq"], timeout=300.0)
            run_command(
                ["apt-get", "install", "-y", "-qq", "--no-install-recommends", *missing],
                env={**os.environ, "DEBIAN_FRONTEND": "noninteractive"},
                timeout=600.0,
            )


def _prune_cache(layers: Layers) -> None:
    """Remove cache entries that were not used for a week.

    Several checkouts share the cache, and each has its own entries.
    """
    modules = (
        *gobuild.MODULES,
        gobuild.CONTROLLERS_MODULE,
        *releases.list_go_modules(topology.RKE2_VERSION),
    )
    in_use = {*layers.directories, *(module.get_output_dir() for module in modules)}
    for directory in filter(Path.exists, in_use):
        os.utime(directory)
    if dirs.get_state_dir().exists():
        return  # A running lab may still use an older layer.
    now = time.time()
    candidates = [*dirs.get_cache_dir().glob("image-*"), *dirs.get_cache_dir().glob("layer-*")]
    candidates += dirs.get_cache_dir().glob("go/*")
    for directory in candidates:
        # Another checkout's build may remove the same entries at the same time.
        with suppress(FileNotFoundError):
            if (
                directory not in in_use
                and now - directory.stat().st_mtime > _CACHE_RETENTION_SECONDS
            ):
                print_line(f"  dropping outdated {directory.name} from the cache")
                shutil.rmtree(directory)
