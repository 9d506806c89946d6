"""Decides from the log whether a person may accept a gate's failure, or withdraw an acceptance.

An acceptance belongs to one result. The log keeps the measured verdict, which the gate gets back
when the acceptance ends. In memory, the record has the verdict ACCEPTED, so code that asks for a
PASS cannot mistake it for one. A new fault ends the acceptance for good, because accepting again is
cheap, and a forgotten acceptance that came back would not be noticed.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.causes import HAZARDS
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.records.applylog.legacy_text import get_finding_codes, has_interrupted_result
from rke2_acceptance.records.applylog.record import dict_or_empty
from rke2_acceptance.records.applylog.state.drills import find_unfinished_drills
from rke2_acceptance.records.applylog.state.history import parse_gate_record
from rke2_acceptance.records.applylog.state.valid_records import was_measured
lazy from rke2_acceptance.procedures.model.gate import Gate, Step
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.records.applylog.canonical_json import JSON
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

_ATTESTATION_CODES: Final = {FindingCode.SIGN_OFF_REQUIRED, FindingCode.ATTESTATION_REJECTED}


class AcceptanceRefusedError(Exception):
    """A failure cannot be accepted. The message says why, and what to do instead."""


def list_records_to_accept(name: str, log: LogState, graph: TaskGraph) -> list[GateRecord]:
    """Return the failures of a gate such as `D.4`, or that of one node, such as `D.4[NODE]`.

    If all of them are accepted already, they are returned, so that the reason can be corrected.

    Raises:
        AcceptanceRefusedError: There is none, or one of them cannot be accepted.
    """
    gate = graph.get_gate(name)
    for reason in _check_gate(gate, log, graph):
        raise AcceptanceRefusedError(reason)
    keys = [key for key in graph.list_keys(gate) if name in {gate.id, key}]
    records = [log.current.records[key] for key in keys if key in log.current.records]
    if not records:
        raise AcceptanceRefusedError("the log has no result of it that counts. Run the gate first.")
    failures = [record for record in records if not record.verdict.satisfies_dependents]
    failures = failures or [record for record in records if record.acceptance]
    if not failures:
        verdicts = " and ".join(sorted({record.verdict for record in records}))
        raise AcceptanceRefusedError(f"it is {verdicts}, expected FAIL or UNKNOWN.")
    for record in failures:
        for reason in _check_record(gate, record, log):
            raise AcceptanceRefusedError(reason)
    return failures


def list_accepted_records(name: str, log: LogState) -> list[GateRecord]:
    """Return the accepted results of a gate or of one node, also behind a lost connection."""
    valid = log.historical
    records = (valid.get_displaced(record) or record for record in valid.records.values())
    return [record for record in records if record.acceptance and name in {record.gate, record.key}]


def find_restore_step(graph: TaskGraph) -> Step | None:
    """Return the phase whose drill restores etcd, if the cluster has one."""
    gate_id = graph.rules.restore_gate or ""
    return graph.get_gate(gate_id).phase if gate_id in graph.positions else None


def list_restore_obstacles(gate: Gate, log: LogState, graph: TaskGraph) -> list[str]:
    """Return the ids of the accepted gates that forbid this gate, if it is in the restore test."""
    if not gate.needs_authorization or gate.phase is not find_restore_step(graph):
        return []
    accepted = {record.gate for record in log.current.records.values() if record.acceptance}
    # A later sign-off measures nothing, and can be given only after the restore test.
    later = (other for other in graph.gates if other.phase.position > gate.phase.position)
    accepted -= {other.id for other in later if other.attested}
    return sorted(accepted.difference(graph.procedure.ids_acceptable_before_restore))


def get_plan_digest(facts: Mapping[str, JSON]) -> JSON:
    """Return the SHA-256 of the saved plan that a gate has read, or None."""
    return dict_or_empty(facts.get("plan")).get("sha256")


def find_applied_plan(
    log: LogState, plan_gate: str, apply_gate: str, identity: str | None
) -> Mapping[str, JSON] | None:
    """Return the facts of the last saved plan that was checked and then attested as applied."""
    checked = None
    applied = None
    for record in map(parse_gate_record, log.lines):
        if record is None or record.identity != identity or record.adopted:
            continue
        if record.gate == plan_gate and (plan := dict_or_empty(record.facts.get("plan"))):
            # Earlier releases did not record this fact, but required it for a PASS.
            checked = {"destroys_nothing": record.measured_verdict is Verdict.PASS, **plan}
        elif record.gate == apply_gate and record.measured_verdict is Verdict.ATTESTED:
            applied = checked
    return applied


def is_last_passed_plan(
    log: LogState, plan_gate: str, digest: object, identity: str | None
) -> bool:
    """Return whether the plan with this SHA-256 has passed, and no other was checked since."""
    has_passed = False
    for record in map(parse_gate_record, log.lines):
        if record is None or record.gate != plan_gate or record.identity != identity:
            continue
        if checked := get_plan_digest(record.facts):
            # A run that finds no file also records the applied plan, so only a PASS restores it.
            is_pass = record.measured_verdict is Verdict.PASS
            has_passed = checked == digest and (has_passed or is_pass)
    return has_passed


def has_recovered(gate: Gate, log: LogState) -> bool:
    """Return whether the log shows that the cluster has recovered from every run of the drill."""
    return not log.open_undos and not any(
        drill.gate == gate.id and drill.made_changes and not drill.is_known_recovered
        for drill in find_unfinished_drills(log.lines)
    )


def _check_gate(gate: Gate, log: LogState, graph: TaskGraph) -> Iterator[str]:
    """Yield the reasons why no failure of the gate can be accepted now."""
    if gate.is_declared:
        yield "only built-in gates can be. Repair what it reports, or correct your test."
    if not gate.acceptable:
        yield "going on after it fails could lose data or expose Secrets. Repair what it reports."
    if gate.id in graph.left_out:
        yield f"it does not apply to this cluster ({graph.left_out[gate.id]})."
    step = find_restore_step(graph)
    allowed = graph.procedure.ids_acceptable_before_restore
    # If the restore test is due again, it and a later gate's acceptance would block each other.
    has_restore_test = graph.rules.restore_gate in log.historical.records
    if (
        step
        and (gate.phase.position < step.position or has_restore_test)
        and gate.id not in allowed
        and _is_due(step, log, graph)
    ):
        yield (
            f"phase {step.value} is still due. It resets etcd, and starts on no acceptance "
            f"except those of {join_abbreviated(allowed)}. Repair what the gate reports."
        )


def _is_due(step: Step, log: LogState, graph: TaskGraph) -> bool:
    """Return whether a drill of the phase is open, and no worker has joined yet."""
    return not log.current.has_workers and not all(
        (record := log.historical.records.get(gate.id)) and record.verdict.satisfies_dependents
        for gate in graph.list_step_gates(step)
        if gate.drill and not gate.is_declared
    )


def _check_record(gate: Gate, record: GateRecord, log: LogState) -> Iterator[str]:
    """Yield the reasons why this failure cannot be accepted."""
    current = log.current
    for hazard in current.hazards.get(record.key, ()):
        description = HAZARDS.get(hazard, hazard)
        yield f"it has found {description}. Repair that, and run the gate again."
    if has_interrupted_result(record) or (gate.drill and current.find_unfinished_attempt(gate.id)):
        yield "its last run was interrupted or has not ended. Run the gate to its end first."
    if not was_measured(record):
        yield "its test was skipped, so it has no result. Run the gate first."
    if gate.about_cluster and current.wiped_line:
        yield "the cluster's data is gone. Start nothing, and see `rke2-acceptance status`."
    if gate.about_cluster and (record.identity is None or current.unidentified_line):
        yield "the cluster could not be identified. Run the gate again once a server responds."
    lacks_attestation = not _ATTESTATION_CODES.isdisjoint(get_finding_codes(record))
    if lacks_attestation and gate.verifies_attestation:
        yield (
            "it checks nothing without a valid attestation. Run it with "
            f"--gate={gate.id} --attest='{gate.id}=TEXT' instead."
        )
    is_plan = gate.id in log.rules.attested_plans.values()
    if is_plan and not (
        get_plan_digest(record.facts)
        and dict_or_empty(record.facts.get("plan")).get("destroys_nothing") is True
    ):
        yield (
            "the log does not show that the plan was read whole and destroys nothing. "
            "Correct the plan or put its file back, and run the gate again. "
            "A lost plan can be accepted only if this log has checked it and attests its apply."
        )
    if gate.drill and not has_recovered(gate, log):
        yield (
            "the log does not show that the cluster has recovered. Repair it, and run "
            f"`-m {gate.phase.marker}` without --authorize, which checks what the drill has left."
        )
