"""Decides whether a gate lacks an attestation, and what that has to state."""

from collections.abc import Iterable

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import find_gate
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.applylog.state.attestation_requests import list_requests
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState


def needs_attestation(record: GateRecord) -> bool:
    """Return whether a gate is inconclusive for lack of an `--attest`, which no repair replaces."""
    gate, finding = find_gate(record.gate), get_record_findings(record)[0]
    is_requested = finding.code in {FindingCode.SIGN_OFF_REQUIRED, FindingCode.ATTESTATION_REJECTED}
    attestable = (
        gate is not None and (gate.attested or gate.attestable) and not gate.needs_authorization
    )
    return attestable and is_requested and record.verdict is Verdict.UNKNOWN


def describe_attestations(gate_ids: Iterable[str], log: LogState) -> list[str]:
    """Return a line for each of these gates that says what its attestation must state."""
    lines = []
    for gate_id in gate_ids:
        gate = find_gate(gate_id)
        if gate and (topic := gate.attestation_topic):
            digest = log.current.plan_digests.get(log.rules.attested_plans.get(gate_id, ""), "")
            lines.append(f"in the TEXT of {gate_id}, state {topic} {digest}".rstrip())
        elif requests := list_requests(log, gate_id):
            latest, _ = requests[0]
            lines += latest.instructions
    return lines
