"""E.2: what `cilium status` says, held against the inventory and the API."""

import json

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.deciding import decide
from selftests.components.installed import OPS, STATUS, installed, status
from selftests.components.world import Reply

FINE = {"Errors": None, "Warnings": None, "Disabled": False}
RELAY = {"hubble-relay": {"hubble-relay": FINE}}


def told(**changes):
    world = installed()
    world.status(**changes)
    return decide(world, "E.2")


def agents(desired, ready, available):
    counts = {"Type": "DaemonSet", "Desired": desired, "Ready": ready, "Available": available}
    return {"cilium": counts}


def ailing(component, pod, **found):
    return {component: {pod: {**FINE, **found}}}


@pytest.mark.parametrize(
    ("changes", "verdict", "said"),
    [
        ({"pod_state": agents(3, 3, 3)}, "FAIL", "Desired 3, Ready 3, Available 3 agents, but 6"),
        ({"pod_state": agents(6, 5, 6)}, "FAIL", "Ready 5 agents"),
        ({"pod_state": agents(6, 6, 5)}, "FAIL", "Available 5 agents"),
        ({"pod_state": agents(7, 7, 7)}, "FAIL", "Desired 7"),
        ({"pod_state": agents(0, 0, 0)}, "FAIL", "Desired 0"),
        ({"pod_state": {}}, "FAIL", "knows no DaemonSet cilium"),
        ({"pod_state": None}, "FAIL", "knows no DaemonSet cilium"),
        ({"errors": {**RELAY, **ailing("cilium", "cilium-1", Errors=[{}])}}, "FAIL",
         "`cilium cilium-1` has 1 error"),
        ({"errors": {**RELAY, **ailing("cilium", "cilium-1", Warnings=[{}, {}])}}, "FAIL",
         "has 2 warnings"),
        ({"errors": {**RELAY, **ailing("cilium-operator", "cilium-operator", Errors=["down"])}},
         "FAIL", "`cilium-operator` has 1 error (`down`)"),
        ({"errors": ailing("hubble-relay", "hubble-relay", Errors=[{}])}, "FAIL",
         "`hubble-relay` has 1 error"),
        ({"errors": ailing("hubble-relay", "hubble-relay", Disabled=True)}, "FAIL",
         "hubble-relay is disabled"),
        ({"errors": {**RELAY, **ailing("cilium-envoy", "cilium-envoy", Disabled=True)}},
         "PASS", ""),
        ({"errors": {}}, "UNKNOWN", "says nothing of hubble-relay"),
        ({"errors": None}, "UNKNOWN", "says nothing of hubble-relay"),
        ({"collection_errors": [{}]}, "UNKNOWN", "could not collect 1 part"),
        ({"collection_errors": None}, "PASS", ""),
        ({"errors": ailing("hubble-relay", "hubble-relay", Errors={})}, "UNKNOWN", ""),
        ({"pod_state": {"cilium": {"Desired": "6", "Ready": 6, "Available": 6}}}, "UNKNOWN", ""),
        ({"pod_state": {"cilium": {"Desired": 6}}}, "UNKNOWN", ""),
    ],
)  # fmt: skip
def test_status(changes, verdict, said):
    told(**changes).expect(verdict, said)


@pytest.mark.parametrize(
    ("reply", "verdict"),
    [
        (Reply("    /¯¯\\\n /¯¯\\__/¯¯\\    Cilium:   OK\n"), "UNKNOWN"),
        (Reply(""), "UNKNOWN"),
        (Reply("", "Error: unable to create Kubernetes client: no such file\n", 1), "UNKNOWN"),
        (Reply(json.dumps(status()), "Error: status check failed: [EOF]\n", 1), "UNKNOWN"),
        (Reply(json.dumps(status()), "W1130 noise\n"), "PASS"),
        (Reply(stderr="bash: /home/ubuntu/bin/cilium: No such file or directory\n", rc=127),
         "UNKNOWN"),
        (Reply(silent="ops01: no answer within 300 s"), "UNKNOWN"),
        (Reply("{}"), "UNKNOWN"),
        (Reply("[]"), "UNKNOWN"),
        (Reply(json.dumps(status()), cut=1), "UNKNOWN"),
    ],
)  # fmt: skip
def test_an_answer_that_is_none_is_unknown(world, reply, verdict):
    world.say(OPS, STATUS, reply)
    expect(world, "E.2", verdict)


@pytest.mark.parametrize("part", ["pod_state", "errors", "cilium_status"])
def test_a_name_that_steers_a_terminal_is_shown_and_not_obeyed(part):
    hostile = {"\x1b[2J\x07" + "x" * 9000: "neither object nor null"}
    decided = told(**{part: hostile if part != "cilium_status" else {"x": hostile}})
    assert decided.text.isprintable()
    assert len(decided.text) < 2000


def test_what_the_agents_say_is_told_beside_the_counts():
    failing = {"consecutive-failure-count": 7, "last-failure-msg": "no route"}
    said = {
        "cilium": {"state": "Ok", "msg": "1.20.1"},
        "hubble": {"state": "Failure", "msg": "\x1b[31mdown"},
        "cluster": {"ciliumHealth": {"state": "Warning", "msg": "slow"}},
        "controllers": [{"name": "sync", "status": failing}, {"name": "x", "status": None}],
    }
    decided = told(
        errors={**RELAY, **ailing("cilium", "cilium-1", Errors=[{}, {}])},
        cilium_status={"cilium-1": said, "cilium-2": None},
    )
    assert decided.verdict == "FAIL"
    assert "hubble: \\x1b[31mdown" in decided.text
    assert "health: slow" in decided.text


def test_as_many_agents_as_the_inventorys_nodes_that_are_registered(world):
    for name in ("rke-platform01", "rke-platform02", "rke-platform03"):
        del world.nodes[name]
    world.status(pod_state=agents(3, 3, 3))
    expect(world, "E.2", "PASS")
    world.status(pod_state=agents(6, 6, 6))
    expect(world, "E.2", "FAIL")


def test_a_node_that_the_inventory_has_not_is_named(world):
    world.nodes["stranger"] = {**world.nodes["rke-platform01"], "metadata": {"name": "stranger"}}
    world.status(pod_state=agents(7, 7, 7))
    expect(world, "E.2", "FAIL", "the inventory has not `stranger`")


def test_the_api_must_agree(world):
    world.remove("cilium-5")
    expect(world, "E.2", "FAIL", "no pod on rke-platform03")
    world.say(OPS, STATUS, Reply(silent="ops01: no answer within 300 s"))
    expect(world, "E.2", "FAIL")


def test_what_starts_is_waited_for(world):
    starting, good = (Reply(json.dumps(status(pod_state=agents(6, n, n)))) for n in (4, 6))
    world.say(OPS, STATUS, starting)
    world.later(100, lambda: world.say(OPS, STATUS, good))
    decided = expect(world, "E.2", "PASS")
    assert 100 <= decided.waited < 120


def test_what_never_starts_fails_within_its_limit(world):
    world.status(pod_state=agents(6, 4, 4))
    decided = expect(world, "E.2", "FAIL")
    assert decided.waited == world.cluster.limits.cilium_status
