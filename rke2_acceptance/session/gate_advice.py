"""Passes the advice of a gate that has not passed through the filter of repairs."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.operations.diagnosis.advice import prepare_advice
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.health.results import RESULTS
from rke2_acceptance.session.restore.ended import find_open_restore

if TYPE_CHECKING:
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run_state import RunState


def filter_gate_advice(run: RunState, attempt: GateAttempt, error: Exception) -> None:
    """Give the attempt the error's findings with the advice that may be printed."""
    gate = attempt.gate
    # A health check has filtered its own findings. A drill and a restore decide their own steps.
    if RESULTS in attempt.facts or gate.drill or find_run_kind([gate.id]):
        return
    # An exposed credential must be deleted and revoked, whatever else is wrong.
    if gate.has_cleanup_stop:
        return
    # A login that has just failed is not repeated, and before the API exists there is no restore.
    is_early = gate.phase in run.graph.steps and not run.graph.rules.has_api_access(gate.phase)
    has_failed = not isinstance(error, InconclusiveError)
    may_send = has_failed and not is_early
    has_peers = is_early and run.graph.rules.is_node_due(
        gate.phase, is_first=False, is_worker=False
    )
    client = PathLookupClient(run.cluster, run.client)
    has_open_restore = bool(find_open_restore(run) if may_send else run.ledger.read().open_restore)
    ctx = Context(run.cluster, client, "", datetime.now(UTC), {}, has_open_restore=has_open_restore)
    findings = attempt.get_findings(error)
    advised = prepare_advice(
        findings,
        ctx,
        may_send=may_send,
        may_query_etcd=has_failed and has_peers,
        is_bring_up=is_bringing_up(run, attempt),
    )
    if advised != findings:
        attempt.set_findings(error, advised)


def is_bringing_up(run: RunState, attempt: GateAttempt) -> bool:
    """Return whether the gate belongs to a phase, and no restore is open."""
    gate = attempt.gate
    is_phase = not find_check(gate.id) and gate.phase in run.graph.steps
    return is_phase and not run.ledger.read().open_restore
