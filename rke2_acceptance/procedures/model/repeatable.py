"""A procedure that runs many times on one cluster, and whose steps may roll node by node."""

import inspect
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, groupby
from pathlib import Path
from typing import Any, Protocol

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.procedures.model.gate import Gate
from rke2_acceptance.procedures.model.procedure import Task, explain_missing_parts
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.procedures.model.gate import Step

type Condition = tuple[Callable[[Any, Cluster], bool], str]
"""Returns whether an instance on a cluster needs a gate, and the reason to give if it does not."""


class Instance(Protocol):
    """One use of a repeatable procedure on a cluster."""

    @property
    def kind(self) -> str:
        """Return the kind of the procedure, which selects among its gates."""


@dataclass(frozen=True, slots=True)
class DeclaredGate:
    """A gate together with its test. `RepeatableStep.gate` describes the fields."""

    gate: Gate
    test: Callable[..., None]
    kinds: frozenset[str]
    applies: Callable[[Node], bool] | None
    only_if: Condition | None
    acceptable: bool
    first: bool
    last: bool

    @property
    def location(self) -> tuple[str, int]:
        """Return the name of the test's file, without its suffix, and the test's line."""
        code = self.test.__code__
        return Path(code.co_filename).stem, code.co_firstlineno

    def is_part_of(self, kind: str) -> bool:
        """Return whether this kind of the procedure has the gate."""
        return not self.kinds or kind in self.kinds

    def explain_left_out(
        self, instance: Instance, cluster: Cluster, node: Node | None
    ) -> str | None:
        """Return why the gate does not apply here, or None if it does."""
        possible_parts = Part if cluster.is_undiscovered else filter(cluster.has, Part)
        if reason := explain_missing_parts(self.gate.requires, possible_parts):
            return reason
        if self.only_if and not self.only_if[0](instance, cluster):
            return self.only_if[1]
        if node and self.applies and not self.applies(node):
            return f"not applicable to {node.name}"
        return None


@dataclass(eq=False)
class RepeatableStep:
    """A step whose gates are declared by their tests. It runs only as a whole.

    Attributes:
        phase: The step's name and its place among the steps of its procedure.
        title: A few words that describe the step.
        rolling: Whether the step runs once for each node.
    """

    phase: Step
    title: str
    rolling: bool = False
    examines_nodes: bool = False  # Each of its gates gets this attribute of `Gate`.
    _gates: dict[str, DeclaredGate] = field(default_factory=dict, repr=False)

    @property
    def name(self) -> str:
        """Return the name of the step, with which the ids of its gates begin."""
        return self.phase.value

    def gate[TestT: Callable[..., None]](
        self,
        name: str,
        *,
        stop: str,
        kinds: Iterable[str] = (),
        requires: Iterable[Part] = (),
        applies: Callable[[Node], bool] | None = None,
        only_if: Condition | None = None,
        depends_on: Iterable[str] = (),
        acceptable: bool = False,
        first: bool = False,
        last: bool = False,
    ) -> Callable[[TestT], TestT]:
        """Return a decorator that declares a test as a gate of this step.

        The first line of the test's docstring is the gate's title. The test takes only the
        step's context, and must only read, because it is also run speculatively and for `--plan`.

        Args:
            name: The part of the gate's id after the step's name.
            stop: What a failure means, and what to do.
            kinds: The kinds of the procedure that have this gate. By default, all of them do.
            requires: The parts without which the gate is left out.
            applies: Returns whether the gate applies to a node of a rolling step.
            only_if: Leaves the gate out of the instances that do not need it.
            depends_on: The ids of the step's gates that must pass first. One that is left out is
                replaced by its own dependencies.
            acceptable: Whether an operator may accept its failure.
            first: Whether the gate runs before the step's other gates.
            last: Whether the gate runs after all other gates, and only if they have passed.
        """

        def declare(test: TestT) -> TestT:
            title = (inspect.getdoc(test) or name).partition("\n")[0].removesuffix(".")
            gate = Gate(
                f"{self.name}.{name}",
                self.phase,
                title,
                section="",
                stop=stop,
                depends_on=tuple(depends_on),
                verdict_reusable=False,
                requires=frozenset(requires),
                examines_nodes=self.examines_nodes,
            )
            declared = DeclaredGate(
                gate,
                test,
                frozenset(kinds),
                applies,
                only_if,
                acceptable,
                first,
                last,
            )
            # A file that is imported a second time declares the same gates again.
            if self._gates.get(gate.id, declared).location != declared.location:
                raise ValueError(f"the gate {gate.id} is declared twice")
            self._gates[gate.id] = declared
            return test

        return declare

    @property
    def tests(self) -> dict[str, Callable[..., None]]:
        """The test of each gate by its ID, even if a gate on which it depends is missing."""
        return {gate_id: declared.test for gate_id, declared in self._gates.items()}

    def list_gates(self, kind: str | None = None) -> list[DeclaredGate]:
        """Return the gates of one kind of the procedure, or of all kinds, in running order.

        The gates in the step's own file come first, then those in the other files by file name,
        each in the order in which they are written. A gate's dependencies move in front of it.
        """
        ordered: dict[str, DeclaredGate] = {}

        def add(declared: DeclaredGate) -> None:
            for gate_id in declared.gate.depends_on:
                add(self._gates[gate_id])
            ordered.setdefault(declared.gate.id, declared)

        def rank(declared: DeclaredGate) -> tuple[object, ...]:
            is_in_own_file = declared.location[0] == f"test_{self.name}"
            return declared.last, not declared.first, not is_in_own_file, declared.location

        for declared in sorted(self._gates.values(), key=rank):
            add(declared)
        return [entry for entry in ordered.values() if kind is None or entry.is_part_of(kind)]

    def expand(self, instance: Instance, cluster: Cluster, node: Node | None = None) -> StepTasks:
        """Return the step's tasks in running order, which for a rolling step are one node's."""
        expanded = StepTasks()
        keys: dict[str, tuple[str, ...]] = {}  # What it means to wait for each gate.
        for declared in self.list_gates():
            gate = declared.gate
            awaited = (keys[other] for other in (keys if declared.last else gate.depends_on))
            keys[gate.id] = waits_for = tuple(dict.fromkeys(chain.from_iterable(awaited)))
            if not declared.is_part_of(instance.kind):
                continue
            if reason := declared.explain_left_out(instance, cluster, node):
                expanded.left_out[gate.id] = reason
                continue
            task = Task(gate, node.name if node else None, waits_for)
            expanded.tasks.append((task, declared))
            keys[gate.id] = (task.key,)
        return expanded


@dataclass
class StepTasks:
    """One run of a step: its tasks with their gates, and why each other gate is left out."""

    tasks: list[tuple[Task, DeclaredGate]] = field(default_factory=list)
    left_out: dict[str, str] = field(default_factory=dict)

    def select(self, gate_ids: Container[str]) -> list[tuple[Task, DeclaredGate]]:
        """Return the tasks of these gates, which then wait only for each other."""
        keys = {task.key for task, _ in self.tasks if task.gate.id in gate_ids}
        return [
            (replace(task, waits_for=tuple(key for key in task.waits_for if key in keys)), declared)
            for task, declared in self.tasks
            if task.key in keys
        ]


@dataclass(frozen=True, eq=False)
class RepeatableProcedure:
    """Steps in running order. No verdict of one instance of the procedure counts for another."""

    steps: Sequence[RepeatableStep]

    def list_gates(self, kind: str | None = None) -> list[DeclaredGate]:
        """Return the gates of all steps, for one kind of the procedure or for all kinds."""
        return [declared for step in self.steps for declared in step.list_gates(kind)]

    def list_runs(self, nodes: Sequence[Node]) -> list[tuple[RepeatableStep, Node | None]]:
        """Return each step with its node, in running order.

        Consecutive rolling steps all finish for one node before they start for the next.
        """
        runs: list[tuple[RepeatableStep, Node | None]] = []
        for is_rolling, group in groupby(self.steps, key=lambda step: step.rolling):
            steps = list(group)
            runs += [(step, node) for node in (nodes if is_rolling else [None]) for step in steps]
        return runs

    def to_json(self, kind: str) -> list[dict[str, object]]:
        """Return the steps and their gates, so that a log can be read without their code."""
        return [
            {
                "step": step.name,
                "rolling": step.rolling,
                "gates": [
                    {"id": declared.gate.id, "title": declared.gate.title}
                    for declared in step.list_gates(kind)
                ],
            }
            for step in self.steps
        ]
