"""Connects gates and custom checks to pytest-dependency.

The plugin records the results of this run by itself, but knows nothing of earlier runs. This module
loads the log's verdicts for the other gates. No other module uses the plugin's manager.

A name that one of the user's tests declares means that test, even if a gate has the same id. The
plugin then knows the gate under another name, so that neither result can stand in for the other.
"""

from typing import Final

import pytest
from pytest_dependency import DependencyItemStatus, DependencyManager

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import find_gate
from rke2_acceptance.session.marks import get_gate, get_gate_key, get_node
from rke2_acceptance.session.order.prerequisites import find_unsatisfied
from rke2_acceptance.session.state import add_early_note
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.session.run_state import RunState

_USER_NAMES: Final = pytest.StashKey[set[str]]()


def record_user_names(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Remember the names that the `dependency` markers of the user's tests declare."""
    markers = (item.get_closest_marker("dependency") for item in items if not get_gate(item))
    names = config.stash.setdefault(_USER_NAMES, set())
    names.update(str(marker.kwargs.get("name")) for marker in markers if marker)


def _is_user_name(item: pytest.Item, name: str) -> bool:
    """Return whether one of the user's collected tests declares this name."""
    return name in item.config.stash.get(_USER_NAMES, ())


def _get_result_name(item: pytest.Item, key: str) -> str:
    """Return the name under which the plugin stores a gate's result."""
    return f"rke2-acceptance gate {key}" if _is_user_name(item, key) else key


def note_ignored_marker(item: pytest.Item, graph: TaskGraph) -> None:
    """Add a note if a user has given a gate a `dependency` marker, which `mark_gate` overrides.

    Obeying it could block a gate that must be able to run, such as those after F6's reset.
    """
    gate = get_gate(item)
    if gate is None or not any(
        marker.kwargs.get("depends") or marker.args[1:]
        for marker in item.iter_markers("dependency")
    ):
        return
    if gate.is_declared:
        advice = "use `after=` in its @gate"
    elif previous := graph.procedure.previous_steps.get(gate.phase):
        advice = f"add a gate of your own to the preceding phase, {previous.value}"
    else:
        advice = "add a gate of your own, and run it first"
    add_early_note(
        item.config,
        f"the `dependency` marker on {gate.id} has no effect; to make it wait, {advice}",
    )


def mark_gate(item: pytest.Item, prerequisite_keys: list[str]) -> None:
    """Give a gate's test its `dependency` marker, which takes precedence over an earlier one."""
    if (gate := get_gate(item)) and gate.is_declared:
        # It may wait for thousands of tasks, about which its admission asks only once.
        prerequisite_keys = []
    marker = pytest.mark.dependency(
        name=_get_result_name(item, get_gate_key(item)),
        depends=[_get_result_name(item, key) for key in prerequisite_keys],
        scope="session",
    )
    item.add_marker(marker, append=False)


def list_named_gates(item: pytest.Item) -> list[str]:
    """Return the gates that the test's `dependency` marker names, such as `C.3` or `C.3[cp01]`."""
    marker = item.get_closest_marker("dependency")
    if marker is None or marker.kwargs.get("scope") != "session":
        return []
    names = map(str, marker.kwargs.get("depends") or ())
    return [
        name
        for name in names
        if find_gate(name.partition("[")[0]) and not _is_user_name(item, name)
    ]


def list_prerequisite_keys(item: pytest.Item, graph: TaskGraph) -> list[str]:
    """Return the keys of the gates for which a gate or a custom check waits."""
    if gate := get_gate(item):
        if gate.id in graph.left_out:
            return []
        node = get_node(item)
        return graph.list_prerequisite_keys(graph.get_gate(gate.id), node.name if node else None)
    return [key for name in list_named_gates(item) for key in _expand_to_nodes(name, graph)]


def _expand_to_nodes(name: str, graph: TaskGraph) -> list[str]:
    """Return a key for each node if the name is the id of a per-node gate, or else the name."""
    if "[" in name:
        return [name]
    return graph.list_keys(graph.get_gate(name)) or [name]


def load_logged_verdicts(item: pytest.Item, run: RunState, keys: list[str]) -> None:
    """Give the plugin a result for each of the test's prerequisites that has none from this run."""
    results = DependencyManager.getManager(item, "session").results
    verdicts = run.get_verdicts(keys)
    for key in keys:
        # A deferred or accepted gate is a skip to pytest, but the runbook continues after it.
        if run.verdicts.get(key) in {None, Verdict.DEFERRED, Verdict.ACCEPTED}:
            passed = not find_unsatisfied([key], verdicts)
            results[_get_result_name(item, key)] = _build_result(passed=passed)
    for name in list_named_gates(item):
        if name not in keys:
            node_keys = _expand_to_nodes(name, run.graph)
            passed = all(results[_get_result_name(item, key)].isSuccess() for key in node_keys)
            results[name] = _build_result(passed=passed)


def _build_result(*, passed: bool) -> DependencyItemStatus:
    """Return the plugin's record of a test that passed or failed."""
    status = DependencyItemStatus()
    status.results = dict.fromkeys(status.Phases, "passed" if passed else "failed")
    return status


def list_unmet(item: pytest.Item, keys: list[str]) -> list[str]:
    """Return those of the prerequisites for which the plugin skips the test.

    The plugin's own hook would ask too late: by then a drill has logged its authorization.
    """
    manager = DependencyManager.getManager(item, "session")
    unmet = []
    for key in keys:
        try:
            manager.checkDepend([_get_result_name(item, key)], item)
        except pytest.skip.Exception:
            unmet.append(key)
    return unmet
