"""Tests that a healthy cluster passes every read-only gate, using only declared queries."""

import pytest

from rke2_acceptance.drills.plan import PlanningClient
from rke2_acceptance.procedures.gates import GATES, GateScope, Phase, get_gate
from rke2_acceptance.session.batch import list_gate_queries, list_gate_requests
from selftests.components.gate_runner import (
    list_declared_queries,
    load_gate_functions,
    record_queries_used,
    run_gate,
)
from selftests.components.texts import CPS
from selftests.components.world import healthy

DRILLS = [gate.id for gate in GATES if gate.phase in {Phase.B, Phase.C} and gate.drill]
READ_ONLY = [gate.id for gate in GATES if gate.phase in {Phase.B, Phase.C} and not gate.drill]


def node_for(gate):
    return "rke-cp02" if get_gate(gate).scope is GateScope.CONTROL_PLANE else ""


def test_every_gate_of_b_and_c_has_one_body():
    assert sorted(id_ for id_ in load_gate_functions() if id_[0] in "BC") == sorted(
        READ_ONLY + DRILLS
    )


@pytest.mark.parametrize("gate", READ_ONLY)
def test_a_healthy_cluster_passes(gate):
    outcome = run_gate(healthy(), gate, node_for(gate))
    assert (outcome.verdict, outcome.waited) == (
        "PASS",
        10.0 * ("vip.status" in list_declared_queries(gate)),
    ), outcome.text


@pytest.mark.parametrize("gate", [gate for gate in READ_ONLY if gate.startswith("B.")])
@pytest.mark.parametrize("count", [1, 2])
def test_phase_b_passes_with_fewer_control_planes_applied(gate, count):
    run_gate(healthy(CPS[:count]), gate).expect("PASS")


@pytest.mark.parametrize("gate", READ_ONLY)
def test_a_gate_uses_exactly_its_declared_queries(gate, monkeypatch):
    used = record_queries_used(healthy(), gate, node_for(gate), monkeypatch)
    assert used == list_declared_queries(gate)


@pytest.mark.parametrize("gate", READ_ONLY)
def test_every_request_is_declared_or_shown_in_the_plan(gate):
    world = healthy()
    entry, node = get_gate(gate), node_for(gate)
    declared = set(
        list_gate_requests(entry, world.cluster.node(node) if node else None, world.cluster)
    )
    run_gate(world, gate, node)
    assert len(world.sent) == len(set(world.sent)) or "vip.status" in list_declared_queries(gate), (
        "only the VIP's status may be polled repeatedly"
    )
    planner = PlanningClient(world.cluster)
    for query, args in list_gate_queries(
        entry, world.cluster.node(node) if node else None, world.cluster
    ):
        getattr(query.owner(world.cluster, planner), query.name)(*args)
    later = {request for step in planner.entries if step.only_if for request in step.requests}
    if gate in {"C.1", "C.2"}:
        # These requests follow only a connection that has failed.
        after_failure = ("sudo -n ss -Hltn", "for a in <server>")
        later = {
            request
            for request in later
            if not getattr(request, "command", "").startswith(after_failure)
        }
    if gate == "C.3":
        # The journal is read after the VIP was watched, so it is not a part of the batch.
        (journal,) = (request for request in world.sent if "journalctl" in request.command)
        assert "its journal" in entry.reads
        later.add(journal)
    if gate == "B.8":
        # What the cluster holds is only listed if it was started with a wrong setting.
        later = {request for request in later if "persistentvolumes" not in request.command}
    assert set(world.sent) == declared | later


@pytest.mark.parametrize("gate", READ_ONLY)
def test_a_gate_docstring_cites_the_runbook_and_its_stop(gate):
    body = load_gate_functions()[gate]
    assert body.__doc__ is not None
    assert body.__doc__.startswith("Runbook ")
    assert "STOP: " in body.__doc__


@pytest.mark.parametrize("gate", READ_ONLY)
def test_an_unreachable_bastion_is_unknown(gate):
    world = healthy()
    for host in {host for host, _ in world.replies}:
        world.silence(host, reason="wetopi-ops01: no answer within 10 s; check your network")
    world.mute("wetopi-ops01: no answer within 10 s; check your network")
    run_gate(world, gate, node_for(gate)).expect("UNKNOWN", "check your network", waited=0.0)
