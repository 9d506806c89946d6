"""Installs prebuilt programs from conda-forge into the cache."""

import hashlib
import shutil
from pathlib import Path
from typing import Final

from machines import dirs, topology
from machines.commands import run_command
from machines.console import progress_step
from machines.errors import LabError

HELM_PACKAGES: Final = ("kubernetes-helm=3.19.0",)
OPENTOFU_PACKAGES: Final = (f"opentofu={topology.OPENTOFU_VERSION}",)


def list_kubernetes_packages(version: str) -> tuple[str, ...]:
    """Return the conda packages with the Kubernetes programs of this version of RKE2."""
    release = version.removeprefix("v").partition("+")[0]
    return tuple(f"kubernetes-{part}={release}" for part in ("client", "node", "server"))


def install_conda_packages(packages: tuple[str, ...]) -> Path:
    """Install these conda-forge packages in the cache, and return the directory of their programs.

    Raises:
        LabError: micromamba is missing or failed.
    """
    key = hashlib.sha256(repr(packages).encode()).hexdigest()[:16]
    target = dirs.get_cache_dir() / "conda" / key
    if not target.is_dir():
        if shutil.which("micromamba") is None:
            raise LabError(f"{packages[0]} comes from conda-forge: put micromamba on PATH")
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
