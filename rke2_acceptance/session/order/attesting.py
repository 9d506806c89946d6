"""`--attest=GATE=TEXT`: statements of this run, and those of earlier runs that still count."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.describe import ATTESTATION_FACT
from rke2_acceptance.applylog.state.valid_records import was_measured
from rke2_acceptance.gates import Gate, get_gate
from rke2_acceptance.inventory.attestations import Attestation
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.report import advice
from rke2_acceptance.session.arguments.parsing import (
    clean_option_text,
    parse_gate_ids,
    parse_required_text,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.applylog.state.log_state import LogState
    from rke2_acceptance.inventory.cluster import Cluster

_DATE = re.compile(r"(?<!\d)\d{4}-\d\d-\d\d(?!\d)")
_MIN_REFERENCE_LENGTH = 6
"""So many characters beside the date say where it is written down."""


def _usage_error(gate_id: str, reason: str) -> pytest.UsageError:
    return pytest.UsageError(f"--attest: {gate_id} {reason}")


def parse_attest_options(statements: Iterable[str]) -> dict[str, str]:
    """The texts by gate: one each, and only of gates that take a statement."""
    texts: dict[str, str] = {}
    for statement in statements:
        given, _, text = statement.partition("=")
        if not text.strip():
            raise _usage_error(
                f'"{clean_option_text(statement, "--attest")[:60]}"', "is not GATE=TEXT"
            )
        gate, *more = map(
            get_gate, parse_gate_ids([clean_option_text(given, "--attest")], "--attest")
        )
        if more:
            raise _usage_error(gate.id, "needs its own --attest: one statement for one gate")
        if gate.needs_authorization and gate.attested:
            raise _usage_error(gate.id, "is stated by --authorize=NAME")
        if not gate.accepts_attestation:
            raise _usage_error(gate.id, "is measured, not attested")
        if gate.id in texts:
            raise _usage_error(gate.id, "is stated twice; keep one")
        texts[gate.id] = parse_required_text(text, f"--attest={gate.id}")
    return texts


def require_statements_usable(
    attested_ids: Iterable[str], selected_ids: set[str], cluster: Cluster | None
) -> None:
    """A statement would be lost if its gate does not run, or the inventory lets it be measured."""
    for gate in map(get_gate, attested_ids):
        if gate.id not in selected_ids:
            raise _usage_error(gate.id, f"is not selected; add --gate={gate.id}")
        if cluster and gate.list_items_to_attest and not gate.list_items_to_attest(cluster):
            why = f"{cluster.source.name} gives access to all of it"
            raise _usage_error(gate.id, f"is measured, {why}; leave --attest out")


def require_drills_attestable(
    texts: Mapping[str, str], authorized_ids: Collection[str], log: LogState
) -> None:
    """A drill is stated only if it is older than the log, and never beside a measurement."""
    began = (parse_timestamp(log.lines[0].at) if log.lines else datetime.now(UTC)).date()
    known = {
        each.gate: each.verdict for each in log.historical.records.values() if was_measured(each)
    }
    for gate, text in texts.items():
        if not get_gate(gate).attestable_retroactively:
            continue
        if gate in authorized_ids:
            raise _usage_error(
                gate, "is authorized as well; drop --attest, or take it out of --scope"
            )
        if gate in known:
            raise _usage_error(
                gate, f"is {known[gate]} in this log; only a new run of it changes that"
            )
        reference = _DATE.sub("", text).strip()
        said = len(reference) >= _MIN_REFERENCE_LENGTH and any(map(str.isalnum, reference))
        if max(_find_dates(text), default=date.max) > began or not said:
            raise _usage_error(
                gate,
                f"needs a date up to {began}, when this log began, and a reference\n"
                f'  state it:   --attest="{gate}=YYYY-MM-DD, where it is written down"\n'
                f"  or run it:  --gate={gate} --authorize=NAME",
            )


def _find_dates(text: str) -> Iterator[date]:
    for each in _DATE.findall(text):
        with suppress(ValueError):
            yield date.fromisoformat(each)


def create_statement(gate_id: str, text: str, name: str) -> Attestation:
    """What that human states now."""
    return Attestation(gate_id, text, name, f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}")


def get_recorded_statement(record: GateRecord | None) -> Attestation | None:
    """The statement that a record of an earlier run holds."""
    fact = record and record.facts.get(ATTESTATION_FACT)
    if record and record.verdict is Verdict.ATTESTED and isinstance(fact, dict):
        parts = [str(fact.get(key, "")) for key in ("text", "name", "at")]
        return Attestation(record.gate, *parts) if all(parts) else None
    return None


def missing_statement_error(gate: Gate) -> InconclusiveError:
    """Why an attested gate without a statement is undecided, and how to make one."""
    stating = f'--gate={gate.id} --attest="{gate.id}=what was seen, and where" --operator=NAME'
    seen = f"{advice.SIGN_OFF_REQUIRED}: {gate.title}"
    return InconclusiveError(Finding(seen, hint=f"{COMMAND.gates} {stating}"))


def describe_unused_statements(
    attested_ids: Iterable[str], verdicts: Mapping[str, Verdict]
) -> Iterator[str]:
    """What became of statements of this run that are no gate's verdict."""
    for gate in attested_ids:
        verdict = verdicts.get(gate, "not reached")
        if verdict is Verdict.PASS:
            yield f"{gate} is measured: your statement was not needed"
        elif verdict is not Verdict.ATTESTED:
            yield f"{gate} is {verdict}: your statement does not count; state it again next time"
