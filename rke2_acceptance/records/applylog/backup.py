"""What the log and the JSON output say about a snapshot that was verified."""

from collections.abc import Mapping
from datetime import datetime
from typing import Final, Literal

import msgspec

SNAPSHOT_FACT: Final = "backup"
"""The key in a check's `facts` that holds the summary."""


class AspectResult(msgspec.Struct):
    """One part of the verification. It is BLOCKED if an earlier part kept it from running."""

    id: str
    title: str
    status: Literal["PASS", "WARN", "FAIL", "UNKNOWN", "BLOCKED"]


class SnapshotNode(msgspec.Struct):
    """A node in the snapshot, with the version of its kubelet."""

    name: str
    version: str


class ObjectCount(msgspec.Struct):
    """The number of objects of one resource."""

    resource: str
    count: int


class Changes(msgspec.Struct):
    """What has happened since the snapshot, apart from leases and events. A restore undoes it."""

    created: list[ObjectCount]
    changed: list[ObjectCount]
    deleted: list[ObjectCount]
    description: list[str]


class SnapshotSummary(msgspec.Struct):
    """A snapshot. `size` and `sha256` are of the unpacked file. What is not known is null."""

    source: str
    aspects: list[AspectResult]
    size: int | None = None
    sha256: str | None = None
    taken_at: datetime | None = None
    revision: int | None = None
    etcd_version: str | None = None
    kube_system_uid: str | None = None
    live_keys: int | None = None
    nodes: list[SnapshotNode] = []
    objects: list[ObjectCount] = []
    losses: Changes | None = None


def get_snapshot_summary(facts: Mapping[str, object]) -> SnapshotSummary | None:
    """Return the summary in a record's facts, or None if it has none that this release can read."""
    try:
        return msgspec.convert(facts.get(SNAPSHOT_FACT), SnapshotSummary)
    except msgspec.ValidationError:
        return None
