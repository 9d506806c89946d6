"""Tests that the gates of phase E pass on a healthy cluster and handle any response."""

import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.requests import KubeExec, KubeGet
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.runbook.tables import phase_e
from selftests.components.fuzzing import replace_random_json_value
from selftests.components.gate_runner import list_declared_queries, record_queries_used, run_gate
from selftests.components.installed import LIST, OPS, STATUS, build_cilium_world, release, status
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
    assert outcome.text.isprintable()
    json.dumps(outcome.facts)
