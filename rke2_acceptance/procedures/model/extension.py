"""Validates a user's declarations, and adds them to a procedure as ordinary steps and gates."""

from __future__ import annotations

import re
from dataclasses import replace
from functools import cache
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.procedures.model.declarations import DeclarationError
from rke2_acceptance.procedures.model.gate import DeclaredStep, Gate, GateScope
from rke2_acceptance.procedures.model.run_kinds import RUN_KINDS

if TYPE_CHECKING:
    from rke2_acceptance.procedures.model.declarations import (
        Declarations,
        GateDeclaration,
        PhaseDeclaration,
    )
    from rke2_acceptance.procedures.model.gate import Step
    from rke2_acceptance.procedures.model.procedure import Procedure

MAX_TEXT_LENGTH: Final = 300
_PHASE_NAME: Final = re.compile(r"[A-Za-z]\w{0,31}", re.ASCII)
_GATE_ID: Final = re.compile(r"\w{1,32}[.-]\w[\w.-]{0,39}(?<!\.undo)", re.ASCII)
# In the log and on the command line, these names belong to checks and to the steps of rolls.
_RESERVED_NAME: Final = re.compile(
    r"h\d+|health|checks|gates|upgrade|maintenance|before|next|node|after|"
    + "|".join(kind.name for kind in RUN_KINDS if kind.reserves_name)
)

_Prerequisites = dict[str, dict[str, str]]
"""For each name, the names for which it waits, each with the location that says so."""


def get_id_prefix(gate_id: str) -> str:
    """Return the part of a gate's ID that names its phase, in lower case."""
    return re.split(r"[.-]", gate_id)[0].lower()


def extend_procedure(procedure: Procedure, declarations: Declarations) -> Procedure:
    """Return the procedure with the declarations added, or raise `DeclarationError`."""
    if not declarations:
        return procedure
    return _Extension(procedure, declarations).build()


@cache
def _create_step(name: str, position: float) -> Step:
    """Return a declared step. Steps are compared by identity, so each is created only once."""
    create_enum: Any = DeclaredStep
    step: DeclaredStep = create_enum("DeclaredStep", {"STEP": name}).STEP
    step.declared_position = position
    return step


def _append_in_order(
    name: str, prerequisites: _Prerequisites, order: list[str], path: tuple[str, ...] = ()
) -> None:
    """Append the name to `order` after everything that it waits for, and refuse a cycle."""
    if name in path:
        cycle = [*path[path.index(name) :], name]
        locations = (prerequisites[first][second] for first, second in pairwise(cycle))
        problem = f"the order has a cycle ({' after '.join(cycle)}); remove one `after`"
        raise DeclarationError(next(filter(None, locations)), problem)
    if name not in order:
        for prerequisite in prerequisites[name]:
            _append_in_order(prerequisite, prerequisites, order, (*path, name))
        order.append(name)


class _Extension:
    """Builds the extended procedure. Its dictionaries are keyed by names in lower case."""

    def __init__(self, base: Procedure, declarations: Declarations) -> None:
        self._base = base
        self._claims = dict(declarations.claims)
        self._edits = dict(declarations.edits)
        self._built_in_steps = {step.value.lower(): step for step in base.step_titles}
        self._gate_ids = {gate_id.lower(): gate_id for gate_id in base.gates}
        self._phase_by_prefix = {
            get_id_prefix(gate.id): gate.phase.value.lower() for gate in base.gates.values()
        } | {name: name for name in self._built_in_steps}
        self._phases: dict[str, PhaseDeclaration] = {}
        self._gates: dict[str, GateDeclaration] = {}
        for phase in declarations.phases:
            self._add_phase(phase)
        for gate in declarations.gates:
            self._add_gate(gate)

    def _add_phase(self, phase: PhaseDeclaration) -> None:
        """Accept a phase if its name is valid and new."""
        name = phase.name.lower()
        if name in self._phases:
            problem = f"is already declared at {self._phases[name].location}; keep one"
        elif name in self._phase_by_prefix or _RESERVED_NAME.fullmatch(name):
            problem = "has a name that the suite uses itself; choose another"
        elif not _PHASE_NAME.fullmatch(phase.name):
            problem = "needs a name of up to 32 letters, digits and `_` that starts with a letter"
        else:
            self._phases[name] = phase
            self._phase_by_prefix[name] = name
            return
        raise DeclarationError(phase.location, f"the phase {phase.name} {problem}")

    def _add_gate(self, gate: GateDeclaration) -> None:
        """Accept a gate if its ID is valid and new, and names a phase."""
        name = gate.id.lower()
        prefix = get_id_prefix(name)
        if name in self._gates:
            problem = f"is already declared at {self._gates[name].location}; give it another id"
        elif name in self._gate_ids:
            problem = "is built in and already has a test; give yours a new id"
        elif not _GATE_ID.fullmatch(gate.id):
            problem = "needs an id such as storage.1: its phase, a dot, and a number or short name"
        elif prefix not in self._phase_by_prefix:
            problem = f'names the unknown phase {prefix}; declare it: phase("{prefix}", "TITLE")'
        else:
            self._gates[name] = gate
            self._gate_ids[name] = gate.id
            return
        raise DeclarationError(gate.location, f"the gate {gate.id} {problem}")

    def _get_phase(self, name: str) -> str:
        """Return the phase that a gate's ID or a phase's own name stands for."""
        return self._phase_by_prefix[get_id_prefix(name)]

    def _list_phase_prerequisites(self) -> _Prerequisites:
        """Return which phases must come before each phase, and refuse unknown names."""
        earlier: _Prerequisites = {name: {} for name in (*self._built_in_steps, *self._phases)}
        for first, second in pairwise(self._built_in_steps):
            earlier[second][first] = ""
        for name, phase in self._phases.items():
            for other in phase.after:
                if other.lower() not in earlier:
                    problem = f"`after` names the unknown phase {other}; the phases are "
                    raise DeclarationError(phase.location, problem + ", ".join(earlier))
                earlier[name][other.lower()] = phase.location
        for gate in self._gates.values():
            own_phase = self._get_phase(gate.id)
            for other in gate.after:
                is_phase = other.lower() in earlier
                if not is_phase and other.lower() not in self._gate_ids:
                    problem = f"`after` names {other}, which is no gate and no phase; correct it"
                    raise DeclarationError(gate.location, problem)
                if is_phase or self._get_phase(other) != own_phase:
                    earlier[own_phase][self._get_phase(other)] = gate.location
        return earlier

    def _order_steps(self) -> dict[str, Step]:
        """Return the steps in running order. A declared one follows the last that it waits for."""
        earlier = self._list_phase_prerequisites()
        order: list[str] = []
        for built_in in self._built_in_steps:
            _append_in_order(built_in, earlier, order)
            while ready := [
                name
                for name in self._phases
                if name not in order and earlier[name] and earlier[name].keys() <= set(order)
            ]:
                order.append(ready[0])
        for name in self._phases:
            _append_in_order(name, earlier, order)
        steps = {}
        last_position = -1.0
        for number, name in enumerate(order, start=1):
            if name in self._built_in_steps:
                steps[name] = self._built_in_steps[name]
                last_position = steps[name].position
            else:
                # The fraction grows with each step, and stays below the next built-in position.
                position = last_position + number / (number + 1)
                steps[name] = _create_step(self._phases[name].name, position)
        return steps

    def _order_gates(self, phase: str) -> list[GateDeclaration]:
        """Return a phase's declared gates in file order, but each after those that it names."""
        gates = {name: gate for name, gate in self._gates.items() if self._get_phase(name) == phase}
        earlier = {
            name: {other.lower(): gate.location for other in gate.after if other.lower() in gates}
            for name, gate in gates.items()
        }
        order: list[str] = []
        for name in gates:
            _append_in_order(name, earlier, order)
        return [gates[name] for name in order]

    def build(self) -> Procedure:
        """Return the extended procedure."""
        steps = self._order_steps()
        gates: dict[str, Gate] = {}
        titles: dict[Step, str] = {}
        for name, step in steps.items():
            for gate in self._base.gates.values():
                if gate.phase is step:
                    gates[gate.id] = self._apply_edits(gate)
                    titles[step] = self._base.step_titles[step]
            for declared in self._order_gates(name):
                gates[declared.id] = self._build_gate(declared, step, steps)
                if step not in titles:
                    titles[step] = _clean(self._phases[name].title)
        return replace(
            self._base,
            step_titles=titles,
            gates=gates,
            declared_steps={
                steps[name]: tuple(steps[other.lower()] for other in phase.after)
                for name, phase in self._phases.items()
            },
            removed={
                gate.id: _clean(f"removed from the runbook on {gate.removed_on}")
                for gate in self._gates.values()
                if gate.removed_on
            },
        )

    def _apply_edits(self, gate: Gate) -> Gate:
        """Return a built-in gate with the claim that its test states, and any edit's digest."""
        if digest := self._edits.get(gate.id):
            gate = replace(gate, code_digest=_clean(digest))
        if claim := self._claims.get(gate.id):
            return replace(gate, title=_clean(claim), short_title="", partial_title="")
        return gate

    def _build_gate(self, declared: GateDeclaration, step: Step, steps: dict[str, Step]) -> Gate:
        """Return the record of a declared gate."""
        after = [name.lower() for name in declared.after]
        depends_on = [self._gate_ids[name] for name in after if name not in steps]
        # A step that runs as a whole restores etcd, which voids the verdicts of earlier steps.
        follows_restore = step in self._base.rules.whole_steps
        if follows_restore:
            built_in = (gate for gate in self._base.gates.values() if gate.phase is step)
            depends_on += (gate.id for gate in built_in if gate.blocks_next_phase)
        needs_agents = declared.hosts == (GateScope.WORKER.value,)
        return Gate(
            id=declared.id,
            phase=step,
            title=_clean(declared.claim),
            section="",
            stop="the gate's test fails",
            scope=GateScope.SELECTED if declared.hosts else GateScope.CLUSTER,
            hosts=tuple(map(_clean, declared.hosts)),
            drill=declared.drill,
            needs_authorization=declared.drill,
            attested=declared.attested,
            creates=declared.creates,
            deferrable=declared.deferrable,
            depends_on=tuple(depends_on),
            depends_on_steps=tuple(steps[name] for name in after if name in steps),
            needs_previous_phase=not follows_restore,
            requires=frozenset([Part.AGENTS] if needs_agents else []),
            declared_at=_clean(declared.location),
            code_digest=declared.digest,
            keeps_history=False,
        )


def _clean(text: str) -> str:
    """Return a text from a user's file or from a log as one line that is safe to show."""
    return sanitize(text, MAX_TEXT_LENGTH)
