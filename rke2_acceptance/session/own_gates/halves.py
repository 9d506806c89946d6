"""Finds the second half of a procedure: the drill that may undo what an earlier one has left."""

lazy import pytest

from rke2_acceptance.records.standing.commands import make_command_formatter
from rke2_acceptance.session.marks import get_gate_or_check
lazy from rke2_acceptance.procedures.gates import Gate
lazy from rke2_acceptance.session.run import Run


def list_later_drill_ids(item: pytest.Item, run: Run) -> set[str]:
    """Return the ids of the user's authorized drills that follow this test in the run."""
    items = item.session.items
    gates = filter(None, map(get_gate_or_check, items[items.index(item) + 1 :]))
    return {gate.id for gate in gates if _is_own_drill(gate) and run.drills.is_in_scope(gate)}


def format_advice(item: pytest.Item, run: Run) -> str:
    """Return how a drill that leaves a node stopped or out of service can pass."""
    gate = get_gate_or_check(item)
    assert gate is not None
    if gate_ids := _list_gates_to_second_half(gate, run):
        format_command = make_command_formatter(run.ledger.read())
        command = format_command(f"--gate={','.join(gate_ids)}", "--authorize=NAME")
        return f"if {gate_ids[-1]} undoes the change, run both drills together: {command}"
    return "make this drill, or a later drill of the same run, undo the change, and run it again"


def _list_gates_to_second_half(first: Gate, run: Run) -> list[str]:
    """Return the ids of the drill, of the next one, and of the gates that must run in between."""
    graph = run.graph
    ids = [gate.id for gate in graph.gates]
    if first.id not in ids:
        return []
    later = graph.gates[ids.index(first.id) + 1 :]
    drills = list(filter(_is_own_drill, later))
    # A drill that waits for this one is a better guess than one that merely follows it.
    candidates = [
        *(gate for gate in drills if gate.phase is first.phase and _waits_for(gate, first, run)),
        *(gate for gate in drills if gate.phase is first.phase or _waits_for(gate, first, run)),
    ]
    if not candidates:
        return []
    second = candidates[0]
    between = (gate.id for gate in later if _waits_for(second, gate, run))
    return [first.id, *between, second.id]


def _waits_for(gate: Gate, other: Gate, run: Run) -> bool:
    """Return whether the other gate is a direct or indirect prerequisite of this one."""
    return other.id in run.graph.get_transitive_prerequisites(gate.id)


def _is_own_drill(gate: Gate) -> bool:
    """Return whether the gate is a user's drill."""
    return gate.drill and gate.is_user_code
