"""A node's recovery after a reboot: the new boot ID, restarted pods and readiness."""

from rke2_acceptance.lab.api.objects import KubeObject, get_object_key, is_terminating
from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.cluster.kubelet import pod_lifecycle, pod_status
from rke2_acceptance.lab.cluster.pod_index import is_pod_finished
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World


def start_reboot_recovery(world: World, host: Host) -> None:
    """Report the node's new boot ID, if it has one, and begin to restart its pods.

    Pods are restarted only if the CNI is installed.
    """
    store, name = world.objects, host.name
    node, outcome = store.get("Node", "", name), world.faults.reboot_outcomes.get(name)
    if node is None or node["status"]["nodeInfo"]["bootID"] == host.boot_id:
        return
    node["status"]["nodeInfo"]["bootID"] = host.boot_id
    if outcome is RebootOutcome.LABEL_LOST and world.layout.worker_label:
        node["metadata"]["labels"].pop(world.layout.worker_label[0], None)
    store.put(node)
    if not world.phase.has_reached(Phase.E):
        return
    if outcome is not RebootOutcome.UNNOTICED:
        world.controllers.rebooted_hosts.add(name)
        nodes.mark_node_awaiting_cni(world, name)
    for pod in _list_active_pods(world, name):
        pod_status.mark_pod_lost_in_reboot(pod, world.now())
        store.put(pod)
    schedule_action(world, world.delays.cni_start, _finish_reboot_recovery, name)


def _list_active_pods(world: World, node_name: str) -> list[KubeObject]:
    """Return the node's pods that have containers and are not finished or terminating."""
    pods = world.objects.select("Pod", node_name=node_name)
    return [
        pod
        for pod in pods
        if pod_status.get_container_statuses(pod)
        and not is_pod_finished(pod)
        and not is_terminating(pod)
    ]


def _finish_reboot_recovery(world: World, node_name: str) -> None:
    """Mark the node Ready and launch its pods, unless an injected fault prevents it."""
    world.controllers.rebooted_hosts.discard(node_name)
    outcome, flap = world.faults.reboot_outcomes.get(node_name), world.delays.flap_interval
    if not world.hosts[node_name].is_kubelet_reporting or outcome is RebootOutcome.NOT_READY:
        return
    if outcome is RebootOutcome.TAINT_STAYS:
        world.faults.stuck_taint_nodes.add(node_name)
    if outcome is RebootOutcome.AGENT_DOWN:
        nodes.mark_node_ready(world, world.objects, node_name)
    else:
        nodes.start_cni_and_mark_ready(world, node_name)
    agents = set(map(get_object_key, nodes.list_cni_agent_pods(world, node_name)))
    for pod in _list_active_pods(world, node_name):
        if get_object_key(pod) not in agents and not world.faults.should_crash(pod):
            pod_lifecycle.launch_pod(world, pod)
    if outcome is RebootOutcome.FLAPS and node_name not in world.faults.flapping_nodes:
        schedule_action(world, flap, nodes.flap_node_readiness, node_name, flap, flap)
