"""What becomes of a node's Ready condition, its taints and its pods' readiness."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.builders import (
    CNI_NOT_INITIALIZED_MESSAGE,
    NO_PRESSURE_CONDITIONS,
    READY_CONDITION,
)
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.cluster.kubelet import pod_status
from rke2_acceptance.lab.cluster.pod_index import is_pod_finished
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.phase import Phase

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
    from rke2_acceptance.lab.model.world import World

_NETWORK_NOT_READY_FIELDS = {"message": CNI_NOT_INITIALIZED_MESSAGE, "reason": "KubeletNotReady"}
_STATUS_UNKNOWN_FIELDS = {
    "message": "Kubelet stopped posting node status.",
    "reason": "NodeStatusUnknown",
}


def schedule_node_readiness(world: World) -> None:
    """In phase D the workers have joined just now: NotReady until their Cilium agents run."""
    store, late = world.objects, dict(world.faults.ready_delay_seconds)
    if world.phase is Phase.D:
        for index, machine in enumerate(world.layout.workers):
            # One after the other, as the playbook joins them; a hundred do not take ten times.
            late.setdefault(
                machine.name, world.delays.cni_start + min(index, 4) * world.delays.cni_start / 4
            )
    marks = (taints.NOT_READY, taints.UNREACHABLE, taints.AGENT_NOT_READY)
    for name, wait in late.items():
        node = store.peek("Node", "", name) or {}
        states = [
            conditions.get_condition_status(each, "Ready")
            for each in (node, *list_cilium_agent_pods(store, name))
        ]
        # A node that a scenario has made unwell stays as it is.
        if states == ["True", "True"] and not any(taints.has_taint(node, key) for key in marks):
            mark_node_awaiting_cilium(world, name)
            schedule_action(world, wait, start_cilium_and_mark_ready, name)
    for name, (up, down) in world.faults.flapping_nodes.items():
        schedule_action(world, up, flap_node_readiness, name, up, down)


def mark_node_ready(world: World, store: ObjectStore, name: str) -> None:
    """The kubelet says that its node is Ready; the controllers take their taints away."""
    _post_ready_condition(
        world, store, name, is_ready=True, reason=READY_CONDITION[0], message=READY_CONDITION[1]
    )
    if name not in world.faults.stuck_taint_nodes:
        taints.remove_taints(store, name, taints.NOT_READY, taints.UNREACHABLE)


def mark_node_not_ready(world: World, store: ObjectStore, name: str, **extra_fields: str) -> None:
    """The kubelet says that its node is not Ready, without a reason because of its network."""
    _post_ready_condition(
        world, store, name, is_ready=False, **(extra_fields or _NETWORK_NOT_READY_FIELDS)
    )
    taints.remove_taints(store, name, taints.UNREACHABLE)
    taints.add_taint(store, name, taints.NOT_READY, *taints.BLOCKING_EFFECTS)


def _post_ready_condition(
    world: World, store: ObjectStore, name: str, *, is_ready: bool, **extra_fields: str
) -> None:
    if node := store.get("Node", "", name):
        for kind, (reason, text) in NO_PRESSURE_CONDITIONS.items():
            if conditions.get_condition_status(node, kind) == "Unknown":
                conditions.set_condition(
                    node, kind, world.now(), value=False, reason=reason, message=text
                )
        conditions.set_condition(node, "Ready", world.now(), value=is_ready, **extra_fields)
        store.put(node)


def mark_node_unreachable(world: World, store: ObjectStore, name: str) -> None:
    """Nobody heard of the kubelet for its grace time."""
    node = store.get("Node", "", name)
    if node is None:
        return
    for kind in (*NO_PRESSURE_CONDITIONS, "Ready"):
        conditions.set_condition(node, kind, world.now(), value=None, **_STATUS_UNKNOWN_FIELDS)
    store.put(node)
    taints.remove_taints(store, name, taints.NOT_READY)
    taints.add_taint(store, name, taints.UNREACHABLE, *taints.BLOCKING_EFFECTS)
    for pod in store.select("Pod", node_name=name):
        if conditions.get_condition_status(pod, "Ready") == "True":
            # The node controller knows no more than that; the containers' own states stay.
            conditions.set_condition(pod, "Ready", world.now(), value=False)
            store.put(pod)


def restore_pod_readiness(world: World, store: ObjectStore, node_name: str) -> None:
    """The kubelet of a node whose containers went on says again what is ready there."""
    for pod in store.select("Pod", node_name=node_name):
        statuses = pod["status"].get("containerStatuses", [])
        if statuses and all(each["ready"] for each in statuses) and not is_pod_finished(pod):
            conditions.set_condition(pod, "Ready", world.now(), value=True)
            store.put(pod)


def mark_node_awaiting_cilium(world: World, name: str) -> None:
    """The node is NotReady since its Cilium agent does not run; the operator taints it."""
    mark_node_not_ready(world, world.objects, name)
    for pod in list_cilium_agent_pods(world.objects, name):
        pod_status.mark_containers_waiting(pod, pod_status.CONTAINER_CREATING, "", world.now())
        world.objects.put(pod)
    taints.add_taint(world.objects, name, taints.AGENT_NOT_READY, "NoSchedule")


def start_cilium_and_mark_ready(world: World, node_name: str) -> None:
    """Its agent runs, if nothing keeps it from it, and the node is Ready."""
    pods, trouble = list_cilium_agent_pods(world.objects, node_name), world.faults
    for pod in pods:
        if trouble.should_crash(pod):
            text = "back-off 5m0s restarting failed container=cilium-agent"
            pod_status.mark_containers_waiting(pod, "CrashLoopBackOff", text, world.now())
        else:
            pod_status.mark_pod_running(pod, world.now())
        world.objects.put(pod)
    if not any(map(trouble.should_crash, pods)) and node_name not in trouble.stuck_taint_nodes:
        taints.remove_taints(world.objects, node_name, taints.AGENT_NOT_READY)
    mark_node_ready(world, world.objects, node_name)


def list_cilium_agent_pods(store: ObjectStore, node_name: str) -> list[KubeObject]:
    """The node's Cilium agents, to be changed and put back."""
    pods = store.select("Pod", "kube-system", {"k8s-app": "cilium"}, node_name)
    return [
        pod for pod in pods if pod_status.get_container_statuses(pod) and not is_pod_finished(pod)
    ]


def flap_node_readiness(
    world: World, name: str, ready_seconds: float, not_ready_seconds: float
) -> None:
    """Let the node be NotReady and Ready in turn, for ever."""
    mark_node_not_ready(
        world, world.objects, name, message="PLEG is not healthy", reason="KubeletNotReady"
    )
    schedule_action(
        world, not_ready_seconds, _flap_back_to_ready, name, ready_seconds, not_ready_seconds
    )


def _flap_back_to_ready(
    world: World, name: str, ready_seconds: float, not_ready_seconds: float
) -> None:
    mark_node_ready(world, world.objects, name)
    schedule_action(
        world, ready_seconds, flap_node_readiness, name, ready_seconds, not_ready_seconds
    )
