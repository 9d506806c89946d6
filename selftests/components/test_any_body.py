"""Fuzz tests: a gate gives a verdict for any Node, Pod, Lease or CiliumNode from the API."""

import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.procedures.gates import GateScope
from rke2_acceptance.procedures.runbook.tables import phase_d, phase_d2
from selftests.components.fuzzing import replace_random_json_value
from selftests.components.gate_runner import list_declared_queries, record_queries_used, run_gate
from selftests.components.joined import WORKERS, build_joined_world
from selftests.components.world import AT, Reply

GATES = [*phase_d.GATES, *phase_d2.BUILT_IN_GATES]
each_gate = pytest.mark.parametrize("gate", GATES, ids=lambda gate: gate.id)


def get_worker_for(gate):
    return WORKERS[0] if gate.scope is GateScope.WORKER else ""


@pytest.mark.thorough
@each_gate
@settings(max_examples=25, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_a_gate_gives_a_verdict_for_any_object(gate, data):
    world = build_joined_world()
    assert run_gate(world, gate.id, get_worker_for(gate)).verdict == "PASS"
    paths = sorted({request.path for request in world.sent if isinstance(request, KubeGet)})
    if not paths:
        return
    path = data.draw(st.sampled_from(paths))
    _, document = world.document(path, AT)
    world.bodies = {path: Reply(replace_random_json_value(data, json.dumps(document)))}
    outcome = run_gate(world, gate.id, get_worker_for(gate))
    assert outcome.verdict in {"PASS", "FAIL", "UNKNOWN"}
    assert outcome.is_printable()


@each_gate
def test_a_gate_uses_exactly_its_declared_queries(gate, monkeypatch):
    used = record_queries_used(build_joined_world(), gate.id, get_worker_for(gate), monkeypatch)
    assert used == list_declared_queries(gate.id)
