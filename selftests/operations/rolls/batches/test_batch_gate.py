"""The gate `next.batch` on the embedded lab. agent-2 is reserved, and agent-3 asks to join it."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.rolls.cases.apps import build_app
from selftests.operations.rolls.cases.player import CLUSTERS
from selftests.operations.rolls.harness import serve_roll


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    cluster = load_inventory(CLUSTERS / "agents.yaml")
    with serve_roll(tmp_path_factory.mktemp("lab"), cluster) as served:
        yield served


def rebuild(lab, objects):
    """Rebuild the cluster with these objects, which its controllers then leave as they are."""
    path = lab.lab.run_directory / "objects.yaml"
    path.write_text(json.dumps({"name": "test", "objects": objects}))
    lab.lab.settings = replace(lab.lab.settings, scenarios=(load_scenario(path),))
    lab.reset()


def app(*agents, name="web", owner=None, pod_spec=None, operator=None):
    """Return the objects of an application with a pod on each of these agents, such as `2`."""
    pods = [f"agent-{agent}" if agent else "=Unschedulable" for agent in agents]
    items = list(build_app(f"shop/{name}", want=len(pods), pods=pods, owner=owner))
    for item in items:
        if item["kind"] == "Pod":
            item["merge"]["spec"] |= pod_spec or {}
        if item["kind"] == "Deployment" and operator:
            reference = {"apiVersion": "a.io/v1", "kind": operator, "name": "main", "uid": "1"}
            item["merge"]["metadata"]["ownerReferences"] = [reference]
    return items


def budget(healthy, required, name="web"):
    status = {
        "currentHealthy": healthy,
        "expectedPods": healthy,
        "desiredHealthy": required,
        "disruptionsAllowed": healthy - required,
    }
    merge = {"spec": {"selector": {"matchLabels": {"app": name}}}, "status": status}
    return [{"kind": "PodDisruptionBudget", "namespace": "shop", "name": name, "merge": merge}]


def volume(*agents, rebuilding=None):
    def build(kind, name, merge):
        return {"kind": kind, "namespace": "longhorn-system", "name": name, "merge": merge}

    items = [build("Volume", "data", {"status": {"robustness": "healthy"}})]
    for agent in agents:
        healthy_at = "" if agent == rebuilding else "2026-01-01T00:00:00Z"
        spec = {"volumeName": "data", "nodeID": f"agent-{agent}", "healthyAt": healthy_at}
        items.append(build("Replica", f"data-{agent}", {"spec": spec}))
    return items


def gpus(*agents):
    """Give each of these agents room for one pod of `NEEDS_GPU`."""
    merge = {"metadata": {"labels": {"gpu": "yes"}}, "status": {"allocatable": {"memory": "1Ti"}}}
    return [{"kind": "Node", "name": f"agent-{agent}", "merge": merge} for agent in agents]


NEEDS_GPU = {
    "nodeSelector": {"gpu": "yes"},
    "containers": [{"name": "app", "image": "a", "resources": {"requests": {"memory": "600Gi"}}}],
}


def reserve_agent_2(lab, objects, accepted=()):
    rebuild(lab, objects)
    lab.open_roll(settings={"parallel": 3}, accepted=dict.fromkeys(accepted, "by design"))
    for name in ("server-1", "agent-1"):
        lab.record(EventType.NODE_PASSED, name)
    result = lab.run_step("next", "agent-2", gates=["next.batch"])
    assert result.verdicts == {"next.batch": "PASS"}
    lab.record(EventType.RESERVED, "agent-2", facts=result.saved)


def ask_for_agent_3(lab):
    result = lab.run_step("next", "agent-3", gates=["next.batch"])
    assert result.verdicts["next.batch"] in {"PASS", "FAIL"}, result.failures
    return result.failures.get("next.batch", "")


FITTING = {
    "a replica is left": app(2, 3, 4),
    "two single replicas": app(2) + app(3, name="other"),
    "one pod of a StatefulSet": app(3, 4, 5, owner="StatefulSet"),
    "the budget of a StatefulSet allows two": app(1, 2, 3, 4, 5, owner="StatefulSet")
    + budget(5, 3),
    "a budget of other nodes is used up": app(4, 5) + budget(2, 2),
    "a DaemonSet": app(2, 3, owner="DaemonSet") + budget(2, 2),
    "a Job": app(2, 3, owner="Job"),
    "an application that was already down": app("2=CrashLoopBackOff", "3=CrashLoopBackOff"),
    "a volume keeps a replica": volume(2, 3, 4),
    "room for both": gpus(2, 3, 4, 5)
    + app(2, pod_spec=NEEDS_GPU)
    + app(3, name="other", pod_spec=NEEDS_GPU),
    "a pod that is tied to its node": gpus(3) + app(3, pod_spec=NEEDS_GPU),
}
NOT_FITTING = {
    "all replicas": (app(2, 3), "Deployment shop/web would have no Ready pod"),
    "all Ready replicas": (app(2, 3, "4=CrashLoopBackOff"), "no Ready pod"),
    "all replicas on the reserved agent": (app(2, 2), "no Ready pod"),
    "all replicas on the joining agent": (app(3, 3), "no Ready pod"),
    "two pods of a StatefulSet": (app(2, 3, 4, owner="StatefulSet"), "would lose 2 pods"),
    "two pods of an operator": (app(2, 3, 4, owner="Cluster"), "Cluster shop/web would lose 2"),
    "two Deployments of an operator": (
        app(2, name="mon-a", operator="Ceph")
        + app(3, name="mon-b", operator="Ceph")
        + app(4, name="mon-c", operator="Ceph"),
        "Ceph shop/main would lose 2 pods",
    ),
    "a budget without a drain": (app(2, 3, 4, 5) + budget(4, 3), "PodDisruptionBudget shop/web"),
    "every ingress pod": (app(2, 3, name="ingress-nginx", owner="DaemonSet"), "no Ready pod"),
    "every replica of a volume": (volume(2, 3), "no healthy replica"),
    "a volume's last replica is being rebuilt": (volume(2, 3, 4, rebuilding=4), "no healthy"),
    "a volume without known replicas": (volume(), "are unknown"),
    "room for one": (
        gpus(2, 3, 4) + app(2, pod_spec=NEEDS_GPU) + app(3, name="other", pod_spec=NEEDS_GPU),
        "no room for 1 pod",
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize("objects", FITTING.values(), ids=FITTING)
def test_an_agent_fits(lab, objects):
    reserve_agent_2(lab, objects)
    assert ask_for_agent_3(lab) == ""


@pytest.mark.thorough
@pytest.mark.parametrize(("objects", "expected"), NOT_FITTING.values(), ids=NOT_FITTING)
def test_an_agent_does_not_fit(lab, objects, expected):
    reserve_agent_2(lab, objects)
    assert expected in ask_for_agent_3(lab)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "objects",
    [app(3, 4, "5=CrashLoopBackOff") + budget(3, 2), app(3, 4, 5) + budget(2, 2)],
    ids=["only the pods forbid it", "only the status forbids it"],
)
def test_both_the_pods_and_the_status_of_a_budget_must_allow_the_batch(lab, objects):
    reserve_agent_2(lab, objects)
    assert "PodDisruptionBudget shop/web" in ask_for_agent_3(lab)


def evict_last_pod(objects):
    pods = [item for item in objects if item["kind"] == "Pod"]
    pods[-1]["merge"]["metadata"]["deletionTimestamp"] = "now-1h"
    return objects


DOWN = "5=NodeLost"
BESIDE_A_DEAD_AGENT = {
    "a quorum": (app(3, 4, DOWN, owner="StatefulSet"), "would lose 2 pods"),
    "a member fits nowhere": (app(3, 4, None, owner="Cluster"), "would lose 2 pods"),
    "the last instance": (app(3, DOWN), "no Ready pod"),
    "a budget": (app(3, 4, DOWN) + budget(2, 2), "PodDisruptionBudget shop/web"),
    "a volume": (volume(3, 5), "no healthy replica"),
    "an instance is left": (app(3, 4, DOWN), ""),
    "the pod was replaced": (evict_last_pod(app(3, DOWN)), ""),
    "nothing on the dead agent": (app(3, 3) + budget(2, 2), ""),
    "nothing on the next agent": (app(4, DOWN, DOWN, owner="StatefulSet"), ""),
}


def ask_beside_agent_5(lab, objects, *, is_dead=True, drains=True, **fields):
    rebuild(lab, objects)
    if is_dead:
        lab.apply({"faults": [{"node-dead": {"node": "agent-5"}}]})
    lab.create_roll(drains=drains, **fields)
    lab.roll.skip_nodes({"agent-5": "away for repair"})
    return "".join(lab.run_step("next", "agent-3", gates=["next.redundancy"]).failures.values())


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("objects", "expected"), BESIDE_A_DEAD_AGENT.values(), ids=BESIDE_A_DEAD_AGENT
)
def test_a_node_is_judged_together_with_a_skipped_one_that_is_down(lab, objects, expected):
    failure = ask_beside_agent_5(lab, objects)
    assert expected in failure if expected else failure == ""


@pytest.mark.thorough
@pytest.mark.parametrize("drains", [False, True])
def test_the_last_pod_of_an_add_on_stops_only_a_roll_that_would_stop_it(lab, drains):
    objects = list(build_app("kube-system/resolver", want=2, pods=["agent-3", f"agent-{DOWN}"]))
    assert ("kube-system/resolver" in ask_beside_agent_5(lab, objects, drains=drains)) is drains


@pytest.mark.thorough
def test_a_deployment_does_not_excuse_the_stateful_set_of_the_same_name(lab):
    deployment = app(3, DOWN)
    for item in deployment:
        if item["kind"] == "Pod":
            item["name"] += "-proxy"
    assert ask_beside_agent_5(lab, deployment, drains=False) == ""
    objects = deployment + app(3, 4, DOWN, owner="StatefulSet")
    assert "would lose 2 pods" in ask_beside_agent_5(lab, objects, drains=False)


def test_a_skipped_node_that_works_still_provides_its_replica(lab):
    assert ask_beside_agent_5(lab, app(3, 5), is_dead=False) == ""


@pytest.mark.thorough
def test_the_loss_of_one_workload_can_be_accepted(lab):
    objects = app(3, DOWN) + app(3, DOWN, name="other")
    failure = ask_beside_agent_5(lab, objects, accepted={"next.redundancy=shop/web": "announced"})
    assert "shop/other" in failure
    assert "shop/web" not in failure


@pytest.mark.thorough
def test_a_replica_on_a_node_that_is_down_is_no_survivor(lab):
    reserve_agent_2(lab, volume(2, 3, 4))
    lab.apply({"faults": [{"node-dead": {"node": "agent-4"}}]})
    assert "no healthy replica" in ask_for_agent_3(lab)


def test_an_agent_that_was_reserved_before_parallel_was_raised_may_have_lost_pods(lab):
    rebuild(
        lab,
        list(
            build_app("shop/db", owner="StatefulSet", pods=["=Unschedulable", "agent-3", "agent-4"])
        ),
    )
    lab.open_roll(settings={"parallel": 3})
    for name in ("server-1", "agent-1"):
        lab.record(EventType.NODE_PASSED, name)
    lab.record(EventType.RESERVED, "agent-2", facts={})
    assert "would lose 2 pods" in ask_for_agent_3(lab)


@pytest.mark.thorough
def test_a_pod_that_the_drain_has_removed_still_counts(lab):
    reserve_agent_2(lab, app(2, 3, 4, owner="Cluster"))
    lab.apply(lambda world: world.objects.delete("Pod", "shop", "web-0"))
    assert "would lose 2 pods" in ask_for_agent_3(lab)


@pytest.mark.thorough
@pytest.mark.parametrize(("agents", "fits"), [((3,), True), ((2, 3, 4), False)])
def test_accepting_a_budget_does_not_let_a_batch_break_it_further(lab, agents, fits):
    objects = app(*agents) + budget(len(agents), len(agents))
    reserve_agent_2(lab, objects, accepted=["before.budgets=shop/*"])
    assert (ask_for_agent_3(lab) == "") is fits


@pytest.mark.thorough
def test_only_a_reserved_agent_may_be_down(lab):
    def cordon(name):
        return {
            "objects": [{"kind": "Node", "name": name, "merge": {"spec": {"unschedulable": True}}}]
        }

    def list_failures():
        return lab.run_step("next", "agent-3", gates=["next.nodes"]).failures.get("next.nodes", "")

    reserve_agent_2(lab, [])
    lab.apply(cordon("agent-2"), cordon("agent-4"))
    assert "agent-4 has been cordoned" in list_failures()
    assert "agent-2" not in list_failures()


@pytest.mark.parametrize(
    ("accepted", "verdict"), [({}, "FAIL"), ({"before.parallel": "x"}, "PASS")]
)
def test_custom_checks_with_batches_need_an_acceptance(lab, accepted, verdict):
    lab.create_roll(settings={"parallel": 2, "checks": True}, accepted=accepted)
    assert lab.run_step("before", gates=["before.parallel"]).verdicts == {
        "before.parallel": verdict
    }
