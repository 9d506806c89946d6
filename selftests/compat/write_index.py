"""Generates `rke2_acceptance/compat/index.py` from the tables of old names.

It reads the tables by path, so that it also works while the index has a merge conflict.
"""

import json
import runpy

from selftests.project.tree import ROOT

COMMAND = "python -m selftests.compat.write_index"
COMPAT = ROOT / "rke2_acceptance" / "compat"
INDEX_FILE = COMPAT / "index.py"
# The hook applies them in this order. An attribute that changed its type may also be an old name.
TABLES = ("names", "keywords", "methods", "attributes", "values")
HEADER = f'''"""The old names in each current module, by table and by class or function.

Generated from `tables/` by `{COMMAND}`. Do not edit it.
"""

# ruff: noqa: E501
# fmt: off
INDEX: dict[str, list[tuple[str, str, str]]] = {{
'''


def read_table(name):
    return runpy.run_path(str(COMPAT / "tables" / f"{name}.py"))[name.upper()]


def build_index(tables):
    """Return the index of the tables. It leaves out moved modules, which need no entry."""
    index = {}
    for table in TABLES:
        for key, old_names in tables[table].items():
            module, _, path = key.partition(":")
            if not any(f"{module}.".startswith(f"{old}.") for old in tables["modules"]):
                index.setdefault(module, []).append((table, path, " ".join(old_names)))
    return index


def format_index():
    """Return the text that the index must have."""
    index = build_index({name: read_table(name) for name in ("modules", *TABLES)})
    lines = []
    for module, entries in sorted(index.items()):
        rows = ", ".join(f"({', '.join(map(json.dumps, entry))})" for entry in entries)
        lines.append(f'    "{module}": [{rows}],\n')
    return f"{HEADER}{''.join(lines)}}}\n"


if __name__ == "__main__":
    INDEX_FILE.write_text(format_index(), "utf-8")
