"""Tests that drains, evictions and PodDisruptionBudgets match the captures."""

import re

import pytest

from selftests.lab.captures import load_captures
from selftests.lab.live_world import POD, live_test
from selftests.lab.world import KUBECTL, ask, world_at

CP, NODE = "rke-cp01", "rke-platform01"
DRAIN = f"drain {NODE} --ignore-daemonsets --delete-emptydir-data"
CAPTURES = load_captures("drain")
UI = ("pdb-forbids", {"label": "k8s-app=hubble-ui", "name": "ui"})


def normalize_lines(text):
    """Return the distinct lines, sorted, with placeholders for the names of pods and nodes."""
    text = re.sub(r"(default|kube-system)/[a-z0-9-]+|web-[a-z0-9-]+", "POD", text)
    text = re.sub(r"hubble-[a-z0-9-]+|by-hand|bare|scratch-[a-z0-9-]+|nothing-may-go", "POD", text)
    text = re.sub(r"rke-platform0\d", "NODE", text).replace('"kube-system"', '"default"')
    return sorted(set(re.sub(r"\[error.*\]|reached: [0-9.]+s", "…", text).splitlines()))


def assert_matches_capture(result, label):
    capture = CAPTURES[label]
    assert result.rc == capture.rc
    assert normalize_lines(result.out) == normalize_lines(capture.out)
    err = re.sub(r"Warning: ignoring DaemonSet-managed Pods: .*\n", "", result.err)
    assert "nil" not in err
    assert normalize_lines(err) == normalize_lines(capture.err)


def evictable_pods(lab, node):
    """Return the names of the node's pods that a drain should evict."""
    return {
        pod["metadata"]["name"]
        for pod in lab.store.select("Pod", node_name=node)
        if (pod["metadata"].get("ownerReferences") or [{}])[0].get("kind")
        not in ("DaemonSet", "Node")
    }


@live_test(phase="w")
async def test_a_drain_empties_the_node_and_its_pods_come_back_elsewhere(lab):
    label = {"k8s-app": "hubble-ui"}
    before = {pod["metadata"]["uid"] for pod in lab.store.select("Pod", None, label)}
    assert_matches_capture(await lab.kubectl(CP, DRAIN), "drained")
    assert evictable_pods(lab, NODE) == set()
    node = lab.get_node(NODE)
    assert node["spec"]["unschedulable"]
    assert [taint["key"] for taint in node["spec"]["taints"]] == [
        "node.kubernetes.io/unschedulable"
    ]
    assert "Ready,SchedulingDisabled" in (await lab.kubectl(CP, f"get node {NODE}")).out

    def is_replaced():
        deployment = lab.store.peek("Deployment", "kube-system", "hubble-ui")
        pods = lab.store.select("Pod", None, label)
        uids = {pod["metadata"]["uid"] for pod in pods}
        return deployment["status"].get("readyReplicas") == 1 and not uids & before

    await lab.wait_until(is_replaced)
    assert evictable_pods(lab, NODE) == set()
    assert_matches_capture(await lab.kubectl(CP, DRAIN), "drained already")
    assert_matches_capture(await lab.kubectl(CP, f"uncordon {NODE}"), "uncordoned")
    assert_matches_capture(await lab.kubectl(CP, f"uncordon {NODE}"), "uncordoned already")
    node = lab.get_node(NODE)
    assert "unschedulable" not in node["spec"]
    assert "taints" not in node["spec"]


@live_test(("unmanaged-pod", NODE), phase="w")
async def test_an_unmanaged_pod_is_refused_and_the_node_stays_cordoned(lab):
    assert_matches_capture(await lab.kubectl(CP, DRAIN), "unmanaged")
    assert lab.get_node(NODE)["spec"]["unschedulable"]
    assert "by-hand" in evictable_pods(lab, NODE)
    result = await lab.kubectl(CP, f"{DRAIN} --force")
    assert result.rc == 0
    assert "deleting Pods that declare no controller: default/by-hand" in result.err


@live_test(
    ("emptydir-pod", {"node": NODE, "name": "web"}),
    ("pdb-forbids", {"label": "app=web", "namespace": "default"}),
    UI,
    phase="w",
)
async def test_a_budget_blocks_a_drain_until_it_times_out(lab):
    result = await lab.kubectl(CP, f"{DRAIN} --timeout=200ms")
    assert_matches_capture(result, "held by a budget")
    assert result.out.count("evicting pod kube-system/hubble-ui") > 2
    assert any(name.startswith("hubble-ui") for name in evictable_pods(lab, NODE))


@live_test(("emptydir-pod", NODE), phase="w")
async def test_emptydir_data_is_deleted_only_with_the_flag(lab):
    result = await lab.kubectl(CP, f"drain {NODE} --ignore-daemonsets")
    assert result.rc == 1
    assert "local storage (use --delete-emptydir-data to override): default/scratch" in result.err
    assert (await lab.kubectl(CP, DRAIN)).rc == 0
    await lab.wait_until(lambda: bool(lab.store.select("Pod", "default")))
    pods = lab.store.select("Pod", "default")
    assert {pod["spec"].get("nodeName") for pod in pods} & {NODE} == set()


@live_test(("eviction-accepted-but-pod-stays", "k8s-app=hubble-ui"), phase="w")
async def test_a_drain_times_out_if_an_evicted_pod_stays(lab):
    result = await lab.kubectl(CP, f"{DRAIN} --timeout=200ms")
    assert result.rc == 1
    assert 'error when waiting for pod "hubble-ui' in result.err
    assert "to terminate: context deadline exceeded" in result.err
    assert any(name.startswith("hubble-ui") for name in evictable_pods(lab, NODE))


@live_test("drained-node-stays-cordoned", phase="w")
async def test_an_uncordon_that_does_nothing(lab):
    await lab.kubectl(CP, f"cordon {NODE}")
    assert (await lab.kubectl(CP, f"uncordon {NODE}")).out == f"node/{NODE} uncordoned\n"
    assert lab.get_node(NODE)["spec"]["unschedulable"]


@live_test(phase="w")
async def test_a_budget_counts_pods_and_returns_429(lab):
    def status():
        return lab.store.peek("PodDisruptionBudget", "default", "web")["status"]

    def evict(name):
        body = {"kind": "Eviction", "apiVersion": "policy/v1", "metadata": {"name": name}}
        return lab.request("POST", f"{POD}/{name}/eviction", body)

    for name in "abc":
        lab.create_pod(name, "sleep", "60", labels={"app": "web"})
        await lab.wait_for_phase(name, "Running")
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
    lab.create(budgets, "web", minAvailable=2, selector={"matchLabels": {"app": "web"}})
    await lab.wait_until(lambda: status()["currentHealthy"] == 3)
    assert (status()["desiredHealthy"], status()["disruptionsAllowed"]) == (2, 1)
    assert [evict(name).status for name in "ab"] == [201, 429]
    error = evict("b").json_body
    assert error["reason"] == "TooManyRequests"
    assert error["message"] == "Cannot evict pod as it would violate the pod's disruption budget."
    message = "The disruption budget web needs 2 healthy pods and has 2 currently"
    assert error["details"] == {"causes": [{"message": message, "reason": "DisruptionBudget"}]}
    await lab.wait_until_deleted("Pod", "default", "a")
    await lab.wait_until(lambda: status()["expectedPods"] == 2)
    assert evict("nosuch").status == 404


@live_test(phase="w")
async def test_draining_an_unknown_node_fails(lab):
    assert_matches_capture(
        await lab.kubectl(CP, "drain nosuch --ignore-daemonsets"), "no such node"
    )


@pytest.mark.parametrize("label", ["wait for no such pod", "wait for nothing", "run"])
@live_test(phase="w")
async def test_other_verbs(lab, label):
    capture = CAPTURES[label]
    result = await lab.kubectl(CP, capture.command.removeprefix("kubectl "))
    assert (result.rc, result.out, result.err) == (capture.rc, capture.out, capture.err)


@pytest.mark.parametrize(
    "arguments",
    [
        "wait pod/p",
        "label no a b c=d",
        "get nodes -o jsonpath={.kind}",
        "get node rke-cp01 -o jsonpath={.status.addresses[0]}",
        "logs deploy/d",
        "describe po p",
    ],
)
def test_unsupported_kubectl_commands_fail_and_are_logged(arguments):
    result = ask(world_at("b"), CP, f"{KUBECTL} {arguments}")
    assert (result.rc, result.out, result.known) == (1, "", False)
