"""Each precondition of a disruptive repair holds in one case and fails in the nearest other one."""

from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest

from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.metrics import Metrics
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.repairs import Precondition
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd import spare_quorum
from rke2_acceptance.components.etcd.etcd import Member, MemberList
from rke2_acceptance.components.etcd.members import Peer
from rke2_acceptance.components.etcd.spare_quorum import EtcdState, evaluate_etcd_state
from rke2_acceptance.operations.diagnosis import sandboxes
from rke2_acceptance.operations.diagnosis.examination.evidence import (
    NodeState,
    evaluate_preconditions,
)
from rke2_acceptance.operations.diagnosis.examination.pod_preconditions import measure_preconditions
from selftests.operations.health.harness import load_example

CLUSTER = load_example("load-balancer")
SERVERS = [replace(CLUSTER.etcd_nodes[0], name=f"server-{number}") for number in range(5)]
PEER = CLUSTER.etcd_nodes[1]
UNKNOWN = Unknown("no answer")
OPEN = TcpResult.OPEN
REFUSED = TcpResult.REFUSED


def build_cluster(count, **changes):
    return replace(CLUSTER, nodes=(*SERVERS[:count], *CLUSTER.workers), **changes)


def build_metrics(has_leader=1, is_leader=0, active_peers=1):
    return Metrics(
        {
            "etcd_server_has_leader": [("", has_leader)],
            "etcd_server_is_leader": [("", is_leader)],
            "etcd_network_active_peers": [("", active_peers)],
        }
    )


def build_listing(count, learners=()):
    members = (
        Member(number, (), f"server-{number}-0123abcd", learner=number in learners)
        for number in range(count)
    )
    return MemberList(cluster_id=1, members=tuple(members))


@pytest.mark.parametrize(
    ("servers", "listing", "following", "has_quorum"),
    [
        (3, build_listing(3), (0, 1, 2), True),
        (3, build_listing(3), (0, 1), False),
        (3, None, (0, 1, 2), False),
        (3, build_listing(3, learners=[2]), (0, 1, 2), False),
        (3, build_listing(4, learners=[3]), (0, 1, 2), True),
        (3, build_listing(4), (0, 1, 2), False),
        (2, build_listing(2), (0, 1), False),
        (4, build_listing(4), (0, 1, 2), False),
        (4, build_listing(4), (0, 1, 2, 3), True),
        (5, build_listing(5), (1, 2, 3), True),
        (5, build_listing(3), (0, 1, 2, 3, 4), False),
    ],
)
def test_the_other_voters_must_be_a_majority(servers, listing, following, has_quorum):
    metrics = {SERVERS[n]: build_metrics(has_leader=n in following) for n in range(servers)}
    state = evaluate_etcd_state(build_cluster(servers), SERVERS[0], OPEN, listing, metrics)
    assert state.peers_have_quorum is has_quorum
    assert state.can_spare_node is has_quorum
    assert state.working_peers == [SERVERS[number] for number in following if number]


@pytest.mark.parametrize(
    ("servers", "is_partial", "member", "own_metrics", "can_spare"),
    [
        (3, False, REFUSED, None, True),
        (3, False, TcpResult.TIMED_OUT, None, False),
        (3, False, UNKNOWN, None, False),
        (2, False, OPEN, None, False),
        (1, False, OPEN, None, True),
        (1, True, OPEN, None, False),
        (1, True, OPEN, build_metrics(is_leader=1, active_peers=0), True),
        (1, True, OPEN, build_metrics(is_leader=1, active_peers=1), False),
        (1, True, OPEN, build_metrics(is_leader=0, active_peers=0), False),
    ],
)
def test_without_peers_only_a_stopped_or_sole_member_can_be_spared(
    servers, is_partial, member, own_metrics, can_spare
):
    cluster = SimpleNamespace(etcd_nodes=SERVERS[:servers], is_partial=is_partial)
    metrics = {SERVERS[0]: own_metrics} if own_metrics else {}
    state = evaluate_etcd_state(cluster, SERVERS[0], member, None, metrics)
    assert state.can_spare_node is can_spare
    assert not state.peers_have_quorum


@pytest.mark.parametrize(
    ("leaders", "is_partial", "expected"),
    [
        ((0, 0, 0), False, True),
        ((0, 0, 0), True, False),
        ((0, 0, 1), False, False),
        ((0, 0), False, False),
    ],
)
def test_etcd_is_leaderless_only_if_every_member_says_so(leaders, is_partial, expected):
    cluster = SimpleNamespace(etcd_nodes=SERVERS[:3], is_partial=is_partial)
    metrics = dict(zip(SERVERS, map(build_metrics, leaders), strict=False))
    assert evaluate_etcd_state(cluster, SERVERS[0], OPEN, None, metrics).is_leaderless is expected


def build_connections(*voters, learners=()):
    connections = {Peer(number): is_connected for number, is_connected in enumerate(voters)}
    return connections | {Peer(9, is_learner=True): is_connected for is_connected in learners}


def measure_etcd(node, listings=(UNKNOWN, UNKNOWN), connections=UNKNOWN, metrics=None):
    """Run the query of a node's etcd state on three servers that give these answers."""

    def answer(get_result):
        def subquery(server):
            yield []
            if isinstance(result := get_result(server), Unknown):
                raise InconclusiveError(result.reason)
            return result

        return SimpleNamespace(subquery=subquery)

    observer = SimpleNamespace(
        probe=answer(lambda _: OPEN),
        metrics=answer(lambda _: metrics or build_metrics()),
        member_list=answer(lambda server: listings[SERVERS.index(server) - 1]),
        peer_connections=answer(lambda _: connections),
    )
    ctx = SimpleNamespace(cluster=build_cluster(3), query=lambda _: observer)
    client = SimpleNamespace(send=lambda _: {})
    return run_query(client, spare_quorum.query_etcd_state(ctx, node))


def test_an_agent_can_always_be_spared():
    assert measure_etcd(CLUSTER.workers[0]) == EtcdState(None, [], False, True)


@pytest.mark.parametrize(
    ("listings", "has_quorum"),
    [
        ((build_listing(3), build_listing(3)), True),
        ((build_listing(3), UNKNOWN), True),
        ((build_listing(3), build_listing(4, learners=[3])), False),
    ],
)
def test_the_peers_that_answer_must_agree_on_the_members(listings, has_quorum):
    state = measure_etcd(SERVERS[0], listings)
    assert state == EtcdState(OPEN, SERVERS[1:3], has_quorum, has_quorum)


@pytest.mark.parametrize(
    ("answers", "can_spare"),
    [
        ({"connections": build_connections(True, True)}, True),
        ({"connections": build_connections(True, True, learners=[False])}, True),
        ({"connections": build_connections(True, True, True, False)}, True),
        ({"connections": build_connections(True, True, False)}, False),
        ({"connections": build_connections(True, False)}, False),
        ({"connections": build_connections(True, learners=[True])}, False),
        ({"connections": UNKNOWN}, False),
        ({"metrics": build_metrics(has_leader=0)}, False),
        ({"metrics": UNKNOWN}, False),
        ({"listings": (build_listing(4), UNKNOWN)}, False),
    ],
)
def test_while_the_api_is_down_the_connections_of_the_member_decide(answers, can_spare):
    state = measure_etcd(SERVERS[0], **{"connections": build_connections(True, True)} | answers)
    assert state.can_spare_node is can_spare
    assert not state.peers_have_quorum


def test_a_sole_leader_can_be_spared_although_it_has_no_connections():
    metrics = build_metrics(is_leader=1, active_peers=0)
    assert measure_etcd(SERVERS[0], connections={}, metrics=metrics).can_spare_node


def test_neither_the_node_nor_a_server_that_must_not_be_contacted_is_a_peer():
    rejected = replace(SERVERS[2], unreachable_reason="its address was rejected")
    cluster = replace(CLUSTER, nodes=(*SERVERS[:2], rejected))
    assert spare_quorum._list_peers(cluster, SERVERS[0]) == [SERVERS[1]]


def build_registered(ready):
    status = {"conditions": [{"type": "Ready", "status": ready}]}
    return msgspec.convert({"metadata": {"name": "a"}, "status": status}, RegisteredNode)


def measure_node(sub="running", registered=UNKNOWN, ports=UNKNOWN, **etcd):
    state = NodeState(SimpleNamespace(sub=sub), True, registered, None)
    return evaluate_preconditions(state, replace(EtcdState(OPEN, [], False, False), **etcd), ports)


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({}, set()),
        ({"registered": build_registered("True")}, set()),
        ({"registered": build_registered("Unknown")}, {"node-is-down", "node-is-not-ready"}),
        ({"registered": None}, {"node-is-down", "node-is-not-ready"}),
        ({"sub": "start"}, {"node-is-down"}),
        ({"sub": "dead", "registered": build_registered("True")}, {"node-is-down"}),
        ({"member": REFUSED}, {"member-is-down"}),
        ({"member": TcpResult.TIMED_OUT}, set()),
        ({"member": UNKNOWN}, set()),
        ({"can_spare_node": True}, {"etcd-can-spare-node"}),
        ({"is_leaderless": True}, set()),
        ({"is_leaderless": True, "sub": "start"}, {"node-is-down", "etcd-can-spare-node"}),
        ({"peers_have_quorum": True}, {"peers-have-quorum"}),
        ({"ports": {}}, {"ports-are-not-blocked"}),
    ],
)
def test_each_fact_about_a_node_gives_its_own_precondition(facts, expected):
    assert measure_node(**facts) == expected


@pytest.mark.parametrize(
    ("ports", "is_blocked"),
    [
        ({"a/9345": OPEN, "a/2380": OPEN}, False),
        ({"a/9345": OPEN, "a/2380": TcpResult.TIMED_OUT}, True),
        ({"a/9345": OPEN, "a/2380": TcpResult.NO_ROUTE}, True),
        ({"a/9345": OPEN, "a/2380": REFUSED}, False),
        ({"a/9345": OPEN, "b/2380": TcpResult.TIMED_OUT}, False),
        ({f"{PEER.address}/2379": REFUSED}, True),
        ({f"{PEER.address}/2380": REFUSED}, True),
        ({f"{PEER.address}/2380": OPEN}, False),
        ({f"{PEER.address}/9345": REFUSED}, False),
    ],
)
def test_a_port_is_blocked_only_if_its_host_or_member_is_up(ports, is_blocked):
    measured = measure_node(ports=ports, working_peers=[PEER])
    assert (Precondition.PORTS_ARE_NOT_BLOCKED not in measured) is is_blocked


def build_pod(waiting=None, **changes):
    state = SimpleNamespace(waiting=waiting and SimpleNamespace(reason=waiting))
    fields = {
        "owner": "Job",
        "workload": "kube-system/helm-install-rke2-canal",
        "node": "a",
        "working": False,
        "ready": False,
        "finished": False,
        "deletion_due": None,
        "containers": [SimpleNamespace(state=state)],
    }
    return SimpleNamespace(**fields | changes)


def holds(precondition, pod, *others, error="", is_ready=True, cidrs=("10.42.0.0/29",)):
    """Return whether a precondition of the repair for the pod's error is measured to hold."""
    pods = [pod, *others]
    reader = SimpleNamespace(
        ctx=None,
        pods=dict(enumerate(pods)),
        platform_pods=pods,
        pods_by_workload={pod.workload: pods},
        nodes={"a": SimpleNamespace(is_ready=is_ready, pod_cidrs=cidrs)},
    )
    cause = SimpleNamespace(disruptive=SimpleNamespace(requires=[precondition]))
    quote = SimpleNamespace(line=SimpleNamespace(cause=cause, quote=error))
    return measure_preconditions(reader, pod, SimpleNamespace(quotes=[quote])) == {precondition}


@pytest.mark.parametrize("cause", [None, SimpleNamespace(disruptive=None)])
def test_nothing_is_measured_without_a_disruptive_repair(cause):
    quote = SimpleNamespace(line=SimpleNamespace(cause=cause, quote=""))
    for quotes in ([], [quote]):
        assert measure_preconditions(None, build_pod(), SimpleNamespace(quotes=quotes)) == set()


@pytest.mark.parametrize(
    ("pods", "expected"),
    [
        ([build_pod(), build_pod()], True),
        ([build_pod(owner="ReplicaSet")], False),
        ([build_pod(workload="kube-system/backup")], False),
        ([build_pod(), build_pod(working=True)], False),
        ([build_pod(), build_pod(ready=True)], False),
    ],
)
def test_the_installer_is_idle_only_if_no_pod_of_a_charts_job_works(pods, expected):
    assert holds(Precondition.INSTALLER_IS_IDLE, *pods) is expected


@pytest.mark.parametrize(
    ("pod", "is_ready", "expected"),
    [
        (build_pod("ContainerCreating"), True, True),
        (build_pod("PodInitializing"), True, True),
        (build_pod(deletion_due="soon"), True, True),
        (build_pod("ContainerCreating"), False, False),
        (build_pod("ContainerCreating", node="gone"), True, False),
        (build_pod("CrashLoopBackOff"), True, False),
        (build_pod(), True, False),
    ],
)
def test_a_pod_lacks_its_network_only_while_it_waits_on_a_ready_node(pod, is_ready, expected):
    assert holds(Precondition.POD_LACKS_NETWORK, pod, is_ready=is_ready) is expected


class DaemonSet(SimpleNamespace):
    def __str__(self):
        return "kube-system/rke2-canal"


@pytest.mark.parametrize(
    ("agent", "daemon_set", "error", "expected"),
    [
        ({}, {}, "", True),
        ({}, {"updated": 4}, "", True),
        ({}, {"updated": 2}, "", False),
        ({}, {"deleting": True}, "", False),
        ({}, None, "", False),
        ({"ready": False}, {}, "", False),
        ({"node": "b"}, {}, "", False),
        ({"owner": "Node"}, {}, "", False),
        ({"workload": "kube-system/cilium"}, {}, "", False),
        ({}, {}, "Multus: Unauthorized", False),
        ({}, {}, "Multus: error getting ClusterInformation", True),
    ],
)
def test_the_cnis_pod_is_replaceable_only_if_the_same_would_come_back(
    monkeypatch, agent, daemon_set, error, expected
):
    def get_objects(*_):
        if daemon_set is None:
            raise InconclusiveError("forbidden")
        return [DaemonSet(**{"deleting": False, "updated": 3, "desired": 3} | daemon_set)]

    monkeypatch.setattr(sandboxes, "get_objects", get_objects)
    healthy = {"owner": "DaemonSet", "workload": "kube-system/rke2-canal", "ready": True}
    pods = [build_pod(), build_pod(**healthy | agent)]
    assert holds(Precondition.CNI_POD_IS_REPLACEABLE, *pods, error=error) is expected


@pytest.mark.parametrize(
    ("pods", "first", "cidrs", "expected"),
    [
        ([build_pod()] * 4, "10.42.0.1", ["fd00::/64", "10.42.0.0/29"], True),
        ([build_pod()] * 5, "10.42.0.1", ["10.42.0.0/29"], False),
        ([build_pod()] * 4 + [build_pod(finished=True)], "10.42.0.1", ["10.42.0.0/29"], True),
        ([build_pod()] * 4 + [build_pod(node="b")], "10.42.0.1", ["10.42.0.0/29"], True),
        ([build_pod()], "10.43.0.1", ["10.42.0.0/29"], False),
        ([build_pod()], "10.42", ["10.42.0.0/29"], False),
        ([build_pod()], "", ["10.42.0.0/29"], False),
        ([build_pod(node="gone")], "10.42.0.1", ["10.42.0.0/29"], False),
    ],
)
def test_addresses_have_leaked_only_if_the_nodes_own_range_has_room(pods, first, cidrs, expected):
    error = f"No IP addresses available in range set: {first}-10.42.0.6"
    assert holds(Precondition.ADDRESSES_HAVE_LEAKED, *pods, error=error, cidrs=cidrs) is expected
