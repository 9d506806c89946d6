"""Handles the words `not done: REASON`, which withdraw a gate's attestation or acceptance.

The withdrawal of an acceptance has its own kind of line in the log, as a note has. A reader that
does not know that kind refuses the log, instead of taking a withdrawn acceptance for a valid one.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NoReturn

import pytest

from rke2_acceptance.cluster.queries.findings import format_findings, split_into_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.procedures.gates import get_rules, list_phase_gates
from rke2_acceptance.records.applylog.record import WITHDRAWN_FACT
from rke2_acceptance.records.applylog.state.attestation_requests import REQUEST_FACT, get_request
from rke2_acceptance.session.arguments.parsing import parse_required_text, reject_placeholder
from rke2_acceptance.session.outcomes import NotRunError
lazy from rke2_acceptance.common.findings.attestations import Attestation
lazy from rke2_acceptance.procedures.gates import Gate
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState
lazy from rke2_acceptance.session.outcomes import GateAttempt

_NOT_DONE: Final = re.compile(r"\s*not\s+done\b\s*", re.IGNORECASE)


def is_withdrawal(text: str) -> bool:
    """Return whether a person's text is `not done`, and not a sentence that starts so."""
    match = _NOT_DONE.match(text)
    return match is not None and not text[match.end() :][:1].isalnum()


def is_ambiguous(text: str) -> bool:
    """Return whether a person's text is a sentence that starts with `not done`."""
    return _NOT_DONE.match(text) is not None and not is_withdrawal(text)


def parse_reason(gate_id: str, text: str, option: str = "--attest") -> str:
    """Return the reason in the text of a withdrawal, or raise `UsageError` if it has none."""
    start, _, reason = text.partition(":")
    if not (_NOT_DONE.fullmatch(start) and reason.strip()):
        raise pytest.UsageError(
            f"{option}: the withdrawal of {gate_id} needs a reason: "
            f"{_format_option(gate_id, option)}"
        )
    reason = parse_required_text(reason, f"{option}={gate_id}")
    reject_placeholder(reason, f"{option}={gate_id}", {"reason"})
    return reason


def describe_ambiguous_statements(
    texts: Mapping[str, str], option: str = "--attest"
) -> Iterator[str]:
    """Yield a note for each attestation or acceptance that may have been meant to withdraw one."""
    noun = "attestation" if option == "--attest" else "acceptance"
    for gate_id, text in texts.items():
        if _NOT_DONE.match(text):
            yield (
                f"your statement about {gate_id} is an {noun}, although it starts with "
                f"`not done`; to withdraw it, use {_format_option(gate_id, option)}"
            )


def _format_option(gate_id: str, option: str) -> str:
    """Return the option that withdraws the gate's attestation or acceptance."""
    separator = "=" if option == "--attest" else ": "
    return f"{option}='{gate_id}{separator}not done: REASON'"


def require_withdrawable(gate: Gate) -> None:
    """Raise `UsageError` for a drill, and for a gate of the restore test.

    They may never be able to run again, so an UNKNOWN would leave no way on.
    """
    whole_steps = (get_rules(other.id).whole_steps for other in list_phase_gates(gate.phase))
    if not (gate.drill or any(gate.phase in steps for steps in whole_steps)):
        return
    kind = "is a drill" if gate.drill else f"belongs to phase {gate.phase.value}"
    message = f"--attest: {gate.id} {kind}, so its attestation cannot be withdrawn"
    if any(other.adoptable for other in list_phase_gates(gate.phase)):
        option = f"'--adopt={gate.phase.value.lower()}=not done: NAME, REASON'"
        message += f"\n  if the drills of phase {gate.phase.value} were never done:  {option}"
    raise pytest.UsageError(message)


def require_attested(gate_id: str, keys: Iterable[str], log: LogState) -> None:
    """Raise `UsageError` unless the gate's latest verdict is ATTESTED, on at least one host."""
    records = (_find_latest_record(key, log) for key in keys)
    verdicts = sorted({record.verdict for record in records if record})
    if Verdict.ATTESTED not in verdicts:
        state = f"is {' and '.join(verdicts)}" if verdicts else "has no verdict"
        raise pytest.UsageError(
            f"--attest: {gate_id} {state} in this log, so it has no attestation to withdraw"
        )


def _find_latest_record(key: str, log: LogState) -> GateRecord | None:
    """Return the gate's latest verdict, except one that only a lost connection has caused."""
    record = log.historical.records.get(key) or log.historical.invalidated.get(key)
    return record and (log.historical.get_displaced(record) or record)


def withdraw(
    attempt: GateAttempt, withdrawal: Attestation, missing: InconclusiveError, log: LogState
) -> NoReturn:
    """Record the withdrawal, and end the gate with the error for a `missing` attestation.

    Raises:
        InconclusiveError: The attestation is withdrawn.
        NotRunError: The gate has another verdict on this host, which stays.
    """
    record = _find_latest_record(attempt.key, log)
    if record is None or record.verdict is not Verdict.ATTESTED:
        raise NotRunError(Verdict.BLOCKED, f"{attempt.key} has no attestation to withdraw")
    attempt.facts[WITHDRAWN_FACT] = withdrawal.to_log_fields()
    if attempt.key in log.current.records and (request := get_request(record)):
        # What the gate has measured still stands, so a new statement needs no new measurement.
        attempt.facts[REQUEST_FACT] = request.to_log_fields()
    since = f"{withdrawal.name} withdrew the attestation: {withdrawal.text}"
    raise InconclusiveError(format_findings(split_into_findings(missing), since=since))
