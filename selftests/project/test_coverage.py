"""Every gate and each STOP clause is covered by scenarios."""

import importlib
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.procedures.gates import GATES
from selftests.project import coverage
from selftests.project.stop_clauses import CLAUSES

IDS = {gate.id for gate in GATES}


def replayed():
    """Yield the scenario files with which the selftests are parametrized."""
    for module in sorted((coverage.ROOT / "selftests" / "scenarios").glob("test_*.py")):
        for test in vars(importlib.import_module(f"selftests.scenarios.{module.stem}")).values():
            for mark in getattr(test, "pytestmark", ()):
                if mark.name == "parametrize":
                    for parameter in mark.args[1]:
                        values = getattr(parameter, "values", (parameter,))
                        yield from (value for value in values if isinstance(value, Path))


@pytest.mark.thorough
def test_every_gate_has_a_scenario_for_each_verdict():
    missing = [f"{gate}: {', '.join(verdicts)}" for gate, verdicts in coverage.missing().items()]
    assert not missing, f"no scenario in lab/scenarios causes these verdicts: {'; '.join(missing)}"


def test_every_scenario_is_replayed():
    """A scenario provides coverage only if a test replays it."""
    unused = set(coverage.SCENARIOS.rglob("*.yaml")) - set(replayed())
    assert not unused, "no test in selftests/scenarios replays these"


@pytest.mark.thorough
def test_scenarios_expect_something_of_gates_and_checks_only():
    undone = {f"{gate.id}.undo" for gate in GATES if gate.drill}
    # The replay of a roll's scenario fails if its gate does not exist.
    steps = ("before.", "next.", "node.", "after.", "watch.")
    known = IDS | undone | {check.id for check in CHECKS} | {"network"}
    assert {gate for gate in coverage.verdicts() if not gate.startswith(steps)} <= known


def test_the_stop_clauses_name_existing_gates_and_every_gate_states_its_own():
    listed = {gate for _, _, gates in CLAUSES for gate in gates}
    assert listed - IDS == set(), "stop_clauses.py names gates that do not exist"
    assert [gate.id for gate in GATES if not gate.stop] == []


def test_each_stop_clause_is_unique_and_has_a_gate():
    assert [clause for _, clause, gates in CLAUSES if not gates] == []
    clauses = [(section, clause) for section, clause, _ in CLAUSES]
    assert len(clauses) == len(set(clauses))
