"""The components of kube-system: D2.coredns to D2.kube-proxy."""

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.deciding import decide
from selftests.components.joined import NODES, joined, select
from selftests.components.world import Reply

# Gate, a pod of it, the selector that the runbook has.
COMPONENTS = {
    "D2.coredns": ("coredns-", "k8s-app=kube-dns"),
    "D2.autoscaler": ("autoscaler-", "k8s-app=kube-dns-autoscaler"),
    "D2.metrics": ("metrics-", "app=rke2-metrics-server"),
    "D2.operator": ("operator-", "io.cilium/app=operator"),
    "D2.relay": ("relay-", "k8s-app=hubble-relay"),
    "D2.agents": ("cilium-", "k8s-app=cilium"),
    "D2.kube-proxy": ("kube-proxy-", "component=kube-proxy"),
}
ON_EACH = ("D2.agents", "D2.kube-proxy")
SINCE = "2026-11-30T11:48:02Z"
GRACE = 300
LOOPS = {"restartCount": 12, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
each_gate = pytest.mark.parametrize("gate", COMPONENTS)
world = pytest.fixture(joined, name="world")


def condition(status, kind="Ready", **more):
    return {"conditions": [{"type": kind, "status": status, "lastTransitionTime": SINCE, **more}]}


def broken(gate, **status):
    world = joined()
    world.pod(COMPONENTS[gate][0])["status"] |= status
    return world


@each_gate
def test_a_healthy_component_passes_at_once(gate):
    decided = decide(joined(), gate).expect("PASS", waited=0.0)
    assert decided.facts["pods"]


@each_gate
def test_a_selector_that_finds_nothing_fails_and_is_named(gate):
    """The chart lost its label, or another namespace has such a pod (traps, row 23)."""
    name, selector = COMPONENTS[gate]
    world = joined()
    world.copy(name, f"{name}elsewhere", namespace="default")
    for pod in world.pods:
        key, value = selector.split("=")
        labels = pod["metadata"]["labels"]
        if labels.get(key) == value and pod["metadata"]["namespace"] == "kube-system":
            labels[key] = f"{value}-2"
    decided = decide(world, gate).expect("FAIL", waited=GRACE)
    assert f"no pod in kube-system has the label {selector}; next: " in decided.text[:400]


@each_gate
@pytest.mark.parametrize(
    ("status", "says"),
    [
        (
            condition("False") | {"containerStatuses": [{"name": "main", "ready": False, **LOOPS}]},
            f"Running, not Ready since {SINCE}, container main (CrashLoopBackOff), 12 restarts",
        ),
        (
            condition("False", "PodScheduled", reason="Unschedulable")
            | {"phase": "Pending", "containerStatuses": []},
            f"Pending (Unschedulable) since {SINCE}",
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
            # The node is dead: only the node controller's condition tells of it.
            condition("False"),
            f"Running, not Ready since {SINCE}, all containers ready but condition Ready False",
        ),
        (condition("Unknown"), "all containers ready but condition Ready Unknown"),
        ({"conditions": []}, "all containers ready but condition Ready absent"),
    ],
)
def test_a_pod_that_is_not_healthy_fails(gate, status, says):
    world = broken(gate, **status)
    pod = world.pod(COMPONENTS[gate][0])
    decided = decide(world, gate).expect("FAIL", waited=GRACE)
    summary = decided.text[:400]
    assert f"pod `{pod['metadata']['name']}` on {pod['spec']['nodeName']} is " in summary
    assert says in summary
    assert "next: kubectl -n kube-system " in summary


@each_gate
def test_a_terminating_pod_is_no_healthy_one(world, gate):
    world.pod(COMPONENTS[gate][0])["metadata"] |= {
        "deletionTimestamp": "2026-11-30T11:48:32Z",
        "deletionGracePeriodSeconds": 30,
    }
    expect(world, gate, "FAIL", f"is Terminating since {SINCE}")


@each_gate
def test_what_recovers_within_the_grace_time_passes(gate):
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
def test_the_least_number(world, gate, verdict):
    name = world.pod(COMPONENTS[gate][0])["metadata"]["name"]
    world.remove(name)
    decided = expect(world, gate, verdict)
    if gate == "D2.operator":
        assert "1 of at least 2 pods with the label io.cilium/app=operator" in decided.text


@pytest.mark.parametrize("gate", ON_EACH)
def test_two_on_one_node_are_not_one_on_each(world, gate):
    """As many pods as nodes, all of them Running and Ready."""
    pods = [pod for pod in world.pods if pod["metadata"]["name"].startswith(COMPONENTS[gate][0])]
    moved = next(pod for pod in pods if pod["spec"]["nodeName"] == "rke-platform03")
    moved["spec"]["nodeName"] = "rke-platform02"
    expect(
        world, gate, "FAIL", "2 pods on rke-platform02, expected one", "no pod on rke-platform03"
    )


@pytest.mark.parametrize("gate", ON_EACH)
def test_a_leftover_beside_its_successor_is_named(world, gate):
    world.copy(COMPONENTS[gate][0], "left-over", deletionTimestamp=SINCE)
    expect(world, gate, "FAIL", f"`left-over` (Terminating since {SINCE})")


@pytest.mark.parametrize("gate", ON_EACH)
@pytest.mark.parametrize("node", [NODES[0], NODES[-1]])
def test_a_node_without_one_is_named(world, gate, node):
    """Also after a restart, when the mirror of kube-proxy's static pod is missing (row 22)."""
    name = COMPONENTS[gate][0]
    world.pods = [
        pod
        for pod in world.pods
        if not (pod["metadata"]["name"].startswith(name) and pod["spec"]["nodeName"] == node)
        or "envoy" in pod["metadata"]["name"]
    ]
    decide(world, gate).expect("FAIL", f"no pod on {node}", waited=GRACE)


@pytest.mark.parametrize("gate", ON_EACH)
@pytest.mark.parametrize("node", ["", "foreign"])
def test_one_elsewhere_is_named(world, gate, node):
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
def test_what_is_no_list_of_pods_is_unknown(world, gate, body):
    world.bodies = {select(COMPONENTS[gate][1]): body}
    decide(world, gate).expect("UNKNOWN", waited=0.0)


@each_gate
@pytest.mark.parametrize(
    ("part", "key"), [("metadata", "name"), ("spec", "nodeName"), ("status", "reason")]
)
def test_hostile_text_is_harmless(gate, part, key):
    world = broken(gate, phase="Failed")
    world.pod(COMPONENTS[gate][0])[part][key] = "\x1b[31m\n" * 99
    decided = expect(world, gate, "FAIL")
    assert decided.text.isprintable()
