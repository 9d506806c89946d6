"""Tests of the gates for kube-system components, D2.coredns to D2.kube-proxy."""

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.gate_runner import run_gate
from selftests.components.joined import NODES, build_joined_world, select
from selftests.components.world import Reply

# For each gate: the name prefix of its pods, and the runbook's selector.
COMPONENTS = {
    "D2.coredns": ("coredns-", "k8s-app=kube-dns"),
    "D2.autoscaler": ("autoscaler-", "k8s-app=kube-dns-autoscaler"),
    "D2.metrics": ("metrics-", "app=rke2-metrics-server"),
    "D2.operator": ("operator-", "io.cilium/app=operator"),
    "D2.relay": ("relay-", "k8s-app=hubble-relay"),
    "D2.agents": ("cilium-", "k8s-app=cilium"),
    "D2.kube-proxy": ("kube-proxy-", "component=kube-proxy"),
}
PER_NODE_GATES = ("D2.agents", "D2.kube-proxy")
SINCE = "2026-11-30T11:48:02Z"
GRACE = 300
CRASH_LOOPING = {"restartCount": 12, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
each_gate = pytest.mark.parametrize("gate", COMPONENTS)
world = pytest.fixture(build_joined_world, name="world")


def condition(status, kind="Ready", **more):
    return {"conditions": [{"type": kind, "status": status, "lastTransitionTime": SINCE, **more}]}


def broken(gate, **status):
    world = build_joined_world()
    world.pod(COMPONENTS[gate][0])["status"] |= status
    if status.get("phase") in {"Failed", "Succeeded"}:
        # A finished pod is ignored beside running ones, which may have replaced it.
        key, value = COMPONENTS[gate][1].split("=")
        for pod in world.pods:
            if pod["metadata"]["labels"].get(key) == value:
                pod["status"] |= status
    return world


@pytest.mark.parametrize("gate", ["D2.operator", *PER_NODE_GATES])
def test_an_evicted_pod_does_not_count_among_the_required_ones(world, gate):
    world.pod(COMPONENTS[gate][0])["status"] |= {"phase": "Failed", "reason": "Evicted"}
    run_gate(world, gate).expect("FAIL", waited=GRACE)


@each_gate
def test_a_healthy_component_passes_at_once(gate):
    outcome = run_gate(build_joined_world(), gate).expect("PASS", waited=0.0)
    assert outcome.facts["pods"]


@each_gate
def test_a_selector_that_finds_nothing_fails_and_is_named(gate):
    """The chart lost its label, or another namespace has such a pod."""
    name, selector = COMPONENTS[gate]
    world = build_joined_world()
    world.copy(name, f"{name}elsewhere", namespace="default")
    for pod in world.pods:
        key, value = selector.split("=")
        labels = pod["metadata"]["labels"]
        if labels.get(key) == value and pod["metadata"]["namespace"] == "kube-system":
            labels[key] = f"{value}-2"
    outcome = run_gate(world, gate).expect("FAIL", waited=GRACE)
    assert f"no pod in kube-system has the label {selector}; next: " in outcome.text[:400]


@pytest.mark.thorough
@each_gate
@pytest.mark.parametrize(
    ("status", "expected_text"),
    [
        (
            condition("False")
            | {"containerStatuses": [{"name": "main", "ready": False, **CRASH_LOOPING}]},
            f"Running, not Ready since {SINCE}, container main (CrashLoopBackOff), 12 restarts",
        ),
        (
            condition("False", "PodScheduled", reason="Unschedulable")
            | {"phase": "Pending", "containerStatuses": []},
            f"Pending (Unschedulable) since {SINCE}",
        ),
        (
            condition("False")
            | {
                "initContainerStatuses": [{"name": "setup", "ready": False, **CRASH_LOOPING}],
                "containerStatuses": [
                    {"name": "main", "ready": False, "state": {"terminated": {"exitCode": 0}}}
                ],
            },
            f"Running, not Ready since {SINCE}, init container setup (CrashLoopBackOff)",
        ),
        ({"phase": "Failed", "reason": "Evicted"}, "Failed (Evicted) since"),
        ({"phase": "Succeeded"}, "Succeeded since"),
        ({"phase": "Unknown"}, "Unknown since"),
        ({"containerStatuses": []}, "Running, not Ready"),
        (
            {"containerStatuses": [{"name": "a", "ready": True}, {"name": "b", "ready": False}]},
            "container b",
        ),
        (
            # The node is dead, which only the node controller's condition shows.
            condition("False"),
            f"Running, not Ready since {SINCE}, all containers ready but condition Ready False",
        ),
        (condition("Unknown"), "all containers ready but condition Ready Unknown"),
        ({"conditions": []}, "all containers ready but condition Ready absent"),
    ],
)
def test_a_pod_that_is_not_healthy_fails(gate, status, expected_text):
    world = broken(gate, **status)
    pod = world.pod(COMPONENTS[gate][0])
    outcome = run_gate(world, gate).expect("FAIL", waited=GRACE)
    summary = outcome.text[:400]
    assert f"pod `{pod['metadata']['name']}` on {pod['spec']['nodeName']} is " in summary
    assert expected_text in summary
    assert "next: kubectl -n kube-system " in summary


@each_gate
def test_a_terminating_pod_fails(world, gate):
    world.pod(COMPONENTS[gate][0])["metadata"] |= {
        "deletionTimestamp": "2026-11-30T11:48:32Z",
        "deletionGracePeriodSeconds": 30,
    }
    expect(world, gate, "FAIL", f"is Terminating since {SINCE}")


@each_gate
def test_a_pod_that_recovers_within_the_grace_period_passes(gate):
    world = broken(gate, phase="Pending")
    status = world.pod(COMPONENTS[gate][0])["status"]

    def recover(_world, now):
        status["phase"] = "Running" if now >= 280 else "Pending"

    world.happens = recover
    expect(world, gate, "PASS")


@pytest.mark.parametrize(
    ("gate", "verdict"),
    [
        ("D2.coredns", "PASS"),
        ("D2.operator", "FAIL"),
        ("D2.relay", "FAIL"),
        ("D2.metrics", "FAIL"),
        ("D2.autoscaler", "FAIL"),
    ],
)
def test_minimum_pod_count(world, gate, verdict):
    name = world.pod(COMPONENTS[gate][0])["metadata"]["name"]
    world.remove(name)
    outcome = expect(world, gate, verdict)
    if gate == "D2.operator":
        assert "1 of at least 2 pods with the label io.cilium/app=operator" in outcome.text


@pytest.mark.parametrize("gate", PER_NODE_GATES)
def test_two_pods_on_one_node_and_none_on_another_fail(world, gate):
    """There are as many pods as nodes, and all of them are Running and Ready."""
    pods = [pod for pod in world.pods if pod["metadata"]["name"].startswith(COMPONENTS[gate][0])]
    moved = next(pod for pod in pods if pod["spec"]["nodeName"] == "rke-platform03")
    moved["spec"]["nodeName"] = "rke-platform02"
    expect(
        world, gate, "FAIL", "2 pods on rke-platform02, expected one", "no pod on rke-platform03"
    )


@pytest.mark.parametrize("gate", PER_NODE_GATES)
def test_a_terminating_duplicate_pod_is_named(world, gate):
    world.copy(COMPONENTS[gate][0], "left-over", deletionTimestamp=SINCE)
    expect(world, gate, "FAIL", f"`left-over` (Terminating since {SINCE})")


@pytest.mark.parametrize("gate", PER_NODE_GATES)
@pytest.mark.parametrize("node", [NODES[0], NODES[-1]])
def test_a_node_without_a_pod_is_named(world, gate, node):
    """This includes a restart after which kube-proxy's mirror pod is missing."""
    name = COMPONENTS[gate][0]
    world.pods = [
        pod
        for pod in world.pods
        if not (pod["metadata"]["name"].startswith(name) and pod["spec"]["nodeName"] == node)
        or "envoy" in pod["metadata"]["name"]
    ]
    run_gate(world, gate).expect("FAIL", f"no pod on {node}", waited=GRACE)


@pytest.mark.parametrize("gate", PER_NODE_GATES)
@pytest.mark.parametrize("node", ["", "foreign"])
def test_a_pod_on_an_unknown_node_is_named(world, gate, node):
    world.copy(COMPONENTS[gate][0], "stray")["spec"] = {"nodeName": node} if node else {}
    expect(world, gate, "FAIL", "pod `stray`", "is bound to")


@each_gate
@pytest.mark.parametrize(
    "body",
    [
        Reply(silent="no answer within 20 s"),
        Reply('{"kind":"Status","message":"no"}', rc=503),
        Reply('{"kind":"PodList"}'),
        Reply("No resources found in kube-system namespace.\n"),
        Reply('{"kind":"PodList","items":[{"metadata":{"name":"a"}}]}'),
    ],
)
def test_an_invalid_pod_list_is_unknown(world, gate, body):
    world.bodies = {select(COMPONENTS[gate][1]): body}
    run_gate(world, gate).expect("UNKNOWN", waited=0.0)


@pytest.mark.thorough
@each_gate
@pytest.mark.parametrize(
    ("part", "key"), [("metadata", "name"), ("spec", "nodeName"), ("status", "reason")]
)
def test_hostile_text_is_harmless(gate, part, key):
    world = broken(gate, phase="Failed")
    world.pod(COMPONENTS[gate][0])[part][key] = "\x1b[31m\n" * 99
    outcome = expect(world, gate, "FAIL")
    assert outcome.text.isprintable()
