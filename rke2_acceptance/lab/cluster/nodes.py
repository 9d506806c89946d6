"""Updates of a node's Ready condition, its taints and the readiness of its pods."""

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import (
    CNI_NOT_INITIALIZED_MESSAGE,
    NO_PRESSURE_CONDITIONS,
    READY_CONDITION,
)
from rke2_acceptance.lab.cluster import conditions, pod_status
from rke2_acceptance.lab.cluster.cni import CNI_AGENTS
from rke2_acceptance.lab.cluster.pod_index import is_pod_finished
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.phase import Phase
lazy from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
lazy from rke2_acceptance.lab.model.world import World

FLAP_DETECTION_SECONDS = 1.5
"""How long a flapping node must be watched for its transition time to change for certain.

The API's timestamps have whole seconds, so two samples within a second can miss a flap.
"""

_NETWORK_NOT_READY_FIELDS = {"message": CNI_NOT_INITIALIZED_MESSAGE, "reason": "KubeletNotReady"}
STATUS_UNKNOWN_FIELDS = {
    "message": "Kubelet stopped posting node status.",
    "reason": "NodeStatusUnknown",
}


def schedule_node_readiness(world: World) -> None:
    """Schedule when late nodes become Ready and when flapping nodes change state.

    In phase D the workers have just joined, so they are NotReady until their Cilium agents run.
    """
    store, ready_delays = world.objects, dict(world.faults.ready_delay_seconds)
    if world.phase is Phase.D:
        for index, machine in enumerate(world.layout.workers):
            # The playbook joins workers one by one. The delay is capped to keep large labs fast.
            ready_delays.setdefault(
                machine.name, world.delays.cni_start + min(index, 4) * world.delays.cni_start / 4
            )
    taint_keys = (taints.NOT_READY, taints.UNREACHABLE, taints.AGENT_NOT_READY)
    for name, wait in ready_delays.items():
        node = store.peek("Node", "", name) or {}
        states = [
            conditions.get_condition_status(item, "Ready")
            for item in (node, *list_cni_agent_pods(world, name))
        ]
        # Leave a node alone if a scenario has made it unhealthy.
        if states == ["True", "True"] and not any(
            taints.has_taint(node, key) for key in taint_keys
        ):
            mark_node_awaiting_cni(world, name)
            schedule_action(world, wait, start_cni_and_mark_ready, name)
    # The first flap comes at once, or a fast run would see a node that has long been Ready.
    for name, (up, down) in world.faults.flapping_nodes.items():
        flap_node_readiness(world, name, up, down)


def mark_node_ready(world: World, store: ObjectStore, name: str) -> None:
    """Mark the node Ready and remove its not-ready and unreachable taints."""
    _post_ready_condition(
        world, store, name, is_ready=True, reason=READY_CONDITION[0], message=READY_CONDITION[1]
    )
    if name not in world.faults.stuck_taint_nodes:
        taints.remove_taints(store, name, taints.NOT_READY, taints.UNREACHABLE)


def mark_node_not_ready(world: World, store: ObjectStore, name: str, **extra_fields: str) -> None:
    """Mark the node NotReady and taint it. The default reason is a missing network."""
    _post_ready_condition(
        world, store, name, is_ready=False, **(extra_fields or _NETWORK_NOT_READY_FIELDS)
    )
    taints.remove_taints(store, name, taints.UNREACHABLE)
    taints.add_taint(store, name, taints.NOT_READY, *taints.BLOCKING_EFFECTS)


def _post_ready_condition(
    world: World, store: ObjectStore, name: str, *, is_ready: bool, **extra_fields: str
) -> None:
    """Set the node's Ready condition and reset its Unknown pressure conditions to False."""
    if node := store.get("Node", "", name):
        for kind, (reason, text) in NO_PRESSURE_CONDITIONS.items():
            if conditions.get_condition_status(node, kind) == "Unknown":
                conditions.set_condition(
                    node, kind, world.now(), value=False, reason=reason, message=text
                )
        conditions.set_condition(node, "Ready", world.now(), value=is_ready, **extra_fields)
        store.put(node)


def mark_node_unreachable(world: World, store: ObjectStore, name: str) -> None:
    """Set the node's conditions to Unknown, taint it, and mark its pods not Ready."""
    node = store.get("Node", "", name)
    if node is None:
        return
    for kind in (*NO_PRESSURE_CONDITIONS, "Ready"):
        conditions.set_condition(node, kind, world.now(), value=None, **STATUS_UNKNOWN_FIELDS)
    store.put(node)
    taints.remove_taints(store, name, taints.NOT_READY)
    taints.add_taint(store, name, taints.UNREACHABLE, *taints.BLOCKING_EFFECTS)
    mark_pods_not_ready(world, store, name)


def mark_pods_not_ready(world: World, store: ObjectStore, node_name: str) -> None:
    """Mark the pods of a node that does not report as not Ready, as the node controller does."""
    for pod in store.select("Pod", node_name=node_name):
        if conditions.get_condition_status(pod, "Ready") == "True":
            # The node controller changes only this condition, not the container states.
            conditions.set_condition(pod, "Ready", world.now(), value=False)
            store.put(pod)


def restore_pod_readiness(world: World, store: ObjectStore, node_name: str) -> None:
    """Mark the node's pods Ready again if all their containers are still ready."""
    for pod in store.select("Pod", node_name=node_name):
        statuses = pod["status"].get("containerStatuses", [])
        if statuses and all(status["ready"] for status in statuses) and not is_pod_finished(pod):
            conditions.set_condition(pod, "Ready", world.now(), value=True)
            store.put(pod)


def mark_node_awaiting_cni(world: World, name: str) -> None:
    """Mark the node NotReady and taint it because its CNI agent is not running."""
    mark_node_not_ready(world, world.objects, name)
    for pod in list_cni_agent_pods(world, name):
        pod_status.mark_containers_waiting(pod, pod_status.CONTAINER_CREATING, "", world.now())
        world.objects.put(pod)
    if world.layout.cni is Cni.CILIUM:
        taints.add_taint(world.objects, name, taints.AGENT_NOT_READY, "NoSchedule")


def start_cni_and_mark_ready(world: World, node_name: str) -> None:
    """Start the node's CNI agent, unless a fault crashes it, and mark the node Ready."""
    pods, faults = list_cni_agent_pods(world, node_name), world.faults
    for pod in pods:
        if faults.should_crash(pod):
            container = pod["spec"]["containers"][0]["name"]
            text = f"back-off 5m0s restarting failed container={container}"
            pod_status.mark_containers_waiting(pod, "CrashLoopBackOff", text, world.now())
        else:
            pod_status.mark_pod_running(pod, world.now())
        world.objects.put(pod)
    if not any(map(faults.should_crash, pods)) and node_name not in faults.stuck_taint_nodes:
        taints.remove_taints(world.objects, node_name, taints.AGENT_NOT_READY)
    mark_node_ready(world, world.objects, node_name)


def list_cni_agent_pods(world: World, node_name: str) -> list[KubeObject]:
    """Return copies of the node's CNI agent pods that have not finished."""
    agent = CNI_AGENTS[world.layout.cni]
    pods = world.objects.select("Pod", agent.namespace, agent.labels, node_name)
    return [
        pod for pod in pods if pod_status.get_container_statuses(pod) and not is_pod_finished(pod)
    ]


def flap_node_readiness(
    world: World, name: str, ready_seconds: float, not_ready_seconds: float
) -> None:
    """Make the node alternate between NotReady and Ready forever."""
    mark_node_not_ready(
        world, world.objects, name, message="PLEG is not healthy", reason="KubeletNotReady"
    )
    schedule_action(
        world, not_ready_seconds, _flap_back_to_ready, name, ready_seconds, not_ready_seconds
    )


def _flap_back_to_ready(
    world: World, name: str, ready_seconds: float, not_ready_seconds: float
) -> None:
    """Mark a flapping node as Ready and schedule its next change to NotReady."""
    mark_node_ready(world, world.objects, name)
    schedule_action(
        world, ready_seconds, flap_node_readiness, name, ready_seconds, not_ready_seconds
    )
