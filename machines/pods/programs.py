"""The layer with Debian's container runtime, which real pods need."""

import hashlib
import shlex
import shutil
from pathlib import Path
from typing import Final

from machines import dirs
from machines.commands import run_command
from machines.console import progress_step

STATIC_BUSYBOX: Final = "usr/local/lib/machines-lab/busybox-static/bin/busybox"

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
    description = "installing containerd, runc, the CNI plugins and iptables"
    return build_package_layer(image, "runtime", _INSTALL_SCRIPT, description)


def build_package_layer(image: Path, name: str, script: str, description: str) -> Path:
    """Return the cached layer with what the script changes in the image, and build it if needed."""
    key = hashlib.sha256(repr((image.name, script)).encode()).hexdigest()[:16]
    target = dirs.get_cache_dir() / f"layer-{name}-{key}"
    if target.is_dir():
        return target
    with dirs.build_atomically(target) as partial:
        scratch = partial.with_suffix(".scratch")
        shutil.rmtree(scratch, ignore_errors=True)
        for directory in (partial, scratch / "work", scratch / "root"):
            directory.mkdir(parents=True)
        options = f"lowerdir={image},upperdir={partial},workdir={scratch}/work"
        mount = shlex.join(["mount", "-t", "overlay", "overlay", "-o", options, "root"])
        with progress_step(description):
            run_command(
                ["sh", "-c", f"{mount} && chroot root sh -euc {shlex.quote(script)}"],
                cwd=scratch,
                timeout=900.0,
                isolated=True,
            )
        shutil.rmtree(scratch)
    return target
