"""Fuzz tests: a gate gives a verdict for any Node, Pod, Lease or CiliumNode from the API."""

import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.gates import GateScope, phase_d, phase_d2
from rke2_acceptance.queries.requests import KubeGet
from selftests.components.damage import retyped
from selftests.components.deciding import decide, named_by, observations_used
from selftests.components.joined import WORKERS, joined
from selftests.components.world import AT, Reply

GATES = [*phase_d.GATES, *phase_d2.GATES]
each_gate = pytest.mark.parametrize("gate", GATES, ids=lambda gate: gate.id)


def get_worker_for(gate):
    return WORKERS[0] if gate.scope is GateScope.WORKER else ""


@each_gate
@settings(max_examples=25, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_a_gate_gives_a_verdict_for_any_object(gate, data):
    world = joined()
    assert decide(world, gate.id, get_worker_for(gate)).verdict == "PASS"
    paths = sorted({request.path for request in world.sent if isinstance(request, KubeGet)})
    if not paths:
        return
    path = data.draw(st.sampled_from(paths))
    _, document = world.document(path, AT)
    world.bodies = {path: Reply(retyped(data, json.dumps(document)))}
    outcome = decide(world, gate.id, get_worker_for(gate))
    assert outcome.verdict in {"PASS", "FAIL", "UNKNOWN"}
    assert outcome.text.isprintable()


@each_gate
def test_a_gate_uses_exactly_its_declared_queries(gate, monkeypatch):
    used = observations_used(joined(), gate.id, get_worker_for(gate), monkeypatch)
    assert used == named_by(gate.id)
