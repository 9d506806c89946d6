"""Tests that the gates of phase E pass on a healthy cluster and handle any response."""

import json
from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.requests import KubeExec, KubeGet
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.procedures.runbook.tables import phase_e
from selftests.components.fuzzing import replace_random_json_value
from selftests.components.gate_runner import list_declared_queries, record_queries_used, run_gate
from selftests.components.installed import (
    CILIUM,
    HELM,
    HUBBLE,
    LIST,
    OPS,
    STATUS,
    build_cilium_world,
    release,
    status,
)
from selftests.components.world import AT, Reply

BEFORE = {"F6-2R": Verdict.PASS}
each_gate = pytest.mark.parametrize("gate", phase_e.GATES, ids=lambda gate: gate.id)
COMMANDS = {"E.2": (STATUS, status()), "E.7": (LIST, [release()])}


@pytest.mark.thorough
@each_gate
def test_gate_passes_on_a_healthy_cluster(gate):
    outcome = run_gate(build_cilium_world(), gate.id, standing=BEFORE).expect("PASS", waited=0.0)
    assert outcome.facts
    json.dumps(outcome.facts)


@each_gate
def test_gate_runs_the_queries_that_it_declares(gate, monkeypatch):
    assert record_queries_used(
        build_cilium_world(), gate.id, "", monkeypatch
    ) == list_declared_queries(gate.id)


@each_gate
@pytest.mark.parametrize(
    "reply",
    [
        Reply(rc=403, stdout='{"kind": "Status", "message": "forbidden"}'),
        Reply(rc=500, stdout="oops"),
        Reply(silent="GET …: no answer within 20 s"),
        Reply("[]"),
        Reply('{"kind": "Status"}'),
        Reply('{"kind": "List", "items": [1]}'),
        Reply(raw=b"\xff"),
    ],
)
def test_a_failed_api_request_is_inconclusive(gate, reply):
    world = build_cilium_world()
    run_gate(world, gate.id, standing=BEFORE)
    for path in {request.path for request in world.sent if isinstance(request, KubeGet)}:
        world = build_cilium_world()
        world.bodies = {path: reply}
        outcome = run_gate(world, gate.id, standing=BEFORE)
        if gate.id == "E.5" and path.endswith("/cilium-config"):
            # It only chooses the port that a repair names.
            outcome.expect("PASS")
        else:
            assert outcome.verdict == "UNKNOWN", (path, outcome.text)


def corrupt_one_response(world, gate, data):
    """Replace one value in one of the responses that the gate depends on."""
    sources = sorted({request.path for request in world.sent if isinstance(request, KubeGet)})
    sources += sorted({request.pod for request in world.sent if isinstance(request, KubeExec)})
    sources += [gate.id] if gate.id in COMMANDS else []
    chosen = data.draw(st.sampled_from(sources))
    if chosen in COMMANDS:
        document = COMMANDS[chosen][1]
    elif chosen in world.views:
        document = world.views[chosen]
    else:
        document = world.document(chosen, AT)[1]
    text = replace_random_json_value(data, json.dumps(document))
    if chosen in COMMANDS:
        world.say(OPS, COMMANDS[chosen][0], Reply(text))
    elif chosen in world.views:
        world.ends = {chosen: Reply(text)}
    else:
        world.bodies = {chosen: Reply(text)}


@pytest.mark.thorough
@each_gate
@settings(max_examples=25, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_gate_gives_a_verdict_for_any_response(gate, data):
    world = build_cilium_world()
    assert run_gate(world, gate.id, standing=BEFORE).verdict == "PASS"
    corrupt_one_response(world, gate, data)
    outcome = run_gate(world, gate.id, standing=BEFORE)
    assert outcome.verdict in {"PASS", "FAIL", "UNKNOWN"}
    assert outcome.is_printable()
    json.dumps(outcome.facts)


def build_world_without(*parts):
    world = build_cilium_world()
    world.cluster = replace(world.cluster, parts=world.cluster.parts - set(parts))
    return world


@pytest.mark.parametrize("gate_id", ["E.2", "E.5", "E.7"])
def test_without_hubble_only_its_portion_of_a_gate_is_left_out(gate_id):
    world = build_world_without(Part.HUBBLE)
    world.config["enable-hubble"] = "false"
    report = status()
    report["errors"]["hubble-relay"]["hubble-relay"] = {"Disabled": True}
    world.say(OPS, STATUS, Reply(json.dumps(report)))
    assert gate_id not in build_graph(world.cluster).left_out
    outcome = run_gate(world, gate_id).expect("PASS")
    assert outcome.facts["left_out"] == {"Hubble": "this cluster has no Hubble"}
    assert "4244" not in str(world.sent)


def test_without_hubble_a_wrong_chart_and_a_blocked_tunnel_still_fail():
    world = build_world_without(Part.HUBBLE)
    world.say(OPS, LIST, Reply(json.dumps([release(chart="cilium-1.19.0")])))
    assert "cilium-1.19.0" in run_gate(world, "E.7").expect("FAIL").text
    world.cut_off("rke-cp02")
    assert "the tunnel does not reach" in run_gate(world, "E.5").expect("FAIL").text


@pytest.mark.parametrize(
    ("command", "missing_parts", "verdict"),
    [
        (HUBBLE, [Part.HUBBLE], "PASS"),
        (CILIUM, [Part.HUBBLE], "FAIL"),
        (CILIUM, [Part.CILIUM_CLI], "PASS"),
        (HELM, [Part.CILIUM], "FAIL"),
        (HELM, [Part.CILIUM, Part.CEPH], "PASS"),
    ],
)
def test_the_bastion_needs_only_the_tools_for_its_parts(command, missing_parts, verdict):
    world = build_world_without(*missing_parts)
    world.say(OPS, command, Reply(stderr="sh: tool: not found\n", rc=127))
    assert run_gate(world, "E.0").verdict == verdict


@pytest.mark.parametrize("gate_id", ["E.1", "E.7"])
def test_kube_proxy_is_required_unless_the_inventory_disables_it(gate_id):
    world = build_cilium_world()
    world.config["kube-proxy-replacement"] = "true"
    world.pods[:] = [pod for pod in world.pods if "kube-proxy" not in pod["metadata"]["name"]]
    run_gate(world, gate_id, standing=BEFORE).expect("FAIL")
    world.cluster = replace(world.cluster, disabled=frozenset({Part.KUBE_PROXY}))
    outcome = run_gate(world, gate_id, standing=BEFORE).expect("PASS")
    assert list(outcome.facts["left_out"]) == ["kube-proxy"]


@pytest.mark.parametrize("answers_pings", [True, False])
def test_only_a_tunnel_that_carries_nothing_is_to_be_opened(answers_pings):
    world = build_cilium_world()
    world.cut_off("rke-cp02")
    world.answers_pings = answers_pings
    text = run_gate(world, "E.5").expect("FAIL").text
    assert ("allow UDP 8472" in text) == (not answers_pings)
    assert ("pings cross the tunnel" in text) == answers_pings
