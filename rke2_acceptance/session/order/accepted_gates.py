"""Applies acceptances to a run: whether one still covers a failure, and what it may not start."""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.records.applylog.declarations import DIGEST_FACT
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.state import acceptances
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator
from rke2_acceptance.records.standing.commands import make_command_formatter
from rke2_acceptance.session.earlier_wordings import list_earlier_versions
from rke2_acceptance.session.fault_identities import describe_change
from rke2_acceptance.session.outcomes import decide_verdict
from rke2_acceptance.session.records import serialize_failure
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.procedures.model.gate import Gate
lazy from rke2_acceptance.records.applylog.canonical_json import JSON
lazy from rke2_acceptance.records.applylog.record import Acceptance, GateRecord
lazy from rke2_acceptance.session.outcomes import GateAttempt
lazy from rke2_acceptance.session.run_state import RunState


def find_lasting_acceptance(run: RunState, attempt: GateAttempt) -> Acceptance | None:
    """Return the acceptance that covers the attempt's failure. If one ends here, add a note."""
    if not attempt.gate.acceptable:
        return None
    try:
        current = run.ledger.read().current
        latest = current.get_records(run.identity).get(attempt.key)
        earlier = latest and (current.get_displaced(latest) or latest)
        if earlier is None or earlier.acceptance is None:
            return None
        verdict, _ = decide_verdict(attempt)
        result = replace(earlier, verdict=verdict, found=serialize_failure(attempt, run.cluster))
        difference = next(_list_differences(run, attempt, earlier, result), None)
    except LedgerError as error:
        run.log_error = str(error)
        return None
    if difference and not current.has_only_lost_connection(result):
        run.add_note(f"the acceptance of {attempt.key} has ended, because {difference}")
    return None if difference else earlier.acceptance


def _list_differences(
    run: RunState, attempt: GateAttempt, earlier: GateRecord, result: GateRecord
) -> Iterator[str]:
    """Yield each reason to doubt that the attempt shows the failure that was accepted."""
    if attempt.interrupted:
        yield "the gate was interrupted"
    if result.verdict is not earlier.measured_verdict:
        yield "its findings have changed"
    if change := describe_changed_faults(earlier.found, attempt, run.cluster):
        yield change
    if acceptances.get_plan_digest(attempt.facts) != acceptances.get_plan_digest(earlier.facts):
        yield "it was given for a plan with another SHA-256"
    if attempt.facts.get(DIGEST_FACT) != earlier.facts.get(DIGEST_FACT):
        yield "the gate's test was edited"
    evaluator = StatusEvaluator(run.ledger.read(), run.graph, for_reports=True)
    if not evaluator.get_status(attempt.key).is_satisfied:
        yield "the accepted verdict no longer counts"
    if attempt.gate.drill and not acceptances.has_recovered(attempt.gate, run.ledger.read()):
        yield "the cluster has not recovered"


def describe_changed_faults(
    accepted: Mapping[str, JSON], attempt: GateAttempt, cluster: Cluster
) -> str:
    """Return why the accepted faults do not cover the attempt's in any release's words, or ""."""
    change = describe_change(accepted, serialize_failure(attempt, cluster))
    earlier = (serialize_failure(version, cluster) for version in list_earlier_versions(attempt))
    return change if change and all(describe_change(accepted, found) for found in earlier) else ""


def find_restore_obstacle(run: RunState, gate: Gate) -> Finding | None:
    """Return a finding if the gate is part of the restore test, and an acceptance forbids that."""
    log = run.ledger.read()
    if not (gate_ids := acceptances.list_restore_obstacles(gate, log, run.graph)):
        return None
    command = make_command_formatter(log)(f"--gate={','.join(gate_ids)}")
    return Finding(
        f"phase {gate.phase.value} resets etcd, and does not start on the acceptance of "
        f"{', '.join(gate_ids)}",
        hint=Hint(f"repair what was accepted, and check it again:\n{command}"),
    )
