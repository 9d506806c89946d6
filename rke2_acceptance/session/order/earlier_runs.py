"""Reads what gates need from earlier runs: a gate's history, and the start of the restore."""

from collections.abc import Iterable, Mapping
from typing import Any

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.history import list_gate_records
lazy from rke2_acceptance.components.restore_drill.restore import BEGIN_RESTORE_STEP
lazy from rke2_acceptance.components.restore_drill.snapshot import RestoreBaseline
lazy from rke2_acceptance.components.secrets.at_rest import FAILED_AT_KEY
lazy from rke2_acceptance.records.applylog.record import LogLine


def list_gate_history(
    lines: Iterable[LogLine], gate_id: str, identity: str | None
) -> list[Mapping[str, Any]]:
    """Return the facts of each record in which the gate passed on this cluster, oldest first.

    A failure contributes only its start time, under `FAILED_AT_KEY`. Failures from runs that could
    not identify the cluster are included, because they can only make the result stricter. The list
    is empty if `identity` is None.
    """
    if not identity:
        return []
    history: list[Mapping[str, Any]] = []
    for record in list_gate_records(lines, gate_id):
        if record.measured_verdict.satisfies_dependents and record.identity == identity:
            history.append(record.facts)
        elif record.measured_verdict is Verdict.FAIL and record.identity in {None, identity}:
            history.append({FAILED_AT_KEY: int(record.started.timestamp())})
    return history


def read_last_restore_start(
    lines: Iterable[LogLine], nodes: Iterable[str]
) -> dict[str, RestoreBaseline]:
    """Return each node's clock and restart count at the start of the last restore.

    Raises:
        InconclusiveError: The log contains no restore, or lacks these values for a node.
    """
    steps: Iterable[Any] = (line.fields for line in lines if line.kind is LineKind.STEP)
    if not (starts := [step for step in steps if step.get("step") == BEGIN_RESTORE_STEP]):
        # Readers of the log recognize by this code that nothing was measured.
        raise InconclusiveError(Finding("the log contains no restore", code=FindingCode.NO_RESTORE))
    try:
        clocks, restarts = starts[-1]["clocks"], starts[-1]["restarts"]
        return {name: RestoreBaseline(int(clocks[name]), int(restarts[name])) for name in nodes}
    except KeyError, TypeError, ValueError:
        raise InconclusiveError(
            Finding("the log lacks a node's clock at the start of the restore")
        ) from None
