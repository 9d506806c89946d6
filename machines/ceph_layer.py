"""The layer with Ceph's manager, OSD and clients, which only phase F needs."""

import os
from pathlib import Path
from typing import Final

from machines.pods.programs import build_package_layer

CLIENT_DIR: Final = "opt/ceph-client"
"""A tree with only `ceph`, `rbd` and their libraries, to copy into a machine that is running."""

# The packages are only unpacked, so that none of their units starts.
_UNPACK_SCRIPT: Final = f"""
unpack() {{
    target=$1
    shift
    apt-get install -y -qq --no-install-recommends --download-only "$@"
    for package in /var/cache/apt/archives/*.deb; do
        dpkg-deb --fsys-tarfile "$package" |
            tar --extract --keep-directory-symlink --directory="$target" \\
                --exclude=./usr/share/doc --exclude=./lib/systemd --exclude=./etc
    done
}}
apt-get update -qq
mkdir -p /{CLIENT_DIR}/usr/lib
ln -s usr/lib /{CLIENT_DIR}/lib
unpack /{CLIENT_DIR} ceph-common
find /{CLIENT_DIR}/usr/bin -mindepth 1 ! -name ceph ! -name ceph-conf ! -name rbd -delete
unpack / ceph-mon ceph-mgr ceph-osd
apt-get clean
rm -rf /var/lib/apt/lists/*
"""


def build_ceph_layer(image: Path) -> Path:
    """Unpack Debian's Ceph in a layer above the image, and return its cached directory.

    Raises:
        LabError: apt failed. The message includes the end of its output.
    """
    layer = build_package_layer(image, "ceph", _UNPACK_SCRIPT, "unpacking Ceph's packages")
    # The cache drops a layer that has not been used for a week.
    os.utime(layer)
    return layer
