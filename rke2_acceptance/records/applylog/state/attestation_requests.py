"""Reads from the log what a gate has measured and then left for a person to attest."""

from itertools import takewhile
from typing import Final

from rke2_acceptance.common.findings.attestations import AttestationRequest
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.record import dict_or_empty, list_or_empty
from rke2_acceptance.records.applylog.state.history import parse_gate_record
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

REQUEST_FACT: Final = "attestation request"


def get_request(record: GateRecord | None) -> AttestationRequest | None:
    """Return the record's request, which it has only if all of the gate's measurements passed."""
    fields = dict_or_empty(record.facts.get(REQUEST_FACT)) if record else {}
    if not (fields.get("subject") and fields.get("scope")):
        return None
    return AttestationRequest(
        subject=to_single_line(str(fields["subject"])),
        scope=to_single_line(str(fields["scope"])),
        instructions=tuple(
            to_single_line(str(line)) for line in list_or_empty(fields.get("instructions"))
        ),
    )


def list_requests(log: LogState, gate_id: str) -> list[tuple[AttestationRequest, GateRecord]]:
    """Return the gate's requests on this cluster since its last FAIL, newest first."""
    identity = log.current.identity
    lines = (line for line in reversed(log.lines) if line.fields.get("gate") == gate_id)
    records = (
        record
        for record in map(parse_gate_record, lines)
        if record and record.identity in {None, identity}
    )
    return [
        (request, record)
        for record in takewhile(lambda record: record.measured_verdict is not Verdict.FAIL, records)
        if record.identity == identity and (request := get_request(record))
    ]
