"""Finds the gate or the phase that a word on the command line names.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from typing import Final

from rke2_acceptance.procedures.gates import GATES, STEPS, Gate, list_gates, list_steps
lazy from rke2_acceptance.procedures.model.gate import Step

PHASES: Final = tuple(phase.value.lower() for phase in STEPS)
PHASES_AND_GATES: Final = (*PHASES, *(gate.id for gate in GATES))


def find_gate(word: str) -> Gate | None:
    """Return the gate with this id, in either case, or None if there is none."""
    return next((gate for gate in list_gates() if gate.id.lower() == word.lower()), None)


def find_phase(word: str) -> Step | None:
    """Return the phase that `c`, `C`, `gate_c` or `phase_c` names, or None if there is none."""
    name = word.lower().removeprefix("gate_").removeprefix("phase_")
    return next((phase for phase in list_steps() if phase.value.lower() == name), None)
