"""Installs Argo CD from conda-forge, and Redis and a web server for Git from Debian."""

import os
from collections.abc import Mapping, Sequence
from typing import Final

from machines import conda, image, topology
from machines.commands import run_command
from machines.pods.programs import build_package_layer
lazy from machines.container import Container

ARGOCD_PATH: Final = "/usr/local/bin/argocd"
"""The CLI. The same program runs as any component if `ARGOCD_BINARY_NAME` names it."""

_PACKAGES_DIR: Final = "opt/packages"
_COPY_TIMEOUT_SECONDS: Final = 120.0
# The packages are only unpacked, in a tree that can be copied into a running machine.
_UNPACK_SCRIPT: Final = f"""
apt-get update -qq
apt-get install -y -qq --no-install-recommends --download-only \\
    redis-server lighttpd lighttpd-mod-openssl
mkdir -p /{_PACKAGES_DIR}/usr/lib
ln -s usr/lib /{_PACKAGES_DIR}/lib
for package in /var/cache/apt/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" |
        tar --extract --keep-directory-symlink --directory=/{_PACKAGES_DIR} \\
            --exclude=./usr/share --exclude=./lib/systemd --exclude=./etc
done
apt-get clean
rm -rf /var/lib/apt/lists/*
"""


def install_programs(*machines: Container) -> None:
    """Download the programs unless they are cached, and copy them into the running machines.

    Raises:
        LabError: apt or micromamba failed.
    """
    argocd = conda.install_conda_packages((f"argocd-cli={topology.ARGOCD_VERSION}",)) / "argocd"
    layer = build_package_layer(
        image.build_image(), "argocd", _UNPACK_SCRIPT, "unpacking Redis and lighttpd"
    )
    # The cache drops a layer that has not been used for a week.
    os.utime(layer)
    for machine in machines:
        for source, target in ((layer / _PACKAGES_DIR / "usr", "/"), (argocd, ARGOCD_PATH)):
            run_command(
                ["cp", "--archive", "--update", str(source), f"{machine.root}{target}"],
                timeout=_COPY_TIMEOUT_SECONDS,
            )


def start_service(
    machine: Container, name: str, argv: Sequence[str], environment: Mapping[str, str] | None = None
) -> None:
    """Run a command in the machine as the systemd unit `name`."""
    variables = [f"--setenv={key}={value}" for key, value in (environment or {}).items()]
    machine.check_output("systemd-run", f"--unit={name}", *variables, *argv)
