"""The topmost layer, with RKE2's systemd units: the lab's own, or those of a real release.

Each machine has its own namespaces for processes and cgroups, so a `kill` in a unit reaches only
that machine.
"""

import hashlib
from pathlib import Path
from typing import Final

from machines import dirs, layer, tarballs

UNIT_DIR: Final = Path("usr/local/lib/systemd/system")
_OTHER_ROLES: Final = {"server": "agent", "agent": "server"}


def read_units() -> dict[str, bytes]:
    """Return the units and their environment files by name."""
    if not tarballs.is_real_rke2():
        return _render_own_units()
    directory = tarballs.list_tarballs()[0].directory / tarballs.UNIT_DIR
    return {path.name: path.read_bytes() for path in sorted(directory.glob("rke2-*"))}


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
