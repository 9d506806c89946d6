"""Generates docs/alerts.md from the files in docs/alerts/; run it with `make docs`."""

from pathlib import Path

import yaml

from docs.scripts.finding_list import format_anchor
from docs.scripts.markdown import format_table
from rke2_acceptance.cluster.inventory.health_checks import CHECKS

TARGET = Path(__file__).parents[1] / "alerts.md"
_PAGE_HEADER = """\
<!-- `make docs` generates this page from docs/alerts/, with docs/scripts/alert_list.py. -->

# Common alerts and their findings

This table maps the alerts of kubernetes-mixin, node-mixin and etcd's mixin to the
findings of the [health checks](health.md). Of these {total} common alerts,
{covered} have such a finding. The project's tests simulate each problem to confirm its finding.

An alert watches a metric all the time, whereas a health run reads the cluster once. The findings
therefore have their own [limits](limits.md), and use each counter's increase over the last day.
"""


def load_alerts() -> list[dict[str, str]]:
    """Return every entry, sorted by the name of the alert."""
    files = TARGET.with_suffix("").glob("*.yaml")
    entries = [entry for file in files for entry in yaml.safe_load(file.read_text("utf-8"))]
    return sorted(entries, key=lambda entry: entry["alert"])


def render() -> str:
    """Return the whole page."""
    anchors = {code: format_anchor(check) for check in CHECKS for code in check.codes}
    alerts = load_alerts()
    rows = []
    for entry in alerts:
        if code := entry.get("finding"):
            rows.append((entry["alert"], f"[`{code}`](findings.md{anchors[code]})"))
        else:
            rows.append((entry["alert"], f"None. {entry['reason']}"))
    covered = sum("finding" in entry for entry in alerts)
    header = _PAGE_HEADER.format(total=len(alerts), covered=covered)
    return f"{header}\n{format_table(('Alert', 'Finding'), rows)}"


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
