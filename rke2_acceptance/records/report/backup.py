"""Describes a verified snapshot for the console and the report."""

from datetime import datetime
from typing import Final

from rke2_acceptance.common.messages.text import format_age, format_count, format_first_names
from rke2_acceptance.records.applylog.backup import get_snapshot_summary
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import get_findings
lazy from rke2_acceptance.records.applylog.backup import SnapshotSummary
lazy from rke2_acceptance.records.applylog.record import GateRecord

_MAX_NAMES: Final = 6
_MAIN_RESOURCES: Final = ("namespaces", "deployments", "pods", "persistentvolumes", "secrets")


def describe_snapshot(summary: SnapshotSummary, now: datetime) -> dict[str, list[str]]:
    """Return what is known about the snapshot, as labelled rows."""
    rows = {"file": [summary.source]}
    if summary.sha256:
        rows["sha256"] = [f"{summary.sha256} ({summary.size:,} bytes)"]
    if summary.revision is not None:
        rows["taken"] = [_describe_time(summary.taken_at, now)]
        rows["cluster"] = [f"kube-system has the UID {summary.kube_system_uid or '(none)'}"]
        rows["etcd"] = [f"version {summary.etcd_version or 'unknown'}, revision {summary.revision}"]
        rows["nodes"] = _describe_nodes(summary)
        rows["objects"] = [_describe_objects(summary)]
    if summary.losses:
        rows["losses"] = summary.losses.description
    return {label: list(map(to_single_line, lines)) for label, lines in rows.items()}


def _describe_time(taken_at: datetime | None, now: datetime) -> str:
    """Return when the snapshot was taken."""
    if taken_at is None:
        return "unknown, because it holds no Lease"
    age = f"{format_age(now - taken_at)} ago" if taken_at <= now else "ahead of this clock"
    return f"{taken_at:%Y-%m-%d %H:%M:%S %Z}, {age} (the last renewal of a Lease)"


def _describe_nodes(summary: SnapshotSummary) -> list[str]:
    """Return a line for each version, with its nodes."""
    by_version: dict[str, list[str]] = {}
    for node in summary.nodes:
        by_version.setdefault(node.version or "no version", []).append(node.name)
    lines = [
        f"{version} on {format_first_names(names, _MAX_NAMES)}"
        for version, names in sorted(by_version.items())
    ]
    return lines or ["none"]


def _describe_objects(summary: SnapshotSummary) -> str:
    """Return the number of all objects, and of those by which an operator knows a cluster."""
    counts = {row.resource: row.count for row in summary.objects}
    main = (format_count(counts.get(name, 0), name.removesuffix("s")) for name in _MAIN_RESOURCES)
    return f"{sum(counts.values()):,}, including {', '.join(main)}"


def describe_passed_backup(records: list[GateRecord]) -> tuple[str, dict[str, list[str]]]:
    """Return the headline and the rows of the card for a verification that passed."""
    record = records[0]
    summary = get_snapshot_summary(record.facts)
    if summary is None:
        return to_single_line(record.summary), {}
    rows = describe_snapshot(summary, record.started)
    if warnings := [to_single_line(finding.headline) for finding in get_findings(record)]:
        rows["warning"] = warnings
    return "The snapshot is intact, opens with the saved token, and is of this cluster.", rows
