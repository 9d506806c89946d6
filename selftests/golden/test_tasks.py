"""Tests that the runbook expands to the tasks and prerequisites in the golden file."""

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.procedures.gates import GATES, build_graph
from selftests.golden.files import assert_matches_golden
from selftests.project.tree import ROOT


def test_the_runbook_expands_to_its_tasks_in_running_order():
    tasks = build_graph(load_inventory(ROOT / "inventories" / "wetopi.yaml")).tasks
    lines = [" ".join([f"{task.key}:", *task.waits_for]) for task in tasks]
    assert_matches_golden("tasks.txt", lines)


def test_the_gates_that_cannot_be_accepted():
    assert_matches_golden("never-accepted.txt", [gate.id for gate in GATES if not gate.acceptable])
