"""Tests of gates B.6, C.4, C.7 and C.8, which check Node and Pod objects."""

from dataclasses import replace

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.gate_runner import run_gate
from selftests.components.texts import (
    CPS,
    GET_NODES,
    GET_PODS,
    items,
    mirrors,
    node_object,
    pod_object,
)
from selftests.components.world import Reply, healthy

FIRST = "rke-cp01"
GATES = ("B.6", "C.4", "C.7", "C.8")
UNUSABLE_REPLIES = [
    Reply(stderr="The connection to the server 127.0.0.1:6443 was refused - did you\n", rc=1),
    Reply(stderr="error: You must be logged in to the server (Unauthorized)\n", rc=1),
    Reply(stderr="Unable to connect to the server: x509: certificate has expired\n", rc=1),
    Reply(stderr="Error from server (Forbidden): nodes is forbidden\n", rc=1),
    Reply(stderr="sudo: /var/lib/rancher/rke2/bin/kubectl: command not found\n", rc=1),
    Reply(stderr="sudo: a terminal is required to read the password\n", rc=1),
    Reply(stderr="bash: sudo: command not found\n", rc=127),
    Reply(""),
    Reply("No resources found\n"),
    Reply('{"kind": "List"}'),
    Reply('{"kind": "Status", "items": []}'),
    Reply('{"kind": "List", "items": [1]}'),
    Reply("[" * 100_000),
    Reply(raw=b'{"kind": "List", "items": []}\xff'),
    Reply(items([]), cut=1),
]


def with_nodes(world, *objects):
    """Make kubectl list these Node objects in the world, and return the world."""
    world.say(FIRST, GET_NODES, Reply(items(objects)))
    return world


def world_with_pods(*objects):
    """Return a healthy world whose pods are the mirror pods and these objects."""
    world = healthy()
    world.say(FIRST, GET_PODS, Reply(items([*mirrors(CPS), *objects])))
    return world


@pytest.mark.parametrize("reply", UNUSABLE_REPLIES)
@pytest.mark.parametrize("gate", GATES)
def test_an_unusable_reply_is_unknown(gate, reply):
    world = healthy()
    world.say(FIRST, GET_NODES, reply)
    expect(world, gate, "UNKNOWN")
    world = healthy()
    world.say(FIRST, GET_PODS, reply)
    expect(world, "C.8", "UNKNOWN")


def test_noise_on_stderr_with_rc_0_changes_nothing():
    world = healthy()
    (reply,) = world.replies[FIRST, GET_NODES]
    noise = "E1130 12:58:35.959488 825 memcache.go:265] the server is currently unable to handle\n"
    world.say(FIRST, GET_NODES, Reply(reply.stdout, noise))
    expect(world, "C.4", "PASS")


@pytest.mark.parametrize(
    ("names", "verdicts"),
    [
        (CPS, {"B.6": "PASS", "C.4": "PASS", "C.7": "PASS", "C.8": "PASS"}),
        ((*CPS, "rke-platform01"), dict.fromkeys(GATES, "PASS")),
        (CPS[:2], {"B.6": "PASS", "C.4": "FAIL", "C.7": "FAIL", "C.8": "UNKNOWN"}),
        (("rke-cp011", "rke-cp02", "rke-cp03"), {"B.6": "FAIL", "C.4": "FAIL", "C.7": "FAIL"}),
        (("RKE-CP01", *CPS[1:]), {"B.6": "FAIL", "C.4": "FAIL"}),
        ((), {"B.6": "FAIL", "C.4": "FAIL", "C.7": "FAIL", "C.8": "UNKNOWN"}),
    ],
)
def test_registration_is_by_exact_name(names, verdicts):
    for gate, verdict in verdicts.items():
        world = with_nodes(healthy(), *(node_object(name) for name in names))
        assert run_gate(world, gate).verdict == verdict, gate


def test_a_node_listed_twice_is_unknown():
    world = with_nodes(healthy(), *(node_object(name) for name in (*CPS, FIRST)))
    expect(world, "C.4", "UNKNOWN")


@pytest.mark.parametrize("status", ["True", "False", "Unknown", None])
def test_the_ready_status_is_recorded_verbatim_and_not_checked(status):
    first = node_object(FIRST)
    conditions = [{"type": "Ready", "status": status}] if status else []
    first["status"]["conditions"] = [{"type": "NotReady", "status": "True"}, *conditions]
    stranger = node_object("stranger")
    stranger["status"]["addresses"][0]["address"] = "10.72.0.99"
    world = with_nodes(healthy(), first, *map(node_object, CPS[1:]), stranger)
    outcome = expect(world, "C.4", "PASS")
    assert outcome.facts["nodes"] == {
        "ready": {FIRST: status or "absent", "rke-cp02": "False", "rke-cp03": "False"},
        "not in the inventory": ["stranger"],
    }


@pytest.mark.parametrize("status", [True, "true", "Ready", ""])
def test_an_invalid_ready_status_is_unknown(status):
    first = node_object(FIRST)
    first["status"]["conditions"] = [{"type": "Ready", "status": status}]
    world = with_nodes(healthy(), first, *(node_object(name) for name in CPS[1:]))
    expect(world, "B.6", "UNKNOWN")


def test_every_taint_of_each_control_plane_is_recorded():
    control_plane = {
        "key": "node-role.kubernetes.io/control-plane",
        "value": "true",
        "effect": "NoSchedule",
    }
    additional = {"key": "node.kubernetes.io/not-ready", "effect": "NoExecute", "timeAdded": "2026"}
    world = with_nodes(
        healthy(),
        node_object(FIRST, taints=[control_plane, additional]),
        *(node_object(name) for name in CPS[1:]),
    )
    assert run_gate(world, "C.7").facts["taints"] == {
        FIRST: [
            "node-role.kubernetes.io/control-plane=true:NoSchedule",
            "node.kubernetes.io/not-ready=:NoExecute",
        ],
        "rke-cp02": [],
        "rke-cp03": [],
    }


PLATFORM = {"wetopi.io/role": "platform"}


def role_term(operator, *values, additional=()):
    """Return a node selector term for the role label, with optional further expressions."""
    expression = {"key": "wetopi.io/role", "operator": operator, "values": values}
    return {"matchExpressions": [expression, *additional]}


AFFINITY_SUFFIX = "DuringSchedulingIgnoredDuringExecution"
ANY_OS = [{"key": "kubernetes.io/os", "operator": "Exists"}]
REQUIRED = {
    f"required{AFFINITY_SUFFIX}": {"nodeSelectorTerms": [role_term("In", "other", "platform")]}
}
PREFERRED = {
    f"preferred{AFFINITY_SUFFIX}": [{"weight": 1, "preference": role_term("In", "platform")}]
}
ELSEWHERE = {
    f"required{AFFINITY_SUFFIX}": {
        "nodeSelectorTerms": [role_term("NotIn", "platform", additional=ANY_OS)]
    }
}
CP = "rke-cp03"


@pytest.mark.parametrize(
    ("pod", "verdict"),
    [
        (pod_object("web", CP, "default"), "FAIL"),
        (pod_object("web", CP, "default", owners=("ReplicaSet",)), "FAIL"),
        (pod_object("web", CP, "default", phase="Pending"), "FAIL"),
        (pod_object("web", CP, "default", labels=PLATFORM), "FAIL"),
        (pod_object("web", CP, labels=PLATFORM), "FAIL"),
        (pod_object("agent", CP, owners=("DaemonSet",), labels=PLATFORM), "FAIL"),
        (pod_object("web", CP, spec={"nodeSelector": PLATFORM}), "FAIL"),
        (pod_object("web", CP, spec={"affinity": {"nodeAffinity": REQUIRED}}), "FAIL"),
        (pod_object("web", CP, spec={"affinity": {"nodeAffinity": PREFERRED}}), "FAIL"),
        (pod_object("web", CP, spec={"affinity": {"nodeAffinity": ELSEWHERE}}), "PASS"),
        (pod_object("web", CP, labels={"wetopi.io/role": "platform2"}), "PASS"),
        (pod_object("coredns", CP, owners=("ReplicaSet",)), "PASS"),
        (pod_object("agent", CP, "monitoring", owners=("DaemonSet",)), "PASS"),
        (pod_object("static", CP, "default", mirror=True, owners=("Node",)), "PASS"),
        (pod_object("job", CP, "default", phase="Succeeded"), "PASS"),
        (pod_object("job", CP, "default", phase="Failed"), "PASS"),
        (pod_object("web", "", "default", phase="Pending", labels=PLATFORM), "PASS"),
        (pod_object("web", "rke-platform01", "default", labels=PLATFORM), "PASS"),
        (pod_object("web", "rke-cp031", "default"), "PASS"),
        (pod_object("web", CP, "kube-system2"), "FAIL"),
        (pod_object("web", CP, "default", phase="Strange"), "UNKNOWN"),
    ],
)
def test_platform_workloads_on_a_control_plane_node_fail(pod, verdict):
    outcome = expect(world_with_pods(pod), "C.8", verdict)
    if verdict == "FAIL":
        assert pod["metadata"]["name"] in outcome.text
        assert CP in outcome.text


@pytest.mark.parametrize(
    ("key", "labels", "verdict"),
    [
        ("node-role.kubernetes.io/control-plane", {}, "PASS"),
        ("node-role.kubernetes.io/control-plane", PLATFORM, "FAIL"),
        ("node.kubernetes.io/not-ready", {}, "FAIL"),
    ],
)
def test_a_pod_that_tolerates_the_servers_taint_only_warns(key, labels, verdict):
    spec = {"tolerations": [{"key": key, "operator": "Exists"}]}
    pod = pod_object("controller", CP, "system-upgrade", labels=labels, spec=spec)
    outcome = expect(world_with_pods(pod), "C.8", verdict)
    assert ("remarks" in outcome.facts) is (verdict == "PASS")
    # The fake cluster returns whole pods, but a real one returns only the requested fields.
    assert "{.spec.tolerations}" in GET_PODS


def test_a_toleration_does_not_excuse_a_pod_of_the_platform():
    pod = pod_object("portal", CP, "platform", spec={"tolerations": [{"operator": "Exists"}]})
    expect(world_with_pods(pod), "C.8", "FAIL")


@pytest.mark.parametrize(
    ("namespace", "owner", "keys", "verdict"),
    [
        ("customer-4711", "ReplicaSet", [""], "FAIL"),
        ("customer-4711", "StatefulSet", ["", "node.kubernetes.io/not-ready"], "FAIL"),
        ("customer-4711", "ReplicaSet", ["", "node-role.kubernetes.io/control-plane"], "FAIL"),
        ("cert-manager", "ReplicaSet", ["node-role.kubernetes.io/control-plane"], "PASS"),
        ("customer-4711", "Job", [""], "PASS"),
        ("customer-4711", "Cluster", [""], "FAIL"),
        ("rook-ceph", "Cluster", [""], "PASS"),
        ("tigera-operator", "ReplicaSet", [""], "PASS"),
        ("cattle-monitoring-system", "StatefulSet", [""], "PASS"),
        ("argocd", "ReplicaSet", [""], "PASS"),
        ("own-operator", "ReplicaSet", [""], "PASS"),
    ],
)
def test_a_toleration_excuses_only_the_replicas_of_add_ons(namespace, owner, keys, verdict):
    spec = {"tolerations": [{"key": key, "operator": "Exists"} for key in keys]}
    world = world_with_pods(pod_object("web", CP, namespace, owners=(owner,), spec=spec))
    world.cluster = replace(world.cluster, platform_namespaces=("own-*",))
    outcome = expect(world, "C.8", verdict)
    assert ("remarks" in outcome.facts) is (verdict == "PASS")


ROLE = "node-role.kubernetes.io/control-plane"


def require_one_of(*expressions, field="matchExpressions"):
    terms = {"nodeSelectorTerms": [{field: [expression]} for expression in expressions]}
    return {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}}


HAS_ROLE = {"key": ROLE, "operator": "Exists"}
BY_NAME = {"key": "metadata.name", "operator": "In", "values": [CP]}
PREFERS_ROLE = {
    "preferredDuringSchedulingIgnoredDuringExecution": [
        {"weight": 1, "preference": {"matchExpressions": [HAS_ROLE]}}
    ]
}


@pytest.mark.parametrize(
    ("namespace", "spec", "verdict"),
    [
        ("csi", {"nodeSelector": {ROLE: "true"}}, "PASS"),
        ("csi", {"nodeSelector": {ROLE: "true"}, "tolerations": []}, "PASS"),
        ("csi", {"nodeSelector": {"kubernetes.io/hostname": CP}}, "PASS"),
        ("csi", require_one_of(HAS_ROLE), "PASS"),
        ("csi", require_one_of(BY_NAME, field="matchFields"), "PASS"),
        ("csi", require_one_of(BY_NAME | {"values": [CP, "agent"]}, field="matchFields"), "FAIL"),
        ("csi", require_one_of(HAS_ROLE, {"key": "zone", "operator": "Exists"}), "FAIL"),
        ("csi", require_one_of({"key": ROLE, "operator": "DoesNotExist"}), "FAIL"),
        ("csi", {"affinity": {"nodeAffinity": PREFERS_ROLE}}, "FAIL"),
        ("csi", {"nodeSelector": {"kubernetes.io/os": "linux"}}, "FAIL"),
        ("platform", {"nodeSelector": {ROLE: "true"}}, "FAIL"),
    ],
)
def test_a_pod_that_requires_a_server_only_warns(namespace, spec, verdict):
    spec = {"tolerations": [{"operator": "Exists"}]} | spec
    pod = pod_object("controller", CP, namespace, owners=("ReplicaSet",), spec=spec)
    outcome = expect(world_with_pods(pod), "C.8", verdict)
    assert ("remarks" in outcome.facts) is (verdict == "PASS")
    # Listing one namespace there would make health treat all other add-ons as tenants.
    assert "platform_namespaces" not in outcome.text


def test_a_terminating_pod_still_counts():
    pod = pod_object("web", CP, "default")
    pod["metadata"]["deletionTimestamp"] = "2026-11-30T12:00:00Z"
    expect(world_with_pods(pod), "C.8", "FAIL")


def test_finished_pods_are_recorded():
    outcome = run_gate(world_with_pods(pod_object("job", CP, "default", phase="Succeeded")), "C.8")
    assert outcome.facts["finished"][CP] == ["default/job"]


@pytest.mark.parametrize("objects", [[], mirrors(CPS[:2])])
def test_a_list_without_mirror_pods_of_each_control_plane_is_unknown(objects):
    world = healthy()
    world.say(FIRST, GET_PODS, Reply(items(objects)))
    expect(world, "C.8", "UNKNOWN")


def test_workload_fails_though_the_list_is_not_complete():
    world = healthy()
    text = items([*mirrors(CPS[:1]), pod_object("web", FIRST, "default")])
    world.say(FIRST, GET_PODS, Reply(text))
    expect(world, "C.8", "FAIL")
    world.say(FIRST, GET_NODES, Reply(silent="rke-cp01: no answer within 20 s"))
    expect(world, "C.8", "FAIL")


def test_a_pod_with_a_hostile_name_is_harmless_in_the_message():
    outcome = expect(
        world_with_pods(pod_object("\x1b[31m<script>\n", CP, "default")), "C.8", "FAIL"
    )
    assert "\x1b" not in outcome.text
    assert "\n" not in outcome.text
