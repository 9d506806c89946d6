"""Stands for `ansible-inventory -i FILE --list` on the labs' controller: each host's variables."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml


def resolve_hostvars(path: Path) -> dict[str, dict[str, Any]]:
    """By Ansible's precedence: groups in the file, group_vars, the host in the file, host_vars."""
    groups = sorted(
        _walk_groups(json.loads(path.read_text()), ("all",)), key=lambda e: (len(e[0]), e[0])
    )
    found: dict[str, dict[str, Any]] = {}
    for host in {name for _, group in groups for name in group.get("hosts") or ()}:
        own = [
            (line, group["hosts"][host])
            for line, group in groups
            if host in (group.get("hosts") or ())
        ]
        names = dict.fromkeys(name for line, _ in own for name in line)
        for layer in (
            *(group.get("vars") for line, group in groups if line[-1] in names),
            *(
                each
                for name in names
                for each in _load_variable_files(path.parent / "group_vars" / name)
            ),
            *(each for _, each in own),
            *_load_variable_files(path.parent / "host_vars" / host),
        ):
            found.setdefault(host, {}).update(layer or {})
    return found


def _walk_groups(
    children: dict[str, Any], ancestors: tuple[str, ...]
) -> Iterator[tuple[tuple[str, ...], Any]]:
    for name, group in children.items():
        line = ancestors if name == "all" else (*ancestors, name)
        yield line, group or {}
        yield from _walk_groups((group or {}).get("children") or {}, line)


def _load_variable_files(base: Path) -> list[Any]:
    named = [Path(f"{base}{suffix}") for suffix in ("", ".yml", ".yaml", ".json")]
    files = sorted(base.rglob("*")) if base.is_dir() else [e for e in named if e.exists()][:1]
    return [yaml.safe_load(each.read_text()) for each in files if each.is_file()]


if __name__ == "__main__":
    json.dump({"_meta": {"hostvars": resolve_hostvars(Path(sys.argv[2]))}}, sys.stdout, default=str)
