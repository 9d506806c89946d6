"""Describes the gates of upgrades and maintenance for `list` and `explain`.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.installation import COMMAND_NAME
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.procedure.procedure import explain_missing_parts
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import RECORD_TITLE, ROLL, STATE_TITLE, load_procedure

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.procedure.repeatable import DeclaredGate

_STEP_NAMES: Final = [step.name for step in ROLL.steps]
_OWN_GATES: Final = {
    "state": (
        STATE_TITLE,
        (
            "The roll can be read, it was opened on this cluster, and its rules let the step run. "
            "Except for `node`, there is also no latch, no STOP file and no lock of a drill."
        ),
    ),
    "record": (
        RECORD_TITLE,
        (
            "It is shown only if it fails: another run changed the roll first, something stopped "
            "the roll meanwhile, or the state could not be written. Run the command again."
        ),
    ),
}


def select_kinds(word: str) -> list[RollKind]:
    """Return the kinds that a subcommand or a kind's name stands for, or none for other words."""
    return [kind for kind in RollKind if word in {kind.value, kind.command}]


def list_steps(
    kinds: list[RollKind], cluster: Cluster | None
) -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """Yield the heading of each step, with the id and the title of each gate of these kinds."""
    for step in load_procedure().steps:
        rows = []
        for declared in step.list_gates():
            if own_kinds := list(filter(declared.is_part_of, kinds)):
                reason = _explain_left_out(declared, cluster)
                only = f" ({', '.join(own_kinds)})" if own_kinds != kinds else ""
                text = f"left out: {reason}" if reason else declared.gate.title + only
                rows.append((declared.gate.id, text))
        yield f"{kinds[0].command} {step.name}: {step.title}", rows


def describe_gate(word: str, cluster: Cluster | None) -> tuple[str, list[tuple[str, str]]] | None:
    """Return the heading and the rows for the gate with this id, or None if no roll has it."""
    step, _, name = word.lower().partition(".")
    if step not in _STEP_NAMES:
        return None
    if name in _OWN_GATES:
        title, text = _OWN_GATES[name]
        return f"{step}.{name}: {title}", [("verifies", text)]
    for declared in load_procedure().list_gates():
        if declared.gate.id == word.lower():
            return f"{declared.gate.id}: {declared.gate.title}", list(_list_rows(declared, cluster))
    return None


def list_gate_ids() -> list[str]:
    """Return the ids of all gates of a roll."""
    return [declared.gate.id for declared in load_procedure().list_gates()]


def _list_rows(declared: DeclaredGate, cluster: Cluster | None) -> Iterator[tuple[str, str]]:
    """Yield the labelled rows that describe a gate. A row with an empty text is not shown."""
    gate, kinds = declared.gate, list(filter(declared.is_part_of, RollKind))
    commands = dict.fromkeys(f"{COMMAND_NAME} {kind.command} {gate.phase.value}" for kind in kinds)
    yield "part of", ", ".join(commands)
    yield "only for", ", ".join(kinds) if declared.kinds else ""
    if reason := _explain_left_out(declared, cluster):
        yield "left out", reason
        return
    yield "left out if", declared.only_if[1] if declared.only_if else ""
    yield "verifies", (inspect.getdoc(declared.test) or "").partition("\n")[2]
    yield "effect", "It only reads."
    yield "requires", "the step's other gates" if declared.last else ", ".join(gate.depends_on)
    yield "needs parts", ", ".join(sorted(gate.requires))
    yield "on failure", gate.stop
    yield "accept", f"--accept='{gate.id}: REASON'" if declared.acceptable else ""


def _explain_left_out(declared: DeclaredGate, cluster: Cluster | None) -> str | None:
    """Return which part the cluster lacks for the gate, or None if it lacks none."""
    present = filter(cluster.has, Part) if cluster else Part
    return explain_missing_parts(declared.gate.requires, present)
