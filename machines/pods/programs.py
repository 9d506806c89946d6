"""The prebuilt programs for real pods: Debian's container runtime, and Kubernetes and Helm."""

from __future__ import annotations

import hashlib
import shlex
import shutil
from typing import TYPE_CHECKING, Final

from machines import dirs
from machines.commands import run_command
from machines.console import progress_step
from machines.errors import LabError

if TYPE_CHECKING:
    from pathlib import Path

STATIC_BUSYBOX: Final = "usr/local/lib/machines-lab/busybox-static/bin/busybox"
HELM_PACKAGES: Final = ("kubernetes-helm=3.19.0",)

# RKE2 starts containerd itself. The static busybox conflicts with the image's, so it is unpacked.
_INSTALL_SCRIPT: Final = """
export DEBIAN_FRONTEND=noninteractive
apt-get update -qq
apt-get install -y -qq --no-install-recommends containerd containernetworking-plugins iptables runc
systemctl mask containerd.service
cd /tmp
apt-get download -qq busybox-static
mkdir -p /usr/local/lib/machines-lab
dpkg-deb --extract busybox-static_*.deb /usr/local/lib/machines-lab/busybox-static
rm busybox-static_*.deb
apt-get clean
rm -rf /var/lib/apt/lists/*
"""


def build_runtime_layer(image: Path) -> Path:
    """Install the container runtime in a layer above the image, and return its cached directory.

    Raises:
        LabError: apt failed. The message includes the end of its output.
    """
    target = dirs.get_cache_dir() / f"layer-runtime-{_compute_key(image.name, _INSTALL_SCRIPT)}"
    if target.is_dir():
        return target
    with dirs.build_atomically(target) as partial:
        scratch = partial.with_suffix(".scratch")
        shutil.rmtree(scratch, ignore_errors=True)
        for directory in (partial, scratch / "work", scratch / "root"):
            directory.mkdir(parents=True)
        options = f"lowerdir={image},upperdir={partial},workdir={scratch}/work"
        mount = shlex.join(["mount", "-t", "overlay", "overlay", "-o", options, "root"])
        with progress_step("installing containerd, runc, the CNI plugins and iptables"):
            run_command(
                ["sh", "-c", f"{mount} && chroot root sh -euc {shlex.quote(_INSTALL_SCRIPT)}"],
                cwd=scratch,
                timeout=900.0,
                isolated=True,
            )
        shutil.rmtree(scratch)
    return target


def list_kubernetes_packages(version: str) -> tuple[str, ...]:
    """Return the conda packages with the Kubernetes programs of this version of RKE2."""
    release = version.removeprefix("v").partition("+")[0]
    return tuple(f"kubernetes-{part}={release}" for part in ("client", "node", "server"))


def install_conda_packages(packages: tuple[str, ...]) -> Path:
    """Install these conda-forge packages in the cache, and return the directory of their programs.

    Raises:
        LabError: micromamba is missing or failed.
    """
    target = dirs.get_cache_dir() / "conda" / _compute_key(*packages)
    if not target.is_dir():
        if shutil.which("micromamba") is None:
            raise LabError("real pods need Kubernetes from conda-forge: put micromamba on PATH")
        with dirs.build_atomically(target) as partial, progress_step(f"installing {packages[0]}"):
            run_command(
                [
                    *("micromamba", "create", "--yes", "--quiet", "--no-deps", "--always-copy"),
                    *("--override-channels", "--channel=conda-forge", f"--prefix={partial}"),
                    *packages,
                ],
                timeout=900.0,
            )
    return target / "bin"


def _compute_key(*recipe: str) -> str:
    """Return a cache key that changes whenever the recipe does."""
    return hashlib.sha256(repr(recipe).encode()).hexdigest()[:16]
