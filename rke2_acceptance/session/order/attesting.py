"""`--attest=GATE=TEXT`: statements of this run, and those of earlier runs that still count."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.canonical import moment
from rke2_acceptance.applylog.counting.book import measured
from rke2_acceptance.applylog.describe import STATEMENT
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.gates import Gate, lookup
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.statements import Statement
from rke2_acceptance.inventory.verdicts import Undecided, Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.session.arguments.wording import gate_ids, plain, worded

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping

    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.inventory.cluster import Cluster

_DATE = re.compile(r"(?<!\d)\d{4}-\d\d-\d\d(?!\d)")
_REFERENCE = 6
"""So many characters beside the date say where it is written down."""


def _refusal(gate_id: str, why: str) -> pytest.UsageError:
    return pytest.UsageError(f"--attest: {gate_id} {why}")


def parsed(statements: Iterable[str]) -> dict[str, str]:
    """The texts by gate: one each, and only of gates that take a statement."""
    texts: dict[str, str] = {}
    for statement in statements:
        given, _, text = statement.partition("=")
        if not text.strip():
            raise _refusal(f'"{plain(statement, "--attest")[:60]}"', "is not GATE=TEXT")
        gate, *more = map(lookup, gate_ids([plain(given, "--attest")], "--attest"))
        if more:
            raise _refusal(gate.id, "needs its own --attest: one statement for one gate")
        if gate.authorized and gate.attested:
            raise _refusal(gate.id, "is stated by --authorize=NAME")
        if not gate.takes_statement:
            raise _refusal(gate.id, "is measured, not attested")
        if gate.id in texts:
            raise _refusal(gate.id, "is stated twice; keep one")
        texts[gate.id] = worded(text, f"--attest={gate.id}")
    return texts


def refuse_unused(stated: Iterable[str], selected: set[str], cluster: Cluster | None) -> None:
    """A statement would be lost if its gate does not run, or the inventory lets it be measured."""
    for gate in map(lookup, stated):
        if gate.id not in selected:
            raise _refusal(gate.id, f"is not selected; add --gate={gate.id}")
        if cluster and gate.stated and not gate.stated(cluster):
            why = f"{cluster.source.name} gives access to all of it"
            raise _refusal(gate.id, f"is measured, {why}; leave --attest out")


def refuse_drills(texts: Mapping[str, str], authorized: Collection[str], log: Log) -> None:
    """A drill is stated only if it is older than the log, and never beside a measurement."""
    began = (moment(log.lines[0].at) if log.lines else datetime.now(UTC)).date()
    known = {each.gate: each.verdict for each in log.dated.records.values() if measured(each)}
    for gate, text in texts.items():
        if not lookup(gate).recallable:
            continue
        if gate in authorized:
            raise _refusal(gate, "is authorized as well; drop --attest, or take it out of --scope")
        if gate in known:
            raise _refusal(gate, f"is {known[gate]} in this log; only a new run of it changes that")
        reference = _DATE.sub("", text).strip()
        said = len(reference) >= _REFERENCE and any(map(str.isalnum, reference))
        if max(_days(text), default=date.max) > began or not said:
            raise _refusal(
                gate,
                f"needs a date up to {began}, when this log began, and a reference\n"
                f'  state it:   --attest="{gate}=YYYY-MM-DD, where it is written down"\n'
                f"  or run it:  --gate={gate} --authorize=NAME",
            )


def _days(text: str) -> Iterator[date]:
    for each in _DATE.findall(text):
        with suppress(ValueError):
            yield date.fromisoformat(each)


def made(gate: str, text: str, name: str) -> Statement:
    """What that human states now."""
    return Statement(gate, text, name, f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}")


def earlier(record: GateRecord | None) -> Statement | None:
    """The statement that a record of an earlier run holds."""
    fact = record and record.facts.get(STATEMENT)
    if record and record.verdict is Verdict.ATTESTED and isinstance(fact, dict):
        parts = [str(fact.get(key, "")) for key in ("text", "name", "at")]
        return Statement(record.gate, *parts) if all(parts) else None
    return None


def missing(gate: Gate) -> Undecided:
    """Why an attested gate without a statement is undecided, and how to make one."""
    stating = f'--gate={gate.id} --attest="{gate.id}=what was seen, and where" --operator=NAME'
    seen = f"{advice.YOUR_WORD}: {gate.title}"
    return Undecided(Finding(seen, look=f"{COMMAND.gates} {stating}"))


def not_used(stated: Iterable[str], verdicts: Mapping[str, Verdict]) -> Iterator[str]:
    """What became of statements of this run that are no gate's verdict."""
    for gate in stated:
        verdict = verdicts.get(gate, "not reached")
        if verdict is Verdict.PASS:
            yield f"{gate} is measured: your statement was not needed"
        elif verdict is not Verdict.ATTESTED:
            yield f"{gate} is {verdict}: your statement does not count; state it again next time"
