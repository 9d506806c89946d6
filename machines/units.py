"""The topmost layer, with RKE2's systemd units: the lab's own, or those of a directory.

Each machine has its own namespaces for processes and cgroups, so a `kill` in a unit reaches only
that machine.
"""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import Final

from machines import dirs, layer
from machines.errors import LabError

DIRECTORY_VARIABLE: Final = "RKE2_LAB_UNITS"
UNIT_DIR: Final = Path("usr/local/lib/systemd/system")
_OTHER_ROLES: Final = {"server": "agent", "agent": "server"}
_PROGRAM: Final = "/usr/local/bin/rke2"


def read_units() -> dict[str, bytes]:
    """Return the units and their environment files by name, from `$RKE2_LAB_UNITS` if it is set.

    Raises:
        LabError: A unit is missing or unreadable, or does not start the lab's `rke2`.
    """
    directory = os.environ.get(DIRECTORY_VARIABLE)
    if not directory:
        return _render_own_units()
    try:
        return _read_directory(Path(directory).expanduser())
    except OSError as error:
        raise LabError(
            f"{error.filename}: {error.strerror}; --units or ${DIRECTORY_VARIABLE} must name a "
            "directory with rke2-server.service and rke2-agent.service"
        ) from None


def build_units_layer() -> Path:
    """Write the layer unless it is cached, and return its directory."""
    files = read_units()
    key = hashlib.sha256(repr(files).encode()).hexdigest()[:16]
    target = dirs.get_cache_dir() / f"layer-units-{key}"
    if not target.is_dir():
        with dirs.build_atomically(target) as root:
            (root / UNIT_DIR).mkdir(parents=True)
            for name, content in files.items():
                (root / UNIT_DIR / name).write_bytes(content)
    return target


def _render_own_units() -> dict[str, bytes]:
    """Return the lab's own units and environment files by name."""
    template = (layer.GUEST_SOURCE_DIR / "files/rke2.service.in").read_text()
    files = {}
    for role, other_role in _OTHER_ROLES.items():
        unit = template.replace("@ROLE@", role).replace("@OTHER_ROLE@", other_role)
        files[f"rke2-{role}.service"] = unit.encode()
        files[f"rke2-{role}.env"] = b"HOME=/root\n"
    return files


def _read_directory(directory: Path) -> dict[str, bytes]:
    """Return the directory's two units, and the environment files that it has, by name."""
    files = {}
    for role in _OTHER_ROLES:
        unit = directory / f"rke2-{role}.service"
        files[unit.name] = unit.read_bytes()
        if _PROGRAM.encode() not in files[unit.name]:
            raise LabError(
                f"{unit} does not start {_PROGRAM}, where the lab installs RKE2; "
                "use the units of a tarball, or change the path in a copy"
            )
        environment = unit.with_suffix(".env")
        if environment.exists():
            files[environment.name] = environment.read_bytes()
    return files
