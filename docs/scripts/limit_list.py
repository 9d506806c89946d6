"""Generates docs/limits.md from the table of limits; run it with `make docs`."""

import inspect
import re
from dataclasses import fields
from pathlib import Path

from rke2_acceptance.cluster.inventory.limits import Limits

TARGET = Path(__file__).parents[1] / "limits.md"
_PAGE_HEADER = """\
# Limits

`make docs` generates this page from the limits in `rke2_acceptance/cluster/inventory/`.

Times are in seconds. Change a limit in the inventory, as in `limits: {command: 30}`.
A default is the suite's own choice unless its row names the
[built-in runbook or its handbook](runbook/README.md).

| limit | default | meaning |
|---|---|---|
"""
_SOURCE_PREFIX = re.compile(r"^(Suite|Design|gates\.md)[^:]*: ")


def render() -> str:
    """Return the page, with a row for the default and the docstring of each limit."""
    source = "".join(map(inspect.getsource, Limits.__mro__[:-1]))
    docstrings = dict(re.findall(r'(\w+): .+\n +"""((?s:.+?))"""', source))
    rows = []
    for limit in sorted(fields(Limits), key=lambda field: field.kw_only is True):
        meaning = _SOURCE_PREFIX.sub("", " ".join(docstrings[limit.name].split()))
        rows.append(f"| `{limit.name}` | {str(limit.default).removesuffix('.0')} | {meaning} |\n")
    return _PAGE_HEADER + "".join(rows)


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
