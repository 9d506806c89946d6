"""Only a majority of the inventory's servers, in a cluster that knows a node, has its data."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.metrics import Metrics
from rke2_acceptance.common.findings.repairs import Precondition
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd import clusters
from rke2_acceptance.components.etcd.etcd import Member, MemberList
from selftests.components.nodes.fake_queries import fake_query, run
from selftests.operations.health.harness import load_example

EXAMPLE = load_example("load-balancer")
SERVERS = {name: replace(EXAMPLE.etcd_nodes[0], name=name) for name in "abc"}
MAJORITY = Precondition.ETCD_HAS_MAJORITY
NODE = Precondition.CLUSTER_HAS_NODE
OTHERS = Precondition.OTHER_SERVERS_VOTE


def build_list(names, cluster_id=1, learners=""):
    members = (
        Member(ord(name), (), f"{name}-0123abcd", learner=name in learners) for name in names
    )
    return MemberList(cluster_id, tuple(members))


def build_metrics(member_id, has_leader=1):
    identity = [(f'server_id="{member_id:x}"', 1)]
    return Metrics({"etcd_server_id": identity, "etcd_server_has_leader": [("", has_leader)]})


def answer_by_server(results):
    def answer(server):
        if server.name not in results:
            raise InconclusiveError("no response")
        return results[server.name]

    return fake_query(answer)


@pytest.fixture
def measure(monkeypatch):
    """Return a function that gives the number of clusters, and what holds for a repair of `c`."""

    def measure(lists, metrics=None, nodes="abc", **changes):
        monkeypatch.setattr(clusters.Etcd, "member_list", answer_by_server(lists))
        monkeypatch.setattr(clusters.EtcdMetrics, "metrics", answer_by_server(metrics or {}))
        monkeypatch.setattr(clusters.EtcdClusters, "node_names", fake_query(list(nodes)))
        cluster = replace(EXAMPLE, nodes=tuple(SERVERS.values()), **changes)
        observer = clusters.EtcdClusters(cluster, None)
        holding = run(observer.preconditions.subquery([SERVERS["c"]]))
        return len(run(observer.running.subquery())), holding

    return measure


PAIR = dict.fromkeys("ab", build_list("ab"))


@pytest.mark.parametrize(
    ("facts", "count", "holding"),
    [
        ({"lists": PAIR}, 1, {MAJORITY, NODE, OTHERS}),
        ({"lists": PAIR, "nodes": "ab"}, 1, {MAJORITY, OTHERS}),
        ({"lists": PAIR, "is_partial": True}, 1, set()),
        ({"lists": PAIR | {"c": build_list("c", 2)}}, 2, {OTHERS}),
        ({"lists": PAIR, "metrics": {"c": build_metrics(7)}}, 2, {OTHERS}),
        ({"lists": PAIR, "metrics": {"c": build_metrics(7, 0)}}, 1, {MAJORITY, NODE, OTHERS}),
        ({"lists": {"a": build_list("a")}}, 1, set()),
        ({"lists": {"a": build_list("a"), "b": build_list("b", 2)}}, 2, set()),
        ({"lists": {"a": build_list("ab")}}, 1, set()),
        (
            {"lists": {"a": build_list("ab")}, "metrics": {"b": build_metrics(ord("b"))}},
            1,
            {MAJORITY, NODE, OTHERS},
        ),
        ({"lists": dict.fromkeys("ab", build_list("ab", learners="b"))}, 1, set()),
        ({"lists": dict.fromkeys("ab", build_list("abcde"))}, 1, {OTHERS}),
        ({"lists": {}}, 0, set()),
        ({"lists": PAIR | {"c": build_list("c")}}, 2, {OTHERS}),
        ({"lists": {"a": build_list("a")} | dict.fromkeys("bc", build_list("abc"))}, 2, set()),
        ({"lists": PAIR | {"b": build_list("abc", learners="c")}}, 1, {MAJORITY, NODE, OTHERS}),
    ],
    ids=[
        "removed from a healthy cluster",
        "the cluster has no such Node",
        "the inventory may lack servers",
        "it runs a cluster of its own",
        "only its metrics show that cluster",
        "its etcd has no leader",
        "one server answers alone",
        "the others are split",
        "a peer is unreachable",
        "only that peer's API is down",
        "a peer is a learner",
        "etcd has more voters than the inventory",
        "no server answers",
        "it has founded a cluster with the same ID",
        "a server was reset while the others ran",
        "a member was added between two queries",
    ],
)
def test_what_the_servers_prove(measure, facts, count, holding):
    assert measure(**facts) == (count, holding)


def test_nodes_that_cannot_be_listed_do_not_prove_that_the_cluster_has_one(measure, monkeypatch):
    def refuse(_):
        raise InconclusiveError("no response")

    measure(PAIR)
    monkeypatch.setattr(clusters.EtcdClusters, "node_names", fake_query(refuse))
    observer = clusters.EtcdClusters(replace(EXAMPLE, nodes=tuple(SERVERS.values())), None)
    assert run(observer.preconditions.subquery([SERVERS["c"]])) == {MAJORITY, OTHERS}
