"""Tests of the check that the cluster has nothing but its control plane."""

import json

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.restore_drill.workloads_before_restore import (
    ClusterWorkloads,
    check_only_control_planes,
)
from selftests.components.drill_world import build_drill_world, node
from selftests.components.texts import CPS, KUBECTL, items, node_object
from selftests.components.world import Reply

HOST = "rke-cp02"
NODES = f"{KUBECTL} get nodes -o json"
DAEMONSETS = f"{KUBECTL} get daemonsets -A -o json"
NAMESPACES = f"{KUBECTL} get namespaces -o json"
VOLUMES = f"{KUBECTL} get persistentvolumes,persistentvolumeclaims -A -o json"
CILIUM = f"{KUBECTL} get ciliumnodes.cilium.io -o json"
NO_TYPE = 'error: the server doesn\'t have a resource type "ciliumnodes"\n'
BUILT_IN = ("default", "kube-node-lease", "kube-public", "kube-system")


def kube_object(kind, name, namespace="", **more):
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return {"kind": kind, "metadata": metadata} | more


def daemonset(name, *directories):
    volumes = [{"name": "v", "hostPath": {"path": directory}} for directory in directories]
    template = {"spec": {"volumes": [*volumes, {"name": "c", "configMap": {}}]}}
    return kube_object("DaemonSet", name, "kube-system", spec={"template": template})


def namespaces(*names):
    return items(kube_object("Namespace", name) for name in names)


def world(**replies):
    world = build_drill_world()
    for command, reply in {
        NODES: Reply(items(node_object(name) for name in CPS)),
        DAEMONSETS: Reply(items([daemonset("rke2-traefik", "/var/log")])),
        NAMESPACES: Reply(namespaces(*BUILT_IN)),
        VOLUMES: Reply(items([])),
        CILIUM: Reply(stderr=NO_TYPE, rc=1),
    }.items():
        world.say(HOST, command, reply)
    for name, reply in replies.items():
        world.say(HOST, globals()[name], reply)
    return world


def check_contents(world, allowed_namespaces=frozenset()):
    return check_only_control_planes(
        ClusterWorkloads(world.cluster, world).contents(node()), world.cluster, allowed_namespaces
    )


def test_cluster_with_only_control_planes_passes():
    assert check_contents(world()) == ()


def test_empty_ciliumnode_list_passes():
    assert check_contents(world(CILIUM=Reply(items([])))) == ()


@pytest.mark.parametrize(
    ("query", "text", "expected_text"),
    [
        (
            "NODES",
            items(node_object(name) for name in (*CPS, "rke-platform01")),
            "registered besides the servers: `rke-platform01`",
        ),
        ("NODES", items(node_object(name) for name in CPS[:2]), "not registered: `rke-cp03`"),
        ("DAEMONSETS", items([daemonset("cilium")]), "DaemonSet kube-system/cilium"),
        ("DAEMONSETS", items([daemonset("rke2-canal")]), "a CNI is installed"),
        ("DAEMONSETS", items([daemonset("kube-flannel-ds")]), "a CNI is installed"),
        ("DAEMONSETS", items([daemonset("x", "/etc/cni/net.d")]), "a CNI is installed"),
        ("DAEMONSETS", items([daemonset("x", "/opt/cni")]), "a CNI is installed"),
        (
            "CILIUM",
            items([kube_object("CiliumNode", "rke-cp01")]),
            "CiliumNode objects exist: `CiliumNode rke-cp01`",
        ),
        (
            "VOLUMES",
            items([kube_object("PersistentVolume", "pvc-1")]),
            "storage in use: `PersistentVolume pvc-1`",
        ),
        (
            "VOLUMES",
            items([kube_object("PersistentVolumeClaim", "data", "app")]),
            "PersistentVolumeClaim app/data",
        ),
        ("NAMESPACES", namespaces(*BUILT_IN, "argocd"), "namespaces beyond RKE2's own: `argocd`"),
        ("NAMESPACES", namespaces(*BUILT_IN, *(f"n{n:02}" for n in range(20))), "and 12 more"),
    ],
)
def test_other_nodes_or_workloads_block_the_drill(query, text, expected_text):
    findings = check_contents(world(**{query: Reply(text)}))
    assert any(expected_text in finding for finding in findings), findings
    assert all("whatever the options" in finding for finding in findings)


@pytest.mark.parametrize("name", ["rke2-ingress-nginx-controller", "my-ciliumish", "svclb-x"])
def test_other_daemonsets_are_not_taken_for_a_cni(name):
    assert check_contents(world(DAEMONSETS=Reply(items([daemonset(name, "/etc/cnix")])))) == ()


def test_a_namespace_that_the_run_made_itself():
    reply = Reply(namespaces(*BUILT_IN, "rke2-acceptance-1"))
    assert check_contents(world(NAMESPACES=reply), frozenset({"rke2-acceptance-1"})) == ()
    assert check_contents(world(NAMESPACES=reply))


REFUSED = "The connection to the server 127.0.0.1:6443 was refused\n"


@pytest.mark.parametrize("name", ["NODES", "DAEMONSETS", "NAMESPACES", "VOLUMES", "CILIUM"])
@pytest.mark.parametrize(
    "reply",
    [
        Reply(silent="rke-cp02: no answer"),
        Reply(stderr=REFUSED, rc=1),
        Reply("{}"),
        Reply(json.dumps({"kind": "List", "items": [{"kind": 7}]})),
    ],
)
def test_failed_query_is_inconclusive(name, reply):
    with pytest.raises(InconclusiveError, match="rke-cp02"):
        check_contents(world(**{name: reply}))


KLOG = "E1130 12:58:35.959488     825 memcache.go:265] "
NOT_LISTED = "couldn't get resource list for {}: the server cannot handle the request"


@pytest.mark.parametrize(
    "noise",
    [
        KLOG + f'"Unhandled Error" err="{NOT_LISTED.format("metrics.k8s.io/v1beta1")}"\n',
        KLOG + NOT_LISTED.format("metrics.k8s.io/v1beta1") + "\n",
        "W1130 12:58:35.959488     825 cached_discovery.go:87] failed to write cache: no space\n",
        "I1130 12:58:35.959488     825 discovery/round_trippers.go:45] throttled\n",
        "Warning: cilium.io/v2alpha1 is deprecated in v1.40+\n",
        "sudo: unable to resolve host rke-cp02: Name or service not known\n",
        "bash: warning: setlocale: LC_ALL: cannot change locale (es_ES.UTF-8)\n",
    ],
)
@pytest.mark.parametrize("after", [False, True])
def test_warnings_do_not_hide_the_missing_type_error(noise, after):
    """Without a CNI nothing serves `metrics.k8s.io`, and kubectl warns about it on every call."""
    stderr = NO_TYPE + noise if after else noise * 3 + NO_TYPE
    assert check_contents(world(CILIUM=Reply(stderr=stderr, rc=1))) == ()


@pytest.mark.parametrize(
    "stderr",
    [
        "",
        NO_TYPE + "more\n",
        NO_TYPE * 2,
        'error: the server doesn\'t have a resource type "pods"\n',
        "E1130 memcache.go:265] couldn't get current server API group list\n" + NO_TYPE,
        f'{KLOG}"Unhandled Error" err="couldn\'t get current server API group list: x"\n{NO_TYPE}',
        f'{KLOG}"Unhandled Error" err="{NOT_LISTED.format("cilium.io/v2")}"\n{NO_TYPE}',
        f"{KLOG}{NOT_LISTED.format('cilium.io/v2alpha1')}\n{NO_TYPE}",
        f"{KLOG}{NOT_LISTED.format('v1')}\n{NO_TYPE}",
        f"W1130 12:58:35.959488     825 x.go:1] {NOT_LISTED.format('cilium.io/v2')}\n{NO_TYPE}",
        KLOG + NOT_LISTED.format("metrics.k8s.io/v1beta1") + "\n",
    ],
)
def test_only_the_api_itself_can_say_that_there_is_no_such_type(stderr):
    with pytest.raises(InconclusiveError):
        check_contents(world(CILIUM=Reply(stderr=stderr, rc=1)))


def test_a_list_without_kube_system_is_not_complete():
    with pytest.raises(InconclusiveError, match="kube-system is not in the list"):
        check_contents(world(NAMESPACES=Reply(namespaces("default"))))


def test_finding_is_reported_although_another_query_failed():
    replies = {"NODES": Reply(silent="x"), "NAMESPACES": Reply(namespaces(*BUILT_IN, "argocd"))}
    assert check_contents(world(**replies))


@pytest.mark.parametrize(
    "reply",
    [Reply(stderr=NO_TYPE, rc=137), Reply("half of a list", NO_TYPE, rc=1)],
    ids=["killed", "with output"],
)
def test_only_a_clean_refusal_means_that_cilium_has_no_resource_type(reply):
    with pytest.raises(InconclusiveError, match=HOST):
        check_contents(world(CILIUM=reply))


def test_an_object_without_a_kind_is_inconclusive():
    with pytest.raises(InconclusiveError, match="has no kind"):
        check_contents(world(VOLUMES=Reply(items([{"metadata": {"name": "data"}}]))))
