"""A blocked port stops an etcd server or an agent that could not rejoin, and otherwise warns."""

import pytest

from rke2_acceptance.operations.roll_checks.disruption import check_ports
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.health.harness import fault, reply
from selftests.operations.rolls.harness import serve_roll

SERVER = "etcd-1"
PEER = "etcd-2"
# The lab answers at once unless a port is blocked, and then lets the whole timeout pass.
LIMITS = {"connect": 0.01}


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), "split-roles") as lab:
        yield lab


@pytest.fixture
def lab(shared_lab):
    shared_lab.reset()
    shared_lab.create_roll(RollKind.RESTART)
    return shared_lab


def measure(lab, node=SERVER, **options):
    """Return the failures and the warnings of the node's turn."""
    context = lab.build_context("next.rejoin", node, LIMITS, **options)
    return context.evaluate(check_ports), context.facts.get("remarks", [])


@pytest.mark.parametrize("port", [2379, 2380])
@pytest.mark.parametrize("blocked", [SERVER, PEER])
def test_a_blocked_port_of_etcd_stops_an_etcd_server(lab, blocked, port):
    lab.apply(fault("port-closed", node=blocked, port=port))
    (failure,), warnings = measure(lab)
    assert f"{blocked} listens on TCP {port}" in failure
    assert not warnings


def test_another_port_only_warns(lab):
    lab.apply(fault("port-closed", node=PEER, port=9345))
    failures, (warning,) = measure(lab)
    assert not failures
    assert "TCP 9345" in warning


def test_a_node_without_etcd_may_go(lab):
    lab.apply(fault("port-closed", node=PEER, port=2380))
    for node in lab.cluster.nodes:
        assert bool(measure(lab, node.name)[0]) is node.runs_etcd, node.name


def close_supervisors(lab, *, but=0):
    """Block the supervisor's port on all servers but some, and return an agent's name."""
    for server in lab.cluster.control_planes[but:]:
        lab.apply(fault("port-closed", node=server.name, port=9345))
    return lab.cluster.workers[0].name


def test_an_agent_that_reaches_no_supervisor_may_not_go(lab):
    agent = close_supervisors(lab)
    (failure,), warnings = measure(lab, agent)
    assert f"{agent} reaches RKE2's supervisor on no server" in failure
    assert not warnings


def test_an_agent_that_reaches_one_supervisor_may_go(lab):
    failures, warnings = measure(lab, close_supervisors(lab, but=1))
    assert warnings
    assert not failures


@pytest.mark.thorough
def test_the_stop_of_an_agent_can_be_accepted(lab):
    agent = close_supervisors(lab)
    result = lab.run_step("next", agent, gates=["next.rejoin"], limits=LIMITS)
    assert f"--accept='next.rejoin={agent}: REASON'" in result.failures["next.rejoin"]
    lab.create_roll(RollKind.RESTART, accepted={f"next.rejoin={agent}": "the reboot opens it"})
    assert not lab.run_step("next", agent, gates=["next.rejoin"], limits=LIMITS).failures


def test_resume_excuses_only_a_server_that_has_begun_and_does_not_vote(lab):
    lab.apply(fault("port-closed", node=PEER, port=2380))
    assert measure(lab, resume=True)[0]
    lab.record(EventType.RESERVED, SERVER)
    assert measure(lab, resume=True)[0]
    lab.apply(fault("etcd-member-down", node=SERVER))
    failures, (warning,) = measure(lab, resume=True)
    assert not failures
    assert "TCP 2380" in warning


def test_a_port_that_cannot_be_tested_stops_nothing(lab):
    lab.apply(fault("port-closed", node=PEER, port=2380))
    lab.apply(reply(PEER, "ss -Hltn", "not a socket"))
    assert not measure(lab)[0]


@pytest.mark.thorough
def test_the_stop_can_be_accepted(lab):
    lab.apply(fault("port-closed", node=PEER, port=2380))
    result = lab.run_step("next", SERVER, gates=["next.rejoin"], limits=LIMITS)
    assert f"--accept='next.rejoin={PEER}: REASON'" in result.failures["next.rejoin"]
    lab.create_roll(RollKind.RESTART, accepted={f"next.rejoin={PEER}": "the reboot opens it"})
    assert not lab.run_step("next", SERVER, gates=["next.rejoin"], limits=LIMITS).failures
