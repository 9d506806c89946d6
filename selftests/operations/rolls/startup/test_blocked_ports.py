"""A blocked port stops a roll, except a supervisor's while another one stays open."""

import pytest

from rke2_acceptance.cluster.queries.findings import Level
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


def test_one_supervisor_only_warns(lab):
    lab.apply(fault("port-closed", node=PEER, port=9345))
    failures, (warning,) = measure(lab)
    assert not failures
    assert "TCP 9345" in warning


def test_a_port_of_etcd_stops_every_server_and_no_agent(lab):
    lab.apply(fault("port-closed", node=PEER, port=2380))
    for node in lab.cluster.nodes:
        assert bool(measure(lab, node.name)[0]) is (node in lab.cluster.control_planes), node.name


def test_a_blocked_api_server_stops_servers_and_agents(lab):
    first, second = lab.cluster.api_servers[:2]
    lab.apply(fault("port-closed", node=second.name, port=6443))
    for node in (first, lab.cluster.workers[0]):
        (failure,), _ = measure(lab, node.name)
        assert f"{second.name} listens on TCP 6443" in failure


def close_supervisors(lab, *, but=0):
    """Block the supervisor's port on all servers but some, and return an agent's name."""
    for server in lab.cluster.control_planes[but:]:
        lab.apply(fault("port-closed", node=server.name, port=9345))
    return lab.cluster.workers[0].name


def test_an_agent_that_reaches_no_supervisor_may_not_go(lab):
    agent = close_supervisors(lab)
    failures, warnings = measure(lab, agent)
    assert [failure.where for failure in failures] == [agent] * len(lab.cluster.control_planes)
    assert not warnings


def test_the_server_with_the_only_open_supervisor_may_not_go(lab):
    close_supervisors(lab, but=1)
    first, second = lab.cluster.control_planes[:2]
    assert measure(lab, first.name)[0]
    assert not measure(lab, second.name)[0]


@pytest.mark.thorough
def test_the_server_with_the_only_open_supervisor_may_not_be_replaced(lab):
    close_supervisors(lab, but=1)
    for server, level in zip(lab.cluster.control_planes, (Level.FAIL, Level.WARN), strict=False):
        lab.create_roll(RollKind.REPLACE, nodes=[server.name])
        findings = lab.build_context("before.health", None, LIMITS).check_health("H35")
        assert {finding.level for finding in findings} == {level}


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
