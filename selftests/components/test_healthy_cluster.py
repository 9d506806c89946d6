"""A healthy cluster passes every read-only gate, and each gate asks exactly what it declares."""

import pytest

from rke2_acceptance.drills.plan import PlanningClient
from rke2_acceptance.gates import GATES, GateScope, Phase, get_gate
from rke2_acceptance.session.batch import list_gate_queries, list_gate_requests
from selftests.components.deciding import bodies, decide, named_by, observations_used
from selftests.components.texts import CPS
from selftests.components.world import healthy

DRILLS = [gate.id for gate in GATES if gate.phase in {Phase.B, Phase.C} and gate.drill]
READ_ONLY = [gate.id for gate in GATES if gate.phase in {Phase.B, Phase.C} and not gate.drill]


def node_for(gate):
    return "rke-cp02" if get_gate(gate).scope is GateScope.CONTROL_PLANE else ""


def test_every_gate_of_b_and_c_has_one_body():
    assert sorted(id_ for id_ in bodies() if id_[0] in "BC") == sorted(READ_ONLY + DRILLS)


@pytest.mark.parametrize("gate", READ_ONLY)
def test_a_healthy_cluster_passes(gate):
    decided = decide(healthy(), gate, node_for(gate))
    assert (decided.verdict, decided.waited) == (
        "PASS",
        10.0 * ("vip.holding" in named_by(gate)),
    ), decided.text


@pytest.mark.parametrize("gate", [gate for gate in READ_ONLY if gate.startswith("B.")])
@pytest.mark.parametrize("count", [1, 2])
def test_phase_b_passes_with_fewer_control_planes_applied(gate, count):
    decide(healthy(CPS[:count]), gate).expect("PASS")


@pytest.mark.parametrize("gate", READ_ONLY)
def test_the_body_asks_exactly_what_the_table_declares(gate, monkeypatch):
    used = observations_used(healthy(), gate, node_for(gate), monkeypatch)
    assert used == named_by(gate)


@pytest.mark.parametrize("gate", READ_ONLY)
def test_what_is_declared_is_sent_and_what_follows_is_in_the_plan(gate):
    world = healthy()
    entry, node = get_gate(gate), node_for(gate)
    declared = set(
        list_gate_requests(entry, world.cluster.node(node) if node else None, world.cluster)
    )
    decide(world, gate, node)
    assert len(world.sent) == len(set(world.sent)) or "vip.holding" in named_by(gate), (
        "it is watched"
    )
    paper = PlanningClient(world.cluster)
    for each, args in list_gate_queries(
        entry, world.cluster.node(node) if node else None, world.cluster
    ):
        getattr(each.owner(world.cluster, paper), each.name)(*args)
    later = {request for each in paper.entries if each.only_if for request in each.requests}
    assert set(world.sent) == declared | later


@pytest.mark.parametrize("gate", READ_ONLY)
def test_a_body_is_a_sentence_with_its_stop(gate):
    body = bodies()[gate]
    assert body.__doc__ is not None
    assert body.__doc__.startswith("Runbook ")
    assert "STOP: " in body.__doc__


@pytest.mark.parametrize("gate", READ_ONLY)
def test_a_bastion_that_does_not_answer_is_unknown(gate):
    world = healthy()
    for host in {host for host, _ in world.replies}:
        world.silence(host, reason="wetopi-ops01: no answer within 10 s; check your network")
    world.mute("wetopi-ops01: no answer within 10 s; check your network")
    decide(world, gate, node_for(gate)).expect("UNKNOWN", "check your network", waited=0.0)
