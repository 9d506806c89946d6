"""Passes the advice of a gate that has not passed through the filter of repairs."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import format_findings, split_into_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.operations.health.repair_filter import filter_findings
from rke2_acceptance.operations.health.role_advice import refer_to_role
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.health.results import RESULTS
from rke2_acceptance.session.restore.ended import find_open_restore

if TYPE_CHECKING:
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run_state import RunState


def filter_gate_advice(run: RunState, attempt: GateAttempt, error: Exception) -> None:
    """Replace the error's message if it advises a repair that must be withheld."""
    gate = attempt.gate
    # A health check has filtered its own findings. A drill and a restore decide their own steps.
    if RESULTS in attempt.facts or gate.drill or find_run_kind([gate.id]):
        return
    # A login that has just failed is not repeated, and before the API exists there is no restore.
    is_early = gate.phase in run.graph.steps and not run.graph.rules.has_api_access(gate.phase)
    may_send = not isinstance(error, InconclusiveError) and not is_early
    client = PathLookupClient(run.cluster, run.client)
    has_open_restore = bool(find_open_restore(run) if may_send else run.ledger.read().open_restore)
    ctx = Context(run.cluster, client, "", datetime.now(UTC), {}, has_open_restore=has_open_restore)
    findings = split_into_findings(error)
    filtered = []
    for finding in filter_findings(findings, ctx, may_send=may_send):
        fix = add_role(run, attempt, finding.fix, finding.where.split(", "))
        filtered.append(finding if fix == finding.fix else finding.copy_with(fix=fix))
    if filtered != findings:
        message = str(error)
        consequence = getattr(message, "consequence", "")
        error.args = (format_findings(filtered, consequence, getattr(message, "since", "")),)


def add_role(
    run: RunState, attempt: GateAttempt, steps: tuple[str, ...], nodes: list[str]
) -> tuple[str, ...]:
    """Return the steps of a repair on these nodes, with the role if it edits their settings."""
    gate = attempt.gate
    is_phase = not find_check(gate.id) and gate.phase in run.graph.steps
    is_bring_up = is_phase and not run.ledger.read().open_restore
    return refer_to_role(steps, run.cluster, nodes, is_bring_up=is_bring_up)
