"""Where the pods of node `a` fit when it is drained or lost. Only node `c` is in another zone."""

import msgspec
import pytest

from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import AntiAffinity, PodObject
from rke2_acceptance.cluster.queries.kube.pods import summarize_pods
from rke2_acceptance.cluster.queries.kube.scheduling import Obstacle, Scheduler
from rke2_acceptance.cluster.queries.kube.storage import PersistentVolume

CLAIM = [{"name": "data", "persistentVolumeClaim": {"claimName": "web-data"}}]
EPHEMERAL = [{"name": "data", "ephemeral": {}}]
PORT = [{"ports": [{"hostPort": 80}]}]


def build_scheduler(pods, volumes=()):
    status = {
        "allocatable": {"cpu": "2", "pods": "110"},
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    nodes = {}
    for name, zone in {"a": "east", "b": "east", "c": "west"}.items():
        metadata = {"name": name, "labels": {"host": name, "zone": zone}}
        nodes[name] = msgspec.convert({"metadata": metadata, "status": status}, RegisteredNode)
    return Scheduler(nodes, pods, volumes)


def list_obstacles(pods, volumes=()):
    scheduler = build_scheduler(pods, volumes)
    return [item.obstacle for item in scheduler.place(scheduler.list_movable_pods("a"), {"a"})]


def cpu(amount, **fields):
    return [{"resources": {"requests": {"cpu": amount}}, **fields}]


def pods_on(nodes, app="web", owner="ReplicaSet", namespace="shop", **spec):
    metadata = {
        "name": app,
        "namespace": namespace,
        "labels": {"app": app},
        "ownerReferences": [{"kind": owner, "name": app}],
    }
    documents = [{"metadata": metadata, "spec": {"nodeName": node, **spec}} for node in nodes]
    return summarize_pods(msgspec.convert(documents, list[PodObject]))


def avoid(app, key="host", **fields):
    term = {"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}, **fields}
    return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


FITTING = {
    "a spare node": pods_on("ab", affinity=avoid("web")),
    "a spare node in its own zone": pods_on("ac", affinity=avoid("web", "zone")),
    "nodes without the topology label": pods_on("abc", affinity=avoid("web", "rack")),
    "another namespace": pods_on("a", affinity=avoid("db")) + pods_on("bc", "db", namespace="x"),
    "static pods stay": pods_on("abc", owner="Node", containers=cpu("1500m")),
    "DaemonSets stay": pods_on("abc", owner="DaemonSet", containers=cpu("1500m")),
    "an exact fit": pods_on("a" * 40, containers=cpu("100m")),
    "an init container ends": pods_on("abc", containers=cpu(1), initContainers=cpu(1)),
    "the choosiest first": pods_on("a", containers=cpu(2))
    + pods_on("a", containers=cpu(1), nodeSelector={"zone": "east"}),
}
REPELLED = {
    "a replica on every node": pods_on("abc", affinity=avoid("web")),
    "the others' anti-affinity": pods_on("a") + pods_on("bc", "db", affinity=avoid("web")),
    "every namespace": pods_on("a", affinity=avoid("db", namespaceSelector={}))
    + pods_on("bc", "db", namespace="x"),
    "a pod that was just placed": pods_on("aab", affinity=avoid("web")),
    "a host port": pods_on("abc", containers=PORT),
    "a selector of all pods": pods_on("a", affinity=avoid("", labelSelector={}))
    + pods_on("bc", "db"),
    "another pod stays in its zone": pods_on("abc", affinity=avoid("web", "zone")),
}
TOO_LARGE = {
    "scattered room": pods_on("a", containers=cpu(2)) + pods_on("bc", containers=cpu(1)),
    "a sidecar": pods_on("abc", containers=cpu(1), initContainers=cpu(1, restartPolicy="Always")),
    "a GPU": pods_on("a", containers=[{"resources": {"requests": {"example.com/gpu": 1}}}]),
}


@pytest.mark.parametrize("case", FITTING)
def test_pods_that_fit(case):
    assert list_obstacles(FITTING[case]) == []


@pytest.mark.parametrize("case", REPELLED)
def test_pods_that_other_pods_keep_away(case):
    assert list_obstacles(REPELLED[case]) == [Obstacle.OTHER_PODS]


@pytest.mark.parametrize("case", TOO_LARGE)
def test_pods_that_request_too_much(case):
    assert list_obstacles(TOO_LARGE[case]) == [Obstacle.RESOURCES]


@pytest.mark.parametrize(
    ("mounts", "key", "phase", "obstacles"),
    [
        (CLAIM, "host", "Bound", [Obstacle.VOLUME]),
        (CLAIM, "zone", "Bound", []),
        (CLAIM, "host", "Released", []),
        (EPHEMERAL, "host", "Bound", []),
    ],
)
def test_a_local_volume_ties_its_pod_to_the_node(mounts, key, phase, obstacles):
    term = {"matchExpressions": [{"key": key, "operator": "In", "values": ["a", "east"]}]}
    spec = {
        "claimRef": {"namespace": "shop", "name": "web-data"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    document = {"metadata": {"name": "pv"}, "spec": spec, "status": {"phase": phase}}
    volumes = [msgspec.convert(document, PersistentVolume)]
    pods = pods_on("a", volumes=mounts)
    assert list_obstacles(pods, volumes) == obstacles
    assert build_scheduler(pods, volumes).is_tied_to_node(pods[0]) == bool(obstacles)


def test_a_pod_that_the_cluster_no_longer_has_keeps_its_anti_affinity():
    scheduler = build_scheduler(pods_on("bc", "db"))
    evicted = pods_on("a", affinity=avoid("db"))
    assert [item.obstacle for item in scheduler.place(evicted, {"a"})] == [Obstacle.OTHER_PODS]
    assert build_scheduler(pods_on("bc", "db")).is_tied_to_node(evicted[0])


@pytest.mark.parametrize(
    "difference",
    [
        {"containers": cpu(1)},
        {"initContainers": cpu(1)},
        {"nodeSelector": {"zone": "east"}},
        {"tolerations": [{"operator": "Exists"}]},
        {"affinity": avoid("db")},
        {"namespace": "other"},
    ],
    ids=lambda difference: next(iter(difference)),
)
def test_a_pod_does_not_get_the_template_of_a_different_pod_before_it(difference):
    def build_pod(namespace="shop", **spec):
        spec = {"affinity": avoid("web"), **spec}
        return msgspec.convert({"metadata": {"namespace": namespace}, "spec": spec}, PodObject)

    second = build_pod(**difference)
    assert summarize_pods([build_pod(), second])[1:] == summarize_pods([second])


def test_pods_are_not_compared_with_each_other(monkeypatch):
    pods = []
    for number in range(100):
        app = f"app-{number}"
        pods += pods_on(["a", "c", ""], app, affinity=avoid(app, "zone"))
    comparisons = []
    selects = AntiAffinity.selects

    def count_comparison(term, namespace, labels):
        comparisons.append(term)
        return selects(term, namespace, labels)

    monkeypatch.setattr(AntiAffinity, "selects", count_comparison)
    scheduler = build_scheduler(pods)
    assert len(scheduler.place(scheduler.list_movable_pods(""), {""})) == 100
    assert 0 < len(comparisons) <= len(pods)


def test_one_outage_does_not_use_up_the_room_for_the_next():
    scheduler = build_scheduler(pods_on("ab", containers=cpu(2), affinity=avoid("web")))
    for name in "ab":
        assert scheduler.place(scheduler.list_movable_pods(name), {name}) == []
