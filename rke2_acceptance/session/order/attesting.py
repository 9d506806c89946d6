"""Handles `--attest=GATE=TEXT`, and the attestations of earlier runs that are still valid."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, date, datetime

import pytest

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.common.findings.attestations import Attestation, AttestationRequest
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.common.messages.random_words import declare_names
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.procedures.gates import Gate, get_gate, is_verdict_reusable
from rke2_acceptance.records.applylog.describe import ATTESTATION_FACT
from rke2_acceptance.records.applylog.state.attestation_requests import get_request, list_requests
from rke2_acceptance.records.applylog.state.history import list_gate_records
from rke2_acceptance.records.applylog.state.valid_records import was_measured
from rke2_acceptance.records.standing import advice
from rke2_acceptance.records.standing.commands import build_rerun_options, make_command_formatter
from rke2_acceptance.session.arguments.parsing import (
    clean_option_text,
    parse_gate_ids,
    parse_required_text,
)
from rke2_acceptance.session.order import withdrawals
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

_DATE = re.compile(r"(?<!\d)\d{4}-\d\d-\d\d(?!\d)")
_MIN_REFERENCE_LENGTH = 6
"""The minimum number of characters, apart from the date, in a reference to a document."""


def _usage_error(gate_id: str, reason: str) -> pytest.UsageError:
    """Return a usage error that says why `--attest` is refused for the gate."""
    return pytest.UsageError(f"--attest: {gate_id} {reason}")


def parse_attest_options(statements: Iterable[str]) -> dict[str, str]:
    """Return the text of `--attest` for each gate id, including those that withdraw one.

    Raises:
        pytest.UsageError: A value is malformed, or its gate is repeated or accepts no attestation.
    """
    texts: dict[str, str] = {}
    for statement in statements:
        gate_id, _, text = statement.partition("=")
        if not text.strip():
            raise _usage_error(
                f'"{clean_option_text(statement, "--attest")[:60]}"', "is not GATE=TEXT"
            )
        gate, *other_gates = map(
            get_gate, parse_gate_ids([clean_option_text(gate_id, "--attest")], "--attest")
        )
        if other_gates:
            raise _usage_error(gate.id, "needs its own --attest: each attestation covers one gate")
        if withdrawals.is_withdrawal(text):
            withdrawals.require_withdrawable(gate)
            withdrawals.parse_reason(gate.id, text)
        if gate.needs_authorization and gate.attested:
            raise _usage_error(gate.id, "is attested by --authorize=NAME")
        if not gate.accepts_attestation:
            raise _usage_error(gate.id, "is measured, not attested")
        if gate.id in texts:
            raise _usage_error(gate.id, "is attested twice; keep one")
        if text.strip() == "TEXT":
            raise _usage_error(gate.id, f"still has the placeholder; {advice.ATTEST_FIRST}")
        texts[gate.id] = parse_required_text(text, f"--attest={gate.id}")
    return texts


def require_statements_usable(
    texts: Mapping[str, str], selected_ids: set[str], cluster: Cluster | None
) -> None:
    """Raise `UsageError` for an attestation that would be ignored.

    That is the case if its gate is not selected, or the inventory allows it to be measured.
    """
    for gate in map(get_gate, texts):
        if gate.id not in selected_ids:
            raise _usage_error(gate.id, f"is not selected; add --gate={gate.id}")
        if withdrawals.is_withdrawal(texts[gate.id]):
            continue
        if cluster and gate.list_items_to_attest and not gate.list_items_to_attest(cluster):
            reason = f"{cluster.source.name} gives access to all of it"
            raise _usage_error(gate.id, f"is measured, because {reason}; remove --attest")


def require_drills_attestable(
    texts: Mapping[str, str], authorized_ids: Collection[str], log: LogState
) -> None:
    """Raise `UsageError` unless each attested drill predates the log and was never measured."""
    log_start = (log.lines[0].time if log.lines else datetime.now(UTC)).date()
    measured = {
        record.gate: record.verdict
        for record in log.historical.records.values()
        if was_measured(record)
    }
    for gate, text in texts.items():
        if not get_gate(gate).attestable_retroactively:
            continue
        if gate in authorized_ids:
            raise _usage_error(
                gate, "is authorized as well; drop --attest, or take it out of --scope"
            )
        if gate in measured:
            raise _usage_error(
                gate, f"is {measured[gate]} in this log; only a new run of it changes that"
            )
        reference = _DATE.sub("", text).strip()
        has_reference = len(reference) >= _MIN_REFERENCE_LENGTH and any(map(str.isalnum, reference))
        if max(_find_dates(text), default=date.max) > log_start or not has_reference:
            impact = get_gate(gate).impact
            raise _usage_error(
                gate,
                f"needs a date up to {log_start}, when this log began, and a reference\n"
                f'  attest it:  --attest="{gate}=YYYY-MM-DD, where it is written down"\n'
                f"  or run it:  --gate={gate} --authorize=NAME"
                + (f"\n  The drill {impact}." if impact else ""),
            )


def uses_earlier_measurement(gate: Gate, selected_ids: Collection[str]) -> bool:
    """Return whether the gate is attested afterwards, and this selection cannot measure it."""
    return gate.attested_afterwards and not all(
        gate_id in selected_ids or is_verdict_reusable(gate_id) for gate_id in gate.depends_on
    )


def require_requests_answered(
    texts: Mapping[str, str], selected_ids: Collection[str], log: LogState
) -> None:
    """Raise `UsageError` unless each attestation that follows a measurement quotes its subject."""
    for gate in map(get_gate, texts):
        if not gate.attested_afterwards:
            continue
        record = log.current.records.get(gate.id)
        requests = [request for request, _ in list_requests(log, gate.id)]
        if not requests or (
            uses_earlier_measurement(gate, selected_ids) and not get_request(record)
        ):
            state = f"is {record.measured_verdict}" if record else "has no valid result"
            options = build_rerun_options(log.build_graph(), [gate])
            command = make_command_formatter(log, for_gates=True)(*options)
            raise _usage_error(
                gate.id,
                f"{state} in this log, and can be attested only after a run that asks for it\n"
                f"  run it:  {command}",
            )
        # The mask of an attestation must not hide the name that it has to quote.
        declare_names(request.subject for request in requests)
        latest = requests[0]
        if not _answers_request(gate.id, texts[gate.id], latest.scope, log):
            reason = f"must quote {latest.subject}"
            raise _usage_error(gate.id, "\n  ".join([reason, *latest.instructions]))


def _answers_request(gate_id: str, text: str, scope: str, log: LogState) -> bool:
    """Return whether the text quotes the subject of one of the gate's requests with this scope.

    The answer may take days, during which further runs make requests with other subjects.
    """
    return any(
        request.scope == scope and request.is_quoted_in(text)
        for request, _ in list_requests(log, gate_id)
    )


def require_answer(
    gate: Gate, request: AttestationRequest | None, given: Attestation | None, log: LogState
) -> Attestation:
    """Return the given attestation if it answers the request, or else an earlier one that does.

    Raises:
        InconclusiveError: There is none, or nothing was measured and so there is no request.
    """
    if request is None:
        raise InconclusiveError(Finding(f"{gate.id} has measured nothing that could be attested"))
    standing_seqs = {record.seq for record in list_gate_records(log.lines, gate.id)}
    recorded = (
        get_recorded_statement(record)
        for _, record in list_requests(log, gate.id)
        if record.seq in standing_seqs
    )
    for statement in (given, *recorded):
        if statement and _answers_request(gate.id, statement.text, request.scope, log):
            return statement
    finding = Finding(request.reason or f"the attestation does not quote {request.subject}")
    hint = Hint("\n".join(request.instructions))
    raise InconclusiveError(finding.copy_with(hint=hint, code=FindingCode.SIGN_OFF_REQUIRED))


def _find_dates(text: str) -> Iterator[date]:
    """Yield each valid `YYYY-MM-DD` date in the text."""
    for match in _DATE.findall(text):
        with suppress(ValueError):
            yield date.fromisoformat(match)


def create_statement(gate_id: str, text: str, name: str) -> Attestation:
    """Return an attestation by the named person with the current time."""
    return Attestation(gate_id, text, name, f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}")


def get_recorded_statement(record: GateRecord | None) -> Attestation | None:
    """Return the attestation in an ATTESTED record, or None."""
    fact = record and record.facts.get(ATTESTATION_FACT)
    if record and record.verdict is Verdict.ATTESTED and isinstance(fact, dict):
        parts = [str(fact.get(key, "")) for key in ("text", "name", "at")]
        return Attestation(record.gate, *parts) if all(parts) else None
    return None


def missing_statement_error(gate: Gate) -> InconclusiveError:
    """Return the error for a gate that lacks its attestation, with the command that gives one."""
    options = f'--gate={gate.id} --attest="{gate.id}=what you observed, and where" --operator=NAME'
    observed = f"{advice.SIGN_OFF_REQUIRED}: {gate.title}"
    return InconclusiveError(
        Finding(
            observed, hint=Hint(f"{COMMAND.gates} {options}"), code=FindingCode.SIGN_OFF_REQUIRED
        )
    )


def describe_unused_statements(
    attested_ids: Iterable[str], verdicts: Mapping[str, Verdict]
) -> Iterator[str]:
    """Yield a note for each attestation in this run that did not become a verdict."""
    for gate in attested_ids:
        reached = [verdict for key, verdict in verdicts.items() if key.partition("[")[0] == gate]
        verdict = min(reached, key=lambda other: other is Verdict.ATTESTED, default="not reached")
        if verdict is Verdict.PASS:
            yield f"{gate} was measured: your attestation was not needed"
        elif verdict is not Verdict.ATTESTED:
            yield f"{gate} is {verdict}: your attestation does not count; repeat it in the next run"
