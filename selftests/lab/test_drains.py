"""Drains, evictions and budgets of the lab beside the captures."""

import re

import pytest

from selftests.lab.captures import load
from selftests.lab.living import POD, living
from selftests.lab.world import KUBECTL, ask, world_at

CP, NODE = "rke-cp01", "rke-platform01"
DRAIN = f"drain {NODE} --ignore-daemonsets --delete-emptydir-data"
CAPTURES = load("drain")
UI = ("pdb-forbids", {"label": "k8s-app=hubble-ui", "name": "ui"})
RELAY = "k8s-app=hubble-relay"


def lines(text):
    """Without names of pods and nodes, in any order, each line once."""
    text = re.sub(r"(default|kube-system)/[a-z0-9-]+|web-[a-z0-9-]+", "POD", text)
    text = re.sub(r"hubble-[a-z0-9-]+|by-hand|bare|scratch-[a-z0-9-]+|nothing-may-go", "POD", text)
    text = re.sub(r"rke-platform0\d", "NODE", text).replace('"kube-system"', '"default"')
    return sorted(set(re.sub(r"\[error.*\]|reached: [0-9.]+s", "…", text).splitlines()))


def same(said, label):
    capture = CAPTURES[label]
    assert said.rc == capture.rc
    assert lines(said.out) == lines(capture.out)
    err = re.sub(r"Warning: ignoring DaemonSet-managed Pods: .*\n", "", said.err)
    assert "nil" not in err
    assert lines(err) == lines(capture.err)


def on(lab, node):
    """What a drain leaves behind there that it should not."""
    return {
        pod["metadata"]["name"]
        for pod in lab.store.select("Pod", node_name=node)
        if (pod["metadata"].get("ownerReferences") or [{}])[0].get("kind")
        not in ("DaemonSet", "Node")
    }


@living(phase="w")
async def test_a_drain_empties_the_node_and_its_pods_come_back_elsewhere(lab):
    label = {"k8s-app": "hubble-relay"}
    before = {pod["metadata"]["uid"] for pod in lab.store.select("Pod", None, label)}
    same(await lab.kubectl(CP, DRAIN), "drained")
    assert on(lab, NODE) == set()
    node = lab.node(NODE)
    assert node["spec"]["unschedulable"]
    assert [each["key"] for each in node["spec"]["taints"]] == ["node.kubernetes.io/unschedulable"]
    assert "Ready,SchedulingDisabled" in (await lab.kubectl(CP, f"get node {NODE}")).out

    def back():
        found = lab.store.peek("Deployment", "kube-system", "hubble-relay")
        pods = lab.store.select("Pod", None, label)
        uids = {pod["metadata"]["uid"] for pod in pods}
        return found["status"].get("readyReplicas") == 1 and not uids & before

    await lab.until(back)
    assert on(lab, NODE) == set()
    same(await lab.kubectl(CP, DRAIN), "drained already")
    same(await lab.kubectl(CP, f"uncordon {NODE}"), "uncordoned")
    same(await lab.kubectl(CP, f"uncordon {NODE}"), "uncordoned already")
    node = lab.node(NODE)
    assert "unschedulable" not in node["spec"]
    assert "taints" not in node["spec"]


@living(("unmanaged-pod", NODE), phase="w")
async def test_an_unmanaged_pod_is_refused_and_the_node_stays_cordoned(lab):
    same(await lab.kubectl(CP, DRAIN), "unmanaged")
    assert lab.node(NODE)["spec"]["unschedulable"]
    assert "by-hand" in on(lab, NODE)
    said = await lab.kubectl(CP, f"{DRAIN} --force")
    assert said.rc == 0
    assert "deleting Pods that declare no controller: default/by-hand" in said.err


@living(("pdb-forbids", RELAY), UI, phase="w")
async def test_a_budget_holds_a_drain_until_its_limit(lab):
    said = await lab.kubectl(CP, f"{DRAIN} --timeout=200ms")
    same(said, "held by a budget")
    assert said.out.count("evicting pod kube-system/hubble-relay") > 2
    assert any(name.startswith("hubble-relay") for name in on(lab, NODE))


@living(("emptydir-pod", NODE), phase="w")
async def test_scratch_is_only_emptied_if_that_is_said(lab):
    said = await lab.kubectl(CP, f"drain {NODE} --ignore-daemonsets")
    assert said.rc == 1
    assert "local storage (use --delete-emptydir-data to override): default/scratch" in said.err
    assert (await lab.kubectl(CP, DRAIN)).rc == 0
    await lab.until(lambda: bool(lab.store.select("Pod", "default")))
    pods = lab.store.select("Pod", "default")
    assert {pod["spec"].get("nodeName") for pod in pods} & {NODE} == set()


@living(("eviction-accepted-but-pod-stays", RELAY), phase="w")
async def test_an_accepted_eviction_is_not_a_pod_that_is_gone(lab):
    said = await lab.kubectl(CP, f"{DRAIN} --timeout=200ms")
    assert said.rc == 1
    assert 'error when waiting for pod "hubble-relay' in said.err
    assert "global timeout reached: 0.2s" in said.err
    assert any(name.startswith("hubble-relay") for name in on(lab, NODE))


@living("drained-node-stays-cordoned", phase="w")
async def test_an_uncordon_that_does_nothing(lab):
    await lab.kubectl(CP, f"cordon {NODE}")
    assert (await lab.kubectl(CP, f"uncordon {NODE}")).out == f"node/{NODE} uncordoned\n"
    assert lab.node(NODE)["spec"]["unschedulable"]


@living(phase="w")
async def test_a_budget_counts_and_answers_429(lab):
    def status():
        return lab.store.peek("PodDisruptionBudget", "default", "web")["status"]

    def evict(name):
        body = {"kind": "Eviction", "apiVersion": "policy/v1", "metadata": {"name": name}}
        return lab.request("POST", f"{POD}/{name}/eviction", body)

    for name in "abc":
        lab.pod(name, "sleep", "60", labels={"app": "web"})
        await lab.phase(name, "Running")
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
    lab.make(budgets, "web", minAvailable=2, selector={"matchLabels": {"app": "web"}})
    await lab.until(lambda: status()["currentHealthy"] == 3)
    assert (status()["desiredHealthy"], status()["disruptionsAllowed"]) == (2, 1)
    assert [evict(name).status for name in "ab"] == [201, 429]
    refusal = evict("b").json_body
    assert refusal["reason"] == "TooManyRequests"
    assert refusal["message"] == "Cannot evict pod as it would violate the pod's disruption budget."
    why = "The disruption budget web needs 2 healthy pods and has 2 currently"
    assert refusal["details"] == {"causes": [{"message": why, "reason": "DisruptionBudget"}]}
    await lab.gone("Pod", "default", "a")
    await lab.until(lambda: status()["expectedPods"] == 2)
    assert evict("nosuch").status == 404


@living(phase="w")
async def test_a_drain_of_no_node(lab):
    same(await lab.kubectl(CP, "drain nosuch --ignore-daemonsets"), "no such node")


@pytest.mark.parametrize("label", ["wait for no such pod", "wait for nothing", "run"])
@living(phase="w")
async def test_other_verbs(lab, label):
    capture = CAPTURES[label]
    said = await lab.kubectl(CP, capture.command.removeprefix("kubectl "))
    assert (said.rc, said.out, said.err) == (capture.rc, capture.out, capture.err)


@pytest.mark.parametrize(
    "words",
    [
        "wait pod/p",
        "label no a b c=d",
        "get nodes -o jsonpath={.kind}",
        "get node rke-cp01 -o jsonpath={.status.addresses[0]}",
        "logs deploy/d",
        "describe po p",
    ],
)
def test_what_kubectl_does_not_play_is_refused_and_logged(words):
    said = ask(world_at("b"), CP, f"{KUBECTL} {words}")
    assert (said.rc, said.out, said.known) == (1, "", False)
