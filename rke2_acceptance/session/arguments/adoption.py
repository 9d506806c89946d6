"""What `--adopt` and its file of details say."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.gates import Gate, Phase, of_phase
from rke2_acceptance.inventory import document, values
from rke2_acceptance.session.arguments.wording import plain, require_name, worded
from rke2_acceptance.session.order.attesting import made

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.statements import Statement

NOT_DONE: Final = "not done"
_STOPS: Final = ("C.6", "F6-2", "F6-3", "F6-2R")
_HALF: Final = ("E.1", "F2.enc-i", "G.3")
"""Measured as far as they can be; what came first is stated."""
_PLACEHOLDERS: Final = ("name", "reason", "where", "where it is written down")
_FORM: Final = re.compile(
    r"([^=]+)=\s*(?:not done\s*:([^,]+),(.+)|(?!\s*not done)([^:]+):(.+))", re.IGNORECASE
)


@dataclass(frozen=True, slots=True)
class Adopted:
    """What a named human says of one gate that cannot be repeated."""

    statement: Statement
    details: dict[str, str]


def parsed(texts: Sequence[str], file: str | None) -> tuple[list[Phase], dict[str, Adopted]]:
    """The phases that are named, and by gate what is stated."""
    said: dict[Phase, tuple[str, str, bool]] = {}
    for text in texts:
        if not (found := _FORM.fullmatch(plain(text, "--adopt"))):
            raise pytest.UsageError(
                "--adopt: expected 'b,c,e,d=NAME: where it is written down', or "
                "'f6=not done: NAME, reason'"
            )
        require_name(found[2] or f"{found[4]}:{found[5]}", "--adopt", colon=not found[2])
        name, words = (_filled_in(each) for each in found.groups()[1:] if each)
        for word in found[1].split(","):
            phase = _phase(word.strip(), done=not found[2])
            if phase in said:
                raise pytest.UsageError(f"--adopt: phase {phase.value} is named twice")
            said[phase] = name, words, not found[2]
    once = [g for each in said for g in of_phase(each) if g.adoptable or g.id in _HALF]
    details = _details(Path(file), [g.id for g in once if said[g.phase][2]]) if file else {}
    return list(said), {g.id: _adopted(g, said[g.phase], details.get(g.id, {})) for g in once}


def _filled_in(text: str) -> str:
    words = worded(text, "--adopt")
    if words.strip("<>\"'.").casefold() in _PLACEHOLDERS:
        raise pytest.UsageError(f'--adopt: "{words}" is a placeholder; replace it')
    return words


def _phase(word: str, *, done: bool) -> Phase:
    known = {e.value.lower(): e for e in Phase if done or any(g.adoptable for g in of_phase(e))}
    if word.lower() not in known:
        which = "phase" if done else "phase with drills that can be `not done`"
        raise pytest.UsageError(f'--adopt: "{word}" is no {which}: {", ".join(known)}')
    return known[word.lower()]


def _adopted(gate: Gate, said: tuple[str, str, bool], stated: dict[str, str]) -> Adopted:
    name, words, done = said
    details, text = {"result": NOT_DONE}, f"{NOT_DONE}: {words}"
    if done:
        details = dict.fromkeys(_keys(gate.id), "not stated") | stated
        told = ", ".join(f"{key} {each}" for key, each in details.items())
        text = f"done before this log began ({told}): {words}"
    return Adopted(made(gate.id, text, name), details)


def _keys(gate: str) -> tuple[str, ...]:
    return ("date", "result", "stopped") if gate in _STOPS else ("date", "result")


def _details(path: Path, gates: Sequence[str]) -> dict[str, dict[str, str]]:
    try:
        expected = "details by gate, such as `F6-2: {date: 2026-08-30, result: passed}`"
        data = document.read(path.expanduser(), expected=expected)
        top = document.parse(data, str(path), expected=expected).table(tuple(gates))
        return {
            gate: {key: _detail(key, each) for key, each in row.table(_keys(gate)).entries.items()}
            for gate, row in top.entries.items()
        }
    except document.InventoryError as error:
        raise pytest.UsageError(f"--adopt-details: {error}") from None


def _detail(key: str, value: document.Value) -> str:
    if key == "stopped":
        return values.choice(value, ("killall", "unit"))
    if key == "result":
        # A drill that failed is a STOP, which no adoption lifts.
        return values.choice(value, ("passed", "PASS"))
    if (day := values.day(value)) > datetime.now(UTC).date():
        raise value.spot.error(f"{day} is still to come")
    return str(day)
