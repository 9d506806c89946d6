"""Users may edit the gates that take `host` or `kube`, so their assertions must decide."""

import ast
import inspect
import sys

import pytest

from rke2_acceptance.procedures.gates import GATES
from selftests.components.gate_runner import load_gate_functions, run_gate
from selftests.components.texts import SHOW_KEEPALIVED, unit
from selftests.components.workers.test_workers import build_joined_world
from selftests.components.world import Reply, healthy

STOPPED = {"ActiveState": "inactive", "SubState": "dead"}
RESTARTING = {"ActiveState": "activating", "SubState": "auto-restart"}


def edit_gate(monkeypatch, gate, old, new):
    """Replace text in the source of the gate's test."""
    function = inspect.unwrap(load_gate_functions()[gate])
    source = inspect.getsource(function)
    assert source.count(old) == 1
    source = source[source.index("@retry(") :].replace(old, new)
    namespace = dict(function.__globals__)
    exec(f"from __future__ import annotations\n{source}", namespace)
    monkeypatch.setitem(load_gate_functions(), gate, namespace[function.__name__])


@pytest.mark.parametrize(
    ("state", "before", "after"),
    [
        pytest.param({}, "PASS", "FAIL", id="running"),
        pytest.param(STOPPED, "FAIL", "PASS", id="stopped"),
        pytest.param(STOPPED | {"NRestarts": "2"}, "FAIL", "PASS", id="stopped-after-restarts"),
        pytest.param(RESTARTING, "FAIL", "FAIL", id="crash-looping"),
    ],
)
@pytest.mark.parametrize("gate", ["B.2", "C.3", "D.1"])
def test_inverting_the_assertion_changes_the_verdict(monkeypatch, gate, state, before, after):
    world = build_joined_world() if gate == "D.1" else healthy()
    node = "rke-platform01" if gate == "D.1" else "rke-cp01"
    name = "rke2-agent" if gate == "D.1" else "keepalived"
    reply = Reply(unit(f"{name}.service", **state))
    world.say(node, SHOW_KEEPALIVED.replace("keepalived", name), reply)
    run_gate(world, gate, node).expect(before)

    edit_gate(monkeypatch, gate, ".is_running,", ".is_running is False,")

    outcome = run_gate(world, gate, node).expect(after)
    if after == "PASS":
        assert "is inactive (dead)" in str(outcome.facts["observed"])


def list_imported_names(module):
    """Return the names that a module imports, each with the module that it names as the source."""
    return {
        alias.asname or alias.name.partition(".")[0]: getattr(node, "module", None) or alias.name
        for node in ast.walk(ast.parse(inspect.getsource(module)))
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
    }


def list_internal_names(module):
    """Return the package's internal names that a module imports, even through another file."""
    internal = set()
    for name, named_source in list_imported_names(module).items():
        source = named_source
        if source in {"helpers", "sentences"}:
            package = module.__name__.rsplit(".", 2)[0]
            source = list_imported_names(sys.modules[f"{package}.{source}"]).get(name, "")
        if source.startswith("rke2_acceptance") and source != "rke2_acceptance.api":
            internal.add(name)
    return internal


@pytest.mark.parametrize("gate", [gate.id for gate in GATES if gate.reads])
def test_a_direct_gate_states_its_claim_and_uses_no_internal_name(gate):
    function = load_gate_functions()[gate]
    source = inspect.getsource(function)
    # The annotations of its fixtures are never evaluated.
    body = ast.Module(ast.parse(source).body[0].body, [])
    used = {node.id for node in ast.walk(body) if isinstance(node, ast.Name)}

    internal = used & list_internal_names(sys.modules[function.__module__])
    assert not internal, "use rke2_acceptance.api, or define a helper in tests/helpers.py"
    assert "claim=" in source
