"""Reduces a verification to the summary that is shown and recorded."""

from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Final

from rke2_acceptance.components.backup.contents import clean_name
from rke2_acceptance.components.backup.verify import TITLES
from rke2_acceptance.records.applylog.backup import (
    AspectResult,
    Changes,
    ObjectCount,
    SnapshotNode,
    SnapshotSummary,
)
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.components.backup.losses import Losses
lazy from rke2_acceptance.components.backup.verify import Verification

_MAX_RESOURCES: Final = 1000


def summarize_verification(source: str, verification: Verification) -> SnapshotSummary:
    """Return the result of each aspect, and whatever is known about the snapshot."""
    aspects = [
        summarize_aspect(aspect.value, title, verification.results.get(aspect))
        for aspect, title in TITLES.items()
    ]
    summary = SnapshotSummary(clean_name(source), aspects)
    if digest := verification.digest:
        summary.size = digest.size
        summary.sha256 = digest.sha256
    if contents := verification.contents:
        summary.taken_at = contents.taken_at
        summary.revision = contents.revision
        summary.etcd_version = contents.etcd_version or None
        summary.kube_system_uid = contents.kube_system_uid or None
        summary.live_keys = len(contents.keys)
        summary.nodes = [SnapshotNode(*node) for node in contents.nodes.items()]
        most_common = islice(contents.objects.items(), _MAX_RESOURCES)
        summary.objects = [ObjectCount(*row) for row in most_common]
    return summary


def summarize_aspect(code: str, title: str, findings: Sequence[Finding] | None) -> AspectResult:
    """Return the result of an aspect with these findings, which are None if it did not run."""
    if findings is None:
        return AspectResult(code, title, "BLOCKED")
    worst = min(findings, key=lambda finding: finding.rank, default=None)
    return AspectResult(code, title, worst.level.value if worst else "PASS")


def summarize_losses(losses: Losses) -> Changes:
    """Return the numbers of the objects that a restore would affect."""

    def count(objects: Mapping[str, Sequence[str]]) -> list[ObjectCount]:
        return [ObjectCount(resource, len(names)) for resource, names in objects.items()]

    return Changes(
        count(losses.created), count(losses.changed), count(losses.deleted), losses.describe()
    )
