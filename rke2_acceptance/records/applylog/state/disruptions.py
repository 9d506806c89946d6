"""Tells from the log whether a drill, of this run or an earlier one, was disrupting a node."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries import milestones
from rke2_acceptance.records.applylog.canonical_json import parse_timestamp
from rke2_acceptance.records.applylog.record import LineKind

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable
    from datetime import datetime

    from rke2_acceptance.records.applylog.record import LogLine

# Kubernetes truncates its times to seconds, and a node's clock is not known exactly.
_MARGIN: Final = timedelta(seconds=2)


def was_disrupted(
    lines: Iterable[LogLine], node: str, moment: datetime, servers: Collection[str]
) -> bool:
    """Return whether a drill that can affect the node was under way at that moment.

    The drill of a server affects every node, through the API. So does a user's drill, which does
    not announce its target.
    """
    periods: dict[tuple[str, str], list[LogLine]] = {}
    for line in lines:
        if line.kind is not LineKind.STEP:
            continue
        key = (line.run, str(line.fields.get("gate")))
        if key in periods or _begins_disruption(line, node, servers):
            periods.setdefault(key, []).append(line)
    return any(
        parse_timestamp(steps[0].at) - _MARGIN <= moment <= parse_timestamp(steps[-1].at) + _MARGIN
        for steps in periods.values()
    )


def _begins_disruption(line: LogLine, node: str, servers: Collection[str]) -> bool:
    """Return whether a drill that can affect the node begins with this step."""
    step = line.fields.get("step")
    if step == milestones.BEGIN:
        return str(line.fields.get("host")) in {node, *servers}
    return step == milestones.RUNNING_TEST
