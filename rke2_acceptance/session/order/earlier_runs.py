"""What gates need to know of earlier runs: when a gate held, and when the restore began."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state.history import parse_gate_record
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.findings import Finding

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.applylog.record import LogLine
    from rke2_acceptance.components.restore.snapshot.shared_state import RestoreBaseline


def list_gate_history(
    lines: Iterable[LogLine], gate_id: str, identity: str | None
) -> list[Mapping[str, Any]]:
    """The facts of each record in which the gate held for that cluster, oldest first.

    Of each in which it did not hold, when that began, as `FAILED_AT_KEY`; also of those made while the
    cluster could not be identified, which can only make things worse. Nothing if it is not known
    which cluster it is.
    """
    from rke2_acceptance.components.secrets.at_rest import FAILED_AT_KEY

    if not identity:
        return []
    found: list[Mapping[str, Any]] = []
    for record in map(parse_gate_record, lines):
        if record is None or record.gate != gate_id:
            continue
        if record.verdict.satisfies_dependents and record.identity == identity:
            found.append(record.facts)
        elif record.verdict is Verdict.FAIL and record.identity in {None, identity}:
            found.append({FAILED_AT_KEY: int(record.started.timestamp())})
    return found


def read_last_restore_start(
    lines: Iterable[LogLine], nodes: Iterable[str]
) -> dict[str, RestoreBaseline]:
    """Each node's clock and restarts when the last restore began; else undecided."""
    from rke2_acceptance.components.restore.restore import BEGIN_RESTORE_STEP
    from rke2_acceptance.components.restore.snapshot.shared_state import RestoreBaseline

    steps: Iterable[Any] = (line.fields for line in lines if line.kind is LineKind.STEP)
    if not (begun := [each for each in steps if each.get("step") == BEGIN_RESTORE_STEP]):
        # By these words the log's reader knows that nothing was measured.
        raise InconclusiveError(Finding("the log knows of no restore"))
    try:
        clocks, restarts = begun[-1]["clocks"], begun[-1]["restarts"]
        return {name: RestoreBaseline(int(clocks[name]), int(restarts[name])) for name in nodes}
    except (KeyError, TypeError, ValueError):
        raise InconclusiveError(
            Finding("the log lacks a node's clock at the restore's start")
        ) from None
