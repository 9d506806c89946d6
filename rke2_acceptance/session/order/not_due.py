"""Skips the drills that are already done when their phase is checked again."""

import re

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.records.applylog.state.done_progress import GateEvidence
from rke2_acceptance.records.applylog.state.drills import UNDO_SUFFIX
from rke2_acceptance.records.report.run_summary import NOT_DUE
from rke2_acceptance.session.marks import get_gate_key
from rke2_acceptance.session.output.sanitize import sanitize_output
lazy from rke2_acceptance.procedures.gates import Gate
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.session.run import Run


def skip_if_not_due(item: pytest.Item, run: Run, gate: Gate) -> None:
    """Skip a drill that is done and was selected only as part of its phase. It gets no verdict.

    The gates that examine the drill's outcome are skipped with it, as they have nothing new to see.
    """
    follows_skipped_drill = gate.one_time and not run.not_due.keys().isdisjoint(gate.depends_on)
    if not (gate.drill or follows_skipped_drill) or _is_requested(item, run, gate):
        return
    key = get_gate_key(item)
    record = _find_valid_record(run, gate, key)
    if record is None or _may_be_latched(run):
        return
    summary = sanitize_output(f"{record.verdict} on {GateEvidence(gate.id, record).date_text}")
    if record.acceptance:
        summary = sanitize_output(f"{record.verdict}: {record.acceptance}")
    run.not_due[key] = summary
    run.current = None
    properties = {
        "gate": gate.id,
        "node": record.node or "",
        "verdict": NOT_DUE,
        "summary": summary,
    }
    item.user_properties.extend(properties.items())
    pytest.skip(f"{NOT_DUE}: {summary}")


def _is_requested(item: pytest.Item, run: Run, gate: Gate) -> bool:
    """Return whether the operator asked for this drill itself, and not merely for its phase."""
    option = item.config.option
    if option.gate or run.drills.is_in_scope(gate) or gate.id in run.statements:
        return True
    markers = set(re.findall(r"(?<!not )\b\w+", option.markexpr))
    if any(item.get_closest_marker(name) for name in markers & {"drill", "destructive"}):
        return True
    is_named = bool(option.keyword) or item.session.isinitpath(item.path)
    return is_named and gate.phase.marker not in markers


def _find_valid_record(run: Run, gate: Gate, key: str) -> GateRecord | None:
    """Return the latest record if it shows that the drill is done and undone on this cluster.

    A drill that the runbook defers is not due either, until the reason for that has ended.
    """
    verdict = run.get_verdicts([key]).get(key)
    if run.identity is None or verdict is None:
        return None
    if verdict is Verdict.DEFERRED and not gate.deferrable:
        # It was adopted as not done.
        return None
    log = run.ledger.read()
    if log.current.find_unfinished_attempt(gate.id):
        return None
    if any(undo.gate == gate.id + UNDO_SUFFIX for undo in log.open_undos):
        return None
    status = run.gate_statuses.get_status(key)
    return status.record if status.is_satisfied else None


def _may_be_latched(run: Run) -> bool:
    """Return whether the latch is set or cannot be read. A run with another log may have set it."""
    try:
        return "latch" in run.drills.locks.list_flags()
    except InconclusiveError:
        return True
    finally:
        # Otherwise the listing would become evidence of the next gate.
        run.client.pop_evidence()
