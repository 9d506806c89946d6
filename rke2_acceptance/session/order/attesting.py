"""`--attest=GATE=TEXT`: statements of this run, and those of earlier runs that still count."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.describe import STATEMENT
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.gates import lookup
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.statements import Statement
from rke2_acceptance.inventory.verdicts import Undecided, Verdict
from rke2_acceptance.report import advice
from rke2_acceptance.session.arguments.wording import plain, worded
from rke2_acceptance.session.marks import gate_of
from rke2_acceptance.session.order.selection import gate_ids

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster

_SHOWN = 60


def parsed(statements: Iterable[str]) -> dict[str, str]:
    """The texts of `--attest=GATE=TEXT` by gate.

    Raises:
        pytest.UsageError: not that form, a gate that is measured, one gate twice, or words that
            cannot be kept as they are.
    """
    texts: dict[str, str] = {}
    for statement in statements:
        given, equals, text = statement.partition("=")
        if not equals or not text.strip():
            raise pytest.UsageError(
                f'--attest: "{plain(statement, "--attest")[:_SHOWN]}" is not GATE=TEXT: which '
                "gate, and what was seen?"
            )
        gate_id = _gate_of(plain(given, "--attest"))
        if gate_id in texts:
            raise pytest.UsageError(f"--attest={gate_id}: stated twice; which one is meant?")
        texts[gate_id] = worded(text, f"--attest={gate_id}")
    return texts


def _gate_of(given: str) -> str:
    """The one gate that a statement is about, if it takes one."""
    ids = gate_ids([given], "--attest")
    if len(ids) > 1:
        raise pytest.UsageError(f"--attest={given}: one statement for one gate, each by itself")
    (gate_id,) = ids
    gate = lookup(gate_id)
    if gate.authorized and gate.attested:
        raise pytest.UsageError(f"--attest={gate_id}: {gate_id} is stated by --authorize=NAME")
    if not gate.takes_statement:
        raise pytest.UsageError(f"--attest={gate_id}: {gate_id} is measured, not attested")
    return gate_id


def refuse_unselected(statements: Iterable[str], gates: Iterable[pytest.Item]) -> None:
    """A statement about a gate that does not run would be lost.

    Raises:
        pytest.UsageError: names the first such gate and how to select it.
    """
    selected = {gate.id for item in gates if (gate := gate_of(item))}
    for gate_id in parsed(statements):
        if gate_id not in selected:
            raise pytest.UsageError(
                f"--attest={gate_id}: {gate_id} is not selected, so nothing would record it; add "
                f"--gate={gate_id}"
            )


def refuse_measured(statements: Iterable[str], cluster: Cluster) -> None:
    """No statement stands for what the inventory gives access to.

    Raises:
        pytest.UsageError: names the first gate that is measured whole.
    """
    for gate_id in parsed(statements):
        gate = lookup(gate_id)
        if gate.stated is not None and not gate.stated(cluster):
            raise pytest.UsageError(
                f"--attest={gate_id}: {gate_id} is measured, {cluster.source.name} gives access to "
                "all of it; leave the statement out"
            )


def made(texts: Mapping[str, str], name: str) -> dict[str, Statement]:
    """The statements of this run, made now by that operator."""
    at = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
    return {gate: Statement(gate, text, name, at) for gate, text in texts.items()}


def earlier(records: Mapping[str, GateRecord]) -> dict[str, Statement]:
    """The statements that records of earlier runs hold, as far as those records count."""
    found = {}
    for record in records.values():
        fact = record.facts.get(STATEMENT)
        if record.verdict is Verdict.ATTESTED and isinstance(fact, dict):
            text, name, at = (str(fact.get(key, "")) for key in ("text", "name", "at"))
            if text and name and at:
                found[record.gate] = Statement(record.gate, text, name, at)
    return found


def missing(gate: Gate) -> Undecided:
    """Why an attested gate without a statement is undecided, and how to make one."""
    stating = f'--gate={gate.id} --attest="{gate.id}=what was seen, and where" --operator=NAME'
    return Undecided(
        Finding(f"{advice.YOUR_WORD}: {gate.title}", look=f"{COMMAND.gates} {stating}")
    )


def not_used(stated: Iterable[str], verdicts: Mapping[str, Verdict]) -> Iterator[str]:
    """What became of statements of this run that are no gate's verdict.

    Args:
        stated: ids of the gates they are about.
        verdicts: of this run, by key.
    """
    for gate_id in stated:
        verdict = verdicts.get(gate_id)
        if verdict is Verdict.PASS:
            yield f"--attest={gate_id}: {gate_id} was measured, the statement was not needed"
        elif verdict is not Verdict.ATTESTED:
            said = f"{gate_id} is {verdict}" if verdict else f"{gate_id} was not reached"
            yield f"--attest={gate_id}: {said}, so the statement does not count; state it again"
