"""Whatever the API answers of nodes, pods, Leases or CiliumNodes, a gate gives a verdict."""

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


def worker_of(gate):
    return WORKERS[0] if gate.scope is GateScope.WORKER else ""


@each_gate
@settings(max_examples=25, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_a_gate_says_something_of_any_object(gate, data):
    world = joined()
    assert decide(world, gate.id, worker_of(gate)).verdict == "PASS"
    paths = sorted({each.path for each in world.sent if isinstance(each, KubeGet)})
    if not paths:
        return
    path = data.draw(st.sampled_from(paths))
    _, document = world.document(path, AT)
    world.bodies = {path: Reply(retyped(data, json.dumps(document)))}
    decided = decide(world, gate.id, worker_of(gate))
    assert decided.verdict in {"PASS", "FAIL", "UNKNOWN"}
    assert decided.text.isprintable()


@each_gate
def test_a_gate_asks_what_its_row_says(gate, monkeypatch):
    used = observations_used(joined(), gate.id, worker_of(gate), monkeypatch)
    assert used == named_by(gate.id)
