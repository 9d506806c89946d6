"""Users may edit the gates that take `host` or `kube`, so their assertions must decide."""

import inspect

import pytest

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
    exec(source, namespace)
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
