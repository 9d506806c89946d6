"""The unpacked tarballs of RKE2 that `$RKE2_LAB_RELEASE` names, which replace the stand-in."""

import functools
import hashlib
import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import topology
from machines.commands import run_command
from machines.errors import LabError

RELEASE_VARIABLE: Final = "RKE2_LAB_RELEASE"
PROGRAM: Final = "bin/rke2"
KILLALL: Final = "bin/rke2-killall.sh"
UNIT_DIR: Final = "lib/systemd/system"
_UNITS: Final = (f"{UNIT_DIR}/rke2-server.service", f"{UNIT_DIR}/rke2-agent.service")
_INSTALLED_PROGRAM: Final = "/usr/local/bin/rke2"
_KUBERNETES_VERSIONS: Final = tuple(
    version.partition("+")[0] for version in topology.POD_LAB_VERSIONS
)
_REAL_SLOWDOWN: Final = 4
_VERSION_PATTERN: Final = re.compile(r"rke2 version ((v[\d.]+)\S*)")


@dataclass(frozen=True, slots=True)
class Tarball:
    """One release of RKE2. `digest` changes whenever its program or its killall script does."""

    directory: Path
    version: str
    digest: str


def list_tarballs() -> tuple[Tarball, ...]:
    """Return the release that the lab installs and then any other, or nothing for the stand-in.

    Raises:
        LabError: A directory is not RKE2's tarball, or the lab lacks its version of Kubernetes.
    """
    directories = filter(None, os.environ.get(RELEASE_VARIABLE, "").split(os.pathsep))
    return tuple(_read_tarball(Path(name).expanduser().resolve()) for name in directories)


def is_real_rke2() -> bool:
    """Return whether the lab runs RKE2's own program instead of the stand-in."""
    return bool(list_tarballs())


def scale_timeout(seconds: float) -> float:
    """Return a timeout for the stand-in, or a longer one if a real RKE2 has to start."""
    return seconds * _REAL_SLOWDOWN if is_real_rke2() else seconds


@functools.cache
def _read_tarball(directory: Path) -> Tarball:
    """Check an unpacked tarball, and return its description."""
    try:
        files = {name: (directory / name).read_bytes() for name in (PROGRAM, KILLALL, *_UNITS)}
    except OSError as error:
        raise LabError(
            f"{error.filename}: {error.strerror}; ${RELEASE_VARIABLE} must name the directory "
            "into which RKE2's tarball was unpacked"
        ) from None
    for unit in _UNITS:
        if _INSTALLED_PROGRAM.encode() not in files[unit]:
            raise LabError(
                f"{directory / unit} does not start {_INSTALLED_PROGRAM}, where the lab installs "
                "RKE2; use the units of a tarball, and not those of an RPM"
            )
    output = run_command([str(directory / PROGRAM), "--version"]).stdout
    match = _VERSION_PATTERN.match(output)
    if not match or match[2] not in _KUBERNETES_VERSIONS:
        raise LabError(
            f"{directory / PROGRAM} reports {output.partition('\n')[0]!r}, but the lab has only "
            f"Kubernetes {' and '.join(_KUBERNETES_VERSIONS)}; name a release of one of them"
        )
    digest = hashlib.sha256(files[PROGRAM] + files[KILLALL]).hexdigest()
    return Tarball(directory, match[1], digest)
