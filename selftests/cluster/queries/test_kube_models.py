"""Tests of the models of Kubernetes objects: what they reject, and the rules that they share."""

import json
from functools import reduce
from operator import getitem

import pytest
from msgspec import convert

from rke2_acceptance.cluster.queries.kube.configuration import Secret
from rke2_acceptance.cluster.queries.kube.lists import PageCursor
from rke2_acceptance.cluster.queries.kube.model import (
    ListMetadata,
    Metadata,
    decode,
    parse_list,
    parse_object,
    parse_unique_list,
)
from rke2_acceptance.cluster.queries.kube.nodes import (
    NodeLease,
    RegisteredNode,
    parse_node_arguments,
)
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.storage import Claim, StorageClass
from rke2_acceptance.cluster.queries.kube.workloads import (
    Budget,
    DaemonSet,
    Deployment,
    Job,
    StatefulSet,
)
from rke2_acceptance.cluster.queries.results import ParseError

TIME = "2026-01-01T00:00:00Z"
READY = {"type": "Ready", "status": "True"}
METADATA = {
    "name": "web",
    "namespace": "shop",
    "uid": "u",
    "creationTimestamp": TIME,
    "ownerReferences": [{"kind": "Owner", "name": "o", "uid": "1", "controller": True}],
}
COMPLETE = {
    PodObject: {
        "spec": {"nodeName": "n"},
        "status": {
            "phase": "Running",
            "conditions": [READY],
            "containerStatuses": [{"name": "c", "ready": True}],
        },
    },
    RegisteredNode: {
        "spec": {"unschedulable": True, "taints": [{"key": "k", "effect": "NoSchedule"}]},
        "status": {"conditions": [READY]},
    },
    NodeLease: {"spec": {"renewTime": TIME}},
    Deployment: {"spec": {"replicas": 2}, "status": {"readyReplicas": 2}},
    DaemonSet: {"status": {"desiredNumberScheduled": 2}},
    Job: {"status": {"conditions": [READY]}},
    Budget: {"spec": {"selector": {"matchLabels": {"app": "web"}}}},
    Claim: {"status": {"phase": "Bound"}},
    StorageClass: {"provisioner": "rbd.csi.ceph.com"},
}
MISSING = object()


def build_json(kind, path="", value=None):
    """Return the JSON of a complete object, with the field at the dotted path changed."""
    item = json.loads(json.dumps({"kind": kind.kind_name, "metadata": METADATA} | COMPLETE[kind]))
    if path:
        *parents, key = (int(part) if part.isdigit() else part for part in path.split("."))
        parent = reduce(getitem, parents, item)
        if value is MISSING:
            del parent[key]
        else:
            parent[key] = value
    return json.dumps(item)


def build_list(*texts):
    return f'{{"kind": "List", "items": [{", ".join(texts)}]}}'


@pytest.mark.parametrize("kind", COMPLETE)
def test_a_complete_object_is_parsed(kind):
    item = parse_object(build_json(kind), kind)
    assert str(item) == "shop/web"
    assert parse_list(build_list(build_json(kind, "kind", MISSING)), kind)[0].uid == item.uid


@pytest.mark.parametrize(
    ("kind", "path", "value"),
    [
        *((kind, "metadata", MISSING) for kind in COMPLETE),
        *((kind, "metadata.name", MISSING) for kind in COMPLETE),
        *((kind, "kind", "Other") for kind in COMPLETE),
        (PodObject, "metadata.uid", ""),
        (PodObject, "metadata.namespace", MISSING),
        (PodObject, "metadata.deletionTimestamp", "soon"),
        (PodObject, "metadata.creationTimestamp", "2026-01-01T00:00:00"),
        (PodObject, "metadata.ownerReferences.0.kind", MISSING),
        (PodObject, "metadata.ownerReferences.0.uid", MISSING),
        (PodObject, "spec.nodeName", None),
        (PodObject, "status", MISSING),
        (PodObject, "status.phase", "Sleeping"),
        (PodObject, "status.containerStatuses.0.ready", MISSING),
        (PodObject, "status.containerStatuses.0.ready", "true"),
        (PodObject, "status.conditions", [READY, READY]),
        (RegisteredNode, "spec.unschedulable", None),
        (RegisteredNode, "spec.taints", None),
        (RegisteredNode, "spec.taints.0.effect", MISSING),
        (RegisteredNode, "status.conditions.0.status", "true"),
        (RegisteredNode, "status.conditions", [READY, READY]),
        (NodeLease, "spec.renewTime", "0001-01-01T00:00:00Z"),
        (Deployment, "metadata.uid", MISSING),
        (Deployment, "spec.replicas", None),
        (DaemonSet, "metadata.namespace", MISSING),
        (DaemonSet, "status", None),
        (Job, "status.conditions.0.status", "Maybe"),
        (Budget, "spec.selector.matchLabels", None),
        (Claim, "metadata.creationTimestamp", MISSING),
        (Claim, "status.phase", "Released"),
        (StorageClass, "provisioner", MISSING),
    ],
)
def test_a_malformed_or_incomplete_object_is_rejected(kind, path, value):
    text = build_json(kind, path, value)
    with pytest.raises(ParseError):
        parse_object(text, kind)
    with pytest.raises(ParseError):
        parse_list(build_list(text), kind)


@pytest.mark.parametrize(
    "text", ["", "{}", '{"items": []}', '{"kind": "List"}', '{"kind": "Status", "items": []}']
)
def test_a_response_that_is_not_a_list_is_not_an_empty_list(text):
    with pytest.raises(ParseError):
        parse_list(text, Deployment)


def test_a_repeated_name_is_rejected():
    with pytest.raises(ParseError):
        parse_unique_list(build_list(build_json(Job), build_json(Job)), Job)


def test_lenient_decoding_accepts_null_but_not_a_wrong_type():
    assert decode(build_json(RegisteredNode, "spec.taints", None), RegisteredNode).taints == ()
    for path in ("spec.taints", "metadata.creationTimestamp"):
        with pytest.raises(ParseError):
            decode(build_json(RegisteredNode, path, "none"), RegisteredNode)


def test_the_repr_of_an_object_shows_only_its_name():
    secret = Secret(Metadata("key", "shop", annotations={"a": "hunter2"}), data={"k": "hunter2"})
    assert repr(secret) == "<Secret 'shop/key'>"


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("server --cni cilium --cni=multus", {"cni": ["cilium", "multus"]}),
        ("server --selinux --debug", {"selinux": ["true"], "debug": ["true"]}),
        ("server --selinux -d /data", {"selinux": ["true"], "d": ["/data"]}),
        ("server --etcd-arg --data-dir=/x", {"etcd-arg": ["--data-dir=/x"]}),
        ("server --etcd-snapshot-retention -1", {"etcd-snapshot-retention": ["-1"]}),
    ],
)
def test_node_arguments_are_parsed(words, expected):
    assert parse_node_arguments(json.dumps(words.split())) == expected


@pytest.mark.parametrize("annotation", ["", "{}", "[1]", "null"])
def test_malformed_node_arguments_are_not_taken_for_defaults(annotation):
    node = RegisteredNode(Metadata("n", annotations={"rke2.io/node-args": annotation}))
    with pytest.raises(ParseError, match="node-args is malformed"):
        node.disables("kube-proxy")


@pytest.mark.parametrize(
    ("words", "is_disabled"),
    [
        ("--disable-etcd", True),
        ("--disable-etcd=true", True),
        ("--disable-etcd false", False),
        ("--disable-etcd true --disable-etcd false", False),
        ("--kubelet-arg --disable-etcd", False),
    ],
)
def test_the_last_value_of_a_boolean_flag_counts(words, is_disabled):
    annotations = {"rke2.io/node-args": json.dumps(words.split())}
    assert RegisteredNode(Metadata("n", annotations=annotations)).disables("etcd") is is_disabled


REVISIONS = {"currentRevision": "a", "updateRevision": "b"}
PARTITION = {"updateStrategy": {"rollingUpdate": {"partition": 2}}}


@pytest.mark.parametrize(
    ("kind", "spec", "status", "is_rolling_out"),
    [
        (Deployment, {}, {"updatedReplicas": 3}, False),
        (Deployment, {}, {"updatedReplicas": 2}, True),
        (Deployment, {"paused": True}, {"updatedReplicas": 2}, False),
        # The last new pod never becomes Ready, so an old one stays.
        (Deployment, {}, {"updatedReplicas": 3, "unavailableReplicas": 1}, True),
        (Deployment, {}, {"updatedReplicas": 3, "observedGeneration": 1}, True),
        (StatefulSet, {}, {}, False),
        (StatefulSet, {}, REVISIONS, True),
        (StatefulSet, PARTITION, REVISIONS | {"updatedReplicas": 1}, False),
        # After a rollback the revisions are equal, but a pod of the abandoned one remains.
        (StatefulSet, {}, REVISIONS | {"updateRevision": "a", "updatedReplicas": 2}, True),
        (DaemonSet, {}, {"desiredNumberScheduled": 3, "updatedNumberScheduled": 2}, True),
        (DaemonSet, {"updateStrategy": {"type": "OnDelete"}}, {"desiredNumberScheduled": 3}, False),
    ],
)
def test_an_unfinished_rollout_is_recognized(kind, spec, status, is_rolling_out):
    item = {
        "metadata": {"generation": 2},
        "spec": {"replicas": 3} | spec,
        "status": {"observedGeneration": 2, "availableReplicas": 3, "readyReplicas": 3} | status,
    }
    assert convert(item, kind).is_rolling_out is is_rolling_out


@pytest.mark.parametrize(
    ("second_page", "message"),
    [(ListMetadata("a", "7"), "returned twice"), (ListMetadata("", "8"), "changed")],
)
def test_a_page_that_does_not_follow_the_first_is_rejected(second_page, message):
    cursor = PageCursor("/api/v1/pods?limit=500")
    cursor.advance(ListMetadata("a", "7"))
    assert cursor.path == "/api/v1/pods?limit=500&continue=a"
    with pytest.raises(ParseError, match=message):
        cursor.advance(second_page)
