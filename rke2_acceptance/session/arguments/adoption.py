"""Parses `--adopt` and the file that `--adopt-details` names."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import pytest

from rke2_acceptance.cluster.inventory import document, values
from rke2_acceptance.procedures.gates import Gate, get_gate, list_phase_gates, list_steps
from rke2_acceptance.records.applylog.describe import NOT_STATED, omit_unstated_details
from rke2_acceptance.session.arguments.parsing import (
    clean_option_text,
    parse_required_text,
    reject_placeholder,
    require_person_name,
)
from rke2_acceptance.session.arguments.statements import mask_statement
from rke2_acceptance.session.order.attesting import create_statement
lazy from rke2_acceptance.common.findings.attestations import Attestation
lazy from rke2_acceptance.procedures.model.gate import Step

NOT_DONE: Final = "not done"
_PLACEHOLDERS: Final = ("name", "reason", "where", "where it is written down")
_ADOPT_PATTERN: Final = re.compile(
    r"([^=]+)=\s*(?:not done\s*:([^,]+),(.+)|(?!\s*not done)([^:]+):(.+))", re.IGNORECASE
)


@dataclass(frozen=True, slots=True)
class AdoptedGate:
    """A named person's attestation for a gate that cannot be repeated."""

    statement: Attestation
    details: dict[str, str]

    @property
    def was_done(self) -> bool:
        """Return False if the person has stated that the step was not done."""
        return self.details["result"] != NOT_DONE


def parse_adopt_options(
    arguments: Sequence[str], details_file: str | None
) -> tuple[list[Step], dict[str, AdoptedGate]]:
    """Return the adopted phases and the attestation for each gate id, or raise `UsageError`."""
    declarations: dict[Step, tuple[str, str, bool]] = {}
    for text in arguments:
        if not (match := _ADOPT_PATTERN.fullmatch(clean_option_text(text, "--adopt"))):
            raise pytest.UsageError(
                "--adopt: expected 'b,c,e,d=NAME: where it is written down', or "
                "'f6=not done: NAME, reason'"
            )
        require_person_name(match[2] or f"{match[4]}:{match[5]}", "--adopt", has_colon=not match[2])
        name, reference = (_parse_statement_part(group) for group in match.groups()[1:] if group)
        for phase_name in match[1].split(","):
            phase = _parse_phase(phase_name.strip(), done=not match[2])
            if phase in declarations:
                raise pytest.UsageError(f"--adopt: phase {phase.value} is named twice")
            declarations[phase] = name, reference, not match[2]
    attested_gates = [
        gate
        for adopted_phase in declarations
        for gate in list_phase_gates(adopted_phase)
        if gate.adoptable or gate.partly_attested
    ]
    details = (
        _read_details_file(
            Path(details_file), [gate.id for gate in attested_gates if declarations[gate.phase][2]]
        )
        if details_file
        else {}
    )
    return list(declarations), {
        gate.id: _build_adopted_gate(gate, declarations[gate.phase], details.get(gate.id, {}))
        for gate in attested_gates
    }


def _parse_statement_part(text: str) -> str:
    """Return the cleaned text, or raise `UsageError` if it is a placeholder from the help."""
    cleaned = parse_required_text(text, "--adopt")
    reject_placeholder(cleaned, "--adopt", _PLACEHOLDERS)
    return mask_statement(cleaned)


def _parse_phase(name: str, *, done: bool) -> Step:
    """Return the named phase. Unless it is `done`, it must have adoptable gates."""
    phases = {
        phase.value.lower(): phase
        for phase in list_steps()
        if done or any(gate.adoptable for gate in list_phase_gates(phase))
    }
    if name.lower() not in phases:
        expected = "phase" if done else "phase whose drills can be `not done`"
        raise pytest.UsageError(
            f'--adopt: "{name}" is not a {expected}; expected one of: {", ".join(phases)}'
        )
    return phases[name.lower()]


def _build_adopted_gate(
    gate: Gate, declaration: tuple[str, str, bool], given_details: dict[str, str]
) -> AdoptedGate:
    """Return a gate's attestation from its phase's name, text and whether it was done."""
    name, reference, done = declaration
    details, text = {"result": NOT_DONE}, f"{NOT_DONE}: {reference}"
    if done:
        details = dict.fromkeys(_get_detail_keys(gate.id), NOT_STATED) | given_details
        summary = ", ".join(f"{key} {value}" for key, value in details.items())
        text = omit_unstated_details(f"done before this log began ({summary}): {reference}")
    return AdoptedGate(create_statement(gate.id, text, name), details)


def _get_detail_keys(gate_id: str) -> tuple[str, ...]:
    """Return the keys that the details file accepts for a gate."""
    return ("date", "result", "stopped") if get_gate(gate_id).stops_server else ("date", "result")


def _read_details_file(path: Path, gate_ids: Sequence[str]) -> dict[str, dict[str, str]]:
    """Return the details for each gate id from a YAML file, or raise `UsageError`."""
    try:
        expected = "details by gate, such as `F6-2: {date: 2026-08-30, result: passed}`"
        data = document.read_document(path.expanduser(), expected=expected)
        table = document.parse_document(data, str(path), expected=expected).as_table(
            tuple(gate_ids)
        )
        return {
            gate: {
                key: _parse_detail(key, value)
                for key, value in row.as_table(_get_detail_keys(gate)).entries.items()
            }
            for gate, row in table.entries.items()
        }
    except document.InventoryError as error:
        raise pytest.UsageError(f"--adopt-details: {error}") from None


def _parse_detail(key: str, value: document.YamlValue) -> str:
    """Validate one field of an operator's record of earlier work, and return it as text."""
    if key == "stopped":
        return values.read_choice(value, ("killall", "unit"))
    if key == "result":
        # A drill that failed is a STOP, which no adoption lifts.
        return values.read_choice(value, ("passed", "PASS"))
    if (day := values.read_date(value)) > datetime.now(UTC).date():
        raise value.location.error(f"{day} is in the future")
    return str(day)
