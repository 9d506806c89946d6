"""Generates docs/limits.md from the table of limits; run it with `make docs`."""

import inspect
import re
from dataclasses import fields
from pathlib import Path

from docs.scripts.markdown import format_table
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.common.findings.catalog import load_catalog

TARGET = Path(__file__).parents[1] / "limits.md"
_PAGE_HEADER = """\
<!-- `make docs` generates this page with docs/scripts/limit_list.py. -->

# Limits

You can set the timeouts and thresholds on this page in the inventory. For example:

```yaml
limits: {command: 30}
```

Times are in seconds, unless the key's name has another unit. If a default comes from the
[runbook or its handbook](runbook/phases.md), its row names the section. Most thresholds of health
are described with their [findings](findings.md) instead, which give their keys and defaults.
"""
_SECTIONS = {
    "connect": "Connections and commands",
    "vip_settle": "The VIP and outage drills",
    "authorization_window": "Authorization and the restore drill",
    "cilium_status": "Agents, Cilium and test pods",
    "network_pod_ready": "The network test",
    "drain": "The drain and reboot drills",
    "encryption_settles": "Encryption, Ceph and Argo CD",
    "roll_node": "Upgrades and maintenance",
    "certificate_fail_days": "Health",
}
"""The title of each section, by the limit with which it starts."""
_MAX_FINDINGS = 3
"""A limit that more findings share is easier to understand from its own description."""
_RUNBOOK_DEFAULT = re.compile(r"^((?:Runbook|Handbook)[^:]*): (.*)")


def render() -> str:
    """Return the page, with a row for the default and the docstring of each general limit."""
    source = "".join(map(inspect.getsource, Limits.__mro__[:-1]))
    docstrings = dict(re.findall(r'(\w+): .+\n +"""((?s:.+?))"""', source))
    sections: dict[str, list[tuple[str, str, str]]] = {}
    for limit in sorted(fields(Limits), key=lambda field: field.kw_only is True):
        if limit.name in _SECTIONS:
            title = _SECTIONS[limit.name]
            rows = sections.setdefault(title, [])
        default = str(limit.default).removesuffix(".0")
        meaning = _format_meaning(docstrings[limit.name])
        if title == "Health" and 0 < _count_findings(limit.name) <= _MAX_FINDINGS:
            continue
        rows.append((f"`{limit.name}`", default, meaning))
    blocks = [_PAGE_HEADER]
    for title, rows in sections.items():
        blocks += [f"## {title}\n", format_table(("Key", "Default", "Meaning"), rows)]
    return "\n".join(blocks)


def _count_findings(name: str) -> int:
    """Return how many findings of health state the limit in their descriptions."""
    codes = [code for check in CHECKS for code in check.codes]
    return sum(name in load_catalog()[code].limit_names for code in codes)


def _format_meaning(docstring: str) -> str:
    """Return the first paragraph of a limit's docstring on one line, with its source at the end.

    Later paragraphs explain the default to developers.
    """
    first_paragraph = docstring.partition("\n\n")[0]
    text = " ".join(first_paragraph.split()).removeprefix("Suite: ")
    if match := _RUNBOOK_DEFAULT.match(text):
        return f"{match[2]} ({match[1]})"
    return text


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
