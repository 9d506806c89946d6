"""A stand-in for `ansible-inventory -i FILE --list` on the lab's workstation."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rke2_acceptance.common.workstation.yaml_loader import load_yaml


def resolve_hostvars(path: Path) -> dict[str, dict[str, Any]]:
    """Return the variables of each host, merged according to Ansible's precedence.

    From lowest to highest, the order is: groups in the file, group_vars, the host in the file,
    host_vars.
    """
    groups = sorted(
        _walk_groups(json.loads(path.read_text()), ("all",)),
        key=lambda entry: (len(entry[0]), entry[0]),
    )
    hostvars: dict[str, dict[str, Any]] = {}
    for host in {name for _, group in groups for name in group.get("hosts") or ()}:
        memberships = [
            (lineage, group["hosts"][host])
            for lineage, group in groups
            if host in (group.get("hosts") or ())
        ]
        names = dict.fromkeys(name for lineage, _ in memberships for name in lineage)
        for layer in (
            *(group.get("vars") for lineage, group in groups if lineage[-1] in names),
            *(
                variables
                for name in names
                for variables in _load_variable_files(path.parent / "group_vars" / name)
            ),
            *(variables for _, variables in memberships),
            *_load_variable_files(path.parent / "host_vars" / host),
        ):
            hostvars.setdefault(host, {}).update(layer or {})
    return hostvars


def _walk_groups(
    children: dict[str, Any], ancestors: tuple[str, ...]
) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yield each group, recursively, together with the names on the path from `all` to it."""
    for name, group in children.items():
        lineage = ancestors if name == "all" else (*ancestors, name)
        yield lineage, group or {}
        yield from _walk_groups((group or {}).get("children") or {}, lineage)


def _load_variable_files(base: Path) -> list[Any]:
    """Load the YAML files in the directory `base`, or the first file with that base name."""
    candidates = [Path(f"{base}{suffix}") for suffix in ("", ".yml", ".yaml", ".json")]
    files = (
        sorted(base.rglob("*"))
        if base.is_dir()
        else [file for file in candidates if file.exists()][:1]
    )
    return [load_yaml(file.read_text()) for file in files if file.is_file()]


if __name__ == "__main__":
    json.dump({"_meta": {"hostvars": resolve_hostvars(Path(sys.argv[2]))}}, sys.stdout, default=str)
