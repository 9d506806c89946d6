"""What `--adopt` and its file of details say."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.gates import Gate, Phase, list_phase_gates
from rke2_acceptance.inventory import document, values
from rke2_acceptance.session.arguments.parsing import (
    clean_option_text,
    parse_required_text,
    require_person_name,
)
from rke2_acceptance.session.order.attesting import create_statement

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.attestations import Attestation

NOT_DONE: Final = "not done"
_DRILLS_THAT_STOP_RKE2: Final = ("C.6", "F6-2", "F6-3", "F6-2R")
_PARTLY_ATTESTED_GATES: Final = ("E.1", "F2.enc-i", "G.3")
"""Measured as far as they can be; what came first is stated."""
_PLACEHOLDERS: Final = ("name", "reason", "where", "where it is written down")
_ADOPT_PATTERN: Final = re.compile(
    r"([^=]+)=\s*(?:not done\s*:([^,]+),(.+)|(?!\s*not done)([^:]+):(.+))", re.IGNORECASE
)


@dataclass(frozen=True, slots=True)
class AdoptedGate:
    """What a named human says of one gate that cannot be repeated."""

    statement: Attestation
    details: dict[str, str]


def parse_adopt_options(
    arguments: Sequence[str], details_file: str | None
) -> tuple[list[Phase], dict[str, AdoptedGate]]:
    """The phases that are named, and by gate what is stated."""
    said: dict[Phase, tuple[str, str, bool]] = {}
    for text in arguments:
        if not (found := _ADOPT_PATTERN.fullmatch(clean_option_text(text, "--adopt"))):
            raise pytest.UsageError(
                "--adopt: expected 'b,c,e,d=NAME: where it is written down', or "
                "'f6=not done: NAME, reason'"
            )
        require_person_name(found[2] or f"{found[4]}:{found[5]}", "--adopt", has_colon=not found[2])
        name, words = (_reject_placeholder(each) for each in found.groups()[1:] if each)
        for word in found[1].split(","):
            phase = _parse_phase(word.strip(), done=not found[2])
            if phase in said:
                raise pytest.UsageError(f"--adopt: phase {phase.value} is named twice")
            said[phase] = name, words, not found[2]
    once = [
        g
        for each in said
        for g in list_phase_gates(each)
        if g.adoptable or g.id in _PARTLY_ATTESTED_GATES
    ]
    details = (
        _read_details_file(Path(details_file), [g.id for g in once if said[g.phase][2]])
        if details_file
        else {}
    )
    return list(said), {
        g.id: _build_adopted_gate(g, said[g.phase], details.get(g.id, {})) for g in once
    }


def _reject_placeholder(text: str) -> str:
    words = parse_required_text(text, "--adopt")
    if words.strip("<>\"'.").casefold() in _PLACEHOLDERS:
        raise pytest.UsageError(f'--adopt: "{words}" is a placeholder; replace it')
    return words


def _parse_phase(name: str, *, done: bool) -> Phase:
    known = {
        e.value.lower(): e for e in Phase if done or any(g.adoptable for g in list_phase_gates(e))
    }
    if name.lower() not in known:
        which = "phase" if done else "phase with drills that can be `not done`"
        raise pytest.UsageError(f'--adopt: "{name}" is no {which}: {", ".join(known)}')
    return known[name.lower()]


def _build_adopted_gate(
    gate: Gate, declaration: tuple[str, str, bool], given_details: dict[str, str]
) -> AdoptedGate:
    name, words, done = declaration
    details, text = {"result": NOT_DONE}, f"{NOT_DONE}: {words}"
    if done:
        details = dict.fromkeys(_get_detail_keys(gate.id), "not stated") | given_details
        told = ", ".join(f"{key} {each}" for key, each in details.items())
        text = f"done before this log began ({told}): {words}"
    return AdoptedGate(create_statement(gate.id, text, name), details)


def _get_detail_keys(gate_id: str) -> tuple[str, ...]:
    return (
        ("date", "result", "stopped") if gate_id in _DRILLS_THAT_STOP_RKE2 else ("date", "result")
    )


def _read_details_file(path: Path, gate_ids: Sequence[str]) -> dict[str, dict[str, str]]:
    try:
        expected = "details by gate, such as `F6-2: {date: 2026-08-30, result: passed}`"
        data = document.read_document(path.expanduser(), expected=expected)
        top = document.parse_document(data, str(path), expected=expected).as_table(tuple(gate_ids))
        return {
            gate: {
                key: _parse_detail(key, each)
                for key, each in row.as_table(_get_detail_keys(gate)).entries.items()
            }
            for gate, row in top.entries.items()
        }
    except document.InventoryError as error:
        raise pytest.UsageError(f"--adopt-details: {error}") from None


def _parse_detail(key: str, value: document.YamlValue) -> str:
    if key == "stopped":
        return values.read_choice(value, ("killall", "unit"))
    if key == "result":
        # A drill that failed is a STOP, which no adoption lifts.
        return values.read_choice(value, ("passed", "PASS"))
    if (day := values.read_date(value)) > datetime.now(UTC).date():
        raise value.location.error(f"{day} is still to come")
    return str(day)
