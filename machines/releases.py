"""The programs of each RKE2 version, and the choice of the version for the runbook's lab.

The runbook's own version of Kubernetes is compiled, because conda-forge does not have it. That
takes minutes, so the lab runs a prebuilt version by default.
"""

import os
from pathlib import Path
from typing import Final

from machines import conda, gobuild, tarballs, topology
from machines.errors import LabError

VERSION_VARIABLE: Final = "RKE2_LAB_VERSION"
SELECTABLE_VERSIONS: Final = (topology.PREBUILT_VERSION, topology.RKE2_VERSION)
_COMPILED_VERSIONS: Final = (topology.RKE2_VERSION, topology.UPGRADE_VERSION)


def get_selected_version() -> str:
    """Return the RKE2 version of the runbook's lab, from `$RKE2_LAB_VERSION` if it is set.

    A real RKE2 has its own version.

    Raises:
        LabError: The lab cannot run that version.
    """
    if tarballs.is_real_rke2():
        return tarballs.list_tarballs()[0].version
    version = os.environ.get(VERSION_VARIABLE) or topology.PREBUILT_VERSION
    if version not in SELECTABLE_VERSIONS:
        raise LabError(
            f"${VERSION_VARIABLE} is {version!r}; unset it, or set it to "
            f"{' or '.join(SELECTABLE_VERSIONS)}"
        )
    return version


def list_pod_lab_versions() -> tuple[str, ...]:
    """Return the version that the lab with real pods installs, and then those it can upgrade to."""
    versions = tuple(tarball.version for tarball in tarballs.list_tarballs())
    return versions or topology.POD_LAB_VERSIONS


def list_go_modules(version: str) -> tuple[gobuild.GoModule, ...]:
    """Return the modules that must be compiled for this version of RKE2."""
    rke2 = gobuild.define_rke2_module(version)
    if version in _COMPILED_VERSIONS:
        return (rke2, gobuild.define_kubernetes_module(version))
    return (rke2,)


def collect_programs(version: str) -> dict[str, Path]:
    """Build or install `rke2` and Kubernetes of this version, and return each program's path.

    Only a prebuilt version has a kubelet. A tarball of this version replaces the stand-in.

    Raises:
        LabError: A program could not be built or installed.
    """
    paths = gobuild.build_programs(list_go_modules(version))
    if version not in _COMPILED_VERSIONS:
        directory = conda.install_conda_packages(conda.list_kubernetes_packages(version))
        names = (*gobuild.STATIC_POD_PROGRAMS, "kubelet", "kubectl")
        paths |= {name: directory / name for name in names}
    for tarball in tarballs.list_tarballs():
        if tarball.version == version:
            paths["rke2"] = tarball.directory / tarballs.PROGRAM
    return paths
