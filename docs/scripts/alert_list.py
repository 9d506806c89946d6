"""Generates docs/alerts.md from the files in docs/alerts/; run it with `make docs`."""

from pathlib import Path

import yaml

from rke2_acceptance.cluster.inventory.health_checks import CHECKS

TARGET = Path(__file__).parents[1] / "alerts.md"
_PAGE_HEADER = """\
# Common alerts and their checks

`make docs` generates this page from `docs/alerts/`.

Most Kubernetes operators are paged by these {total} alerts of kubernetes-mixin, node-mixin and
etcd's mixin. {covered} have a counterpart among the [health checks](health.md): a finding for the
alert's own condition, with a test that changes only that condition. Health reads the cluster once
per run, so it has its own [limits](limits.md) and compares counters with the previous day.

| alert | check | finding, or why there is none |
|---|---|---|
"""


def load_alerts() -> list[dict[str, str]]:
    """Return every entry, sorted by the name of the alert."""
    files = TARGET.with_suffix("").glob("*.yaml")
    entries = [entry for file in files for entry in yaml.safe_load(file.read_text("utf-8"))]
    return sorted(entries, key=lambda entry: entry["alert"])


def render() -> str:
    """Return the whole page."""
    names = {code: check.name for check in CHECKS for code in check.codes}
    alerts = load_alerts()
    rows = [
        f"| {entry['alert']} | {names[entry['finding']]} | `{entry['finding']}` |\n"
        if "finding" in entry
        else f"| {entry['alert']} | none | {entry['reason']} |\n"
        for entry in alerts
    ]
    covered = sum("finding" in entry for entry in alerts)
    return _PAGE_HEADER.format(total=len(alerts), covered=covered) + "".join(rows)


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
