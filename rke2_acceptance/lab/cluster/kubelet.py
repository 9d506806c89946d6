"""The kubelet, which starts, restarts and terminates pods, and recovers them after a reboot."""

import asyncio
from collections.abc import Callable
from datetime import datetime
from functools import partial

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.admission import DELETION_BLOCKERS
from rke2_acceptance.lab.api.objects import (
    KubeObject,
    ObjectStore,
    apply_merge_patch,
    format_timestamp,
    get_object_key,
    is_terminating,
)
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import cni, containers, events, nodes, pod_network, pod_status
from rke2_acceptance.lab.cluster.images import find_image
from rke2_acceptance.lab.cluster.pod_index import (
    get_controller_reference,
    is_pod_finished,
)
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.ceph import volumes
from rke2_acceptance.lab.components.network.programs import add_kernel_files
from rke2_acceptance.lab.components.pods.in_container import ExecStartError, run_in_pod
from rke2_acceptance.lab.components.pods.objects import MIRROR_ANNOTATION
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import ShellSession, Stdin, Streams

_DEFAULT_GRACE_SECONDS = 30
_NO_FREE_ADDRESS = "failed to allocate for range 0: no IP addresses available in range set"
_SANDBOX_FAILURE_PREFIX = (
    "Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for "
    "sandbox: "
)


def handle_bound_pod_change(world: World, pod: KubeObject) -> None:
    """Schedule the kubelet's next step for a pod that is new or terminating."""
    status, delays = pod.get("status", {}), world.delays
    if is_terminating(pod):
        grace = pod["metadata"].get("deletionGracePeriodSeconds", _DEFAULT_GRACE_SECONDS)
        ignores_sigterm = any(
            containers.get_container_command(pod, container["name"])
            for container in pod["spec"]["containers"]
        )
        _schedule_pod_step(
            world,
            pod,
            delays.forced_termination * grace / _DEFAULT_GRACE_SECONDS
            if ignores_sigterm
            else delays.graceful_termination,
            _terminate_pod,
        )
    elif status.get("phase", "Pending") == "Pending" and "containerStatuses" not in status:
        _schedule_pod_step(world, pod, 0.0, _accept_pod)


def handle_pod_removal(world: World, pod: KubeObject) -> None:
    """Remove a deleted pod's containers, and recreate a running static pod's mirror pod."""

    def mirror() -> None:
        host = world.hosts.get(pod["spec"].get("nodeName", ""))
        if (
            host
            and host.is_kubelet_reporting
            and pod["spec"]["containers"][0]["name"] in host.processes
        ):
            fresh: KubeObject = {"deletionTimestamp": None, "deletionGracePeriodSeconds": None}
            fresh["uid"] = world.seed.derive_uuid("mirror", world.next_serial())
            fresh["creationTimestamp"] = format_timestamp(world.now())
            world.objects.put(apply_merge_patch(pod, {"metadata": fresh}))

    world.containers.remove_pod(pod["metadata"]["uid"])
    if MIRROR_ANNOTATION in pod["metadata"].get("annotations", {}):
        world.cluster.work_queue.schedule(
            world, world.delays.pod_replacement, ("mirror", *get_object_key(pod)), mirror
        )


def resume_pods_awaiting_network(world: World, node: str) -> None:
    """Resume starting the node's pods that were waiting for the pod network."""
    for pod in world.cluster.pod_index.list_pods(node):
        if {
            get_nested_field(status, "state.waiting.reason")
            for status in pod_status.get_container_statuses(pod)
        } == {pod_status.CONTAINER_CREATING}:
            _schedule_pod_step(world, pod, 0.0, _pull_images)


def _launch_pod(world: World, pod: KubeObject) -> None:
    """Assign the pod an address and start its containers, if the node has a pod network."""
    node = pod["spec"]["nodeName"]
    if not pod["spec"].get("hostNetwork"):
        if not (cidrs := pod_network.get_pod_cidrs(world, node)):
            return
        pod_status.set_pod_address(pod, *pod_network.find_free_pod_addresses(world, node, cidrs))
    pod_status.mark_pod_running(pod, world.now())
    world.objects.put(pod)
    pod_network.register_endpoint(world, pod)
    for status in pod_status.get_container_statuses(pod):
        if containers.get_container_command(pod, status["name"]):
            _start_container(world, pod, status["name"])


def _schedule_pod_step(
    world: World, pod: KubeObject, delay: float, step: Callable[..., None], *arguments: str
) -> None:
    """Run `step` after a delay, unless the pod has been deleted or recreated.

    The step is deferred while the pod's kubelet cannot reach the API, or has a stale cache.
    """

    def fire() -> None:
        current_pod = world.objects.get_current(pod)
        host = world.hosts.get(current_pod["spec"]["nodeName"]) if current_pod else None
        if host and host.is_kubelet_reporting and host.name not in world.faults.stale_kubelets:
            step(world, current_pod, *arguments)
        elif host:
            world.cluster.deferred_kubelet_steps[host.name].append(
                partial(_schedule_pod_step, world, pod, 0.0, step, *arguments)
            )

    world.cluster.work_queue.schedule(
        world, delay, (step, pod["metadata"]["uid"], *arguments), fire
    )


def _record_kubelet_event(world: World, pod: KubeObject, reason: str, message: str) -> None:
    """Record a Kubernetes Event about the pod, with its node's kubelet as the source."""
    source = f"kubelet, {pod['spec']['nodeName']}"
    events.record_event(world, world.objects, pod, reason, message, source=source)


def _accept_pod(world: World, pod: KubeObject) -> None:
    """Write the pod's first status and schedule the image pull."""
    pod_status.mark_pod_accepted(
        pod, world.hosts[pod["spec"]["nodeName"]].machine.ip_addresses, world.now()
    )
    world.objects.put(pod)
    _schedule_pod_step(world, pod, world.delays.image_pull, _pull_images)


def _pull_images(world: World, pod: KubeObject) -> None:
    """Simulate pulling the pod's images, then schedule its start or report the failure."""
    for image in (container["image"] for container in pod["spec"]["containers"]):
        is_pullable = image in world.cluster.pullable_images or find_image(image)
        if not is_pullable or any(part in image for part in world.faults.unpullable_images):
            _report_pull_failure(world, pod, image)
            return
    node = pod["spec"]["nodeName"]
    is_exhausted = node in world.pod_network.exhausted_nodes
    if pod["spec"].get("hostNetwork") or (
        pod_network.get_pod_cidrs(world, node) and not is_exhausted
    ):
        _schedule_pod_step(world, pod, world.delays.container_start, _launch_when_mounted)
    else:
        failure = _NO_FREE_ADDRESS if is_exhausted else cni.CNI_AGENTS[world.layout.cni].failure
        message = _SANDBOX_FAILURE_PREFIX + failure
        _record_kubelet_event(world, pod, "FailedCreatePodSandBox", message)


def _report_pull_failure(world: World, pod: KubeObject, image: str) -> None:
    """Set ErrImagePull on the first failure to pull, and ImagePullBackOff afterwards."""
    if (
        get_nested_field(pod_status.get_container_statuses(pod)[0], "state.waiting.reason")
        == pod_status.CONTAINER_CREATING
    ):
        message = (
            f'rpc error: code = NotFound desc = failed to pull and unpack image "{image}": '
            f'failed to resolve reference "{image}": {image}: not found'
        )
        pod_status.mark_containers_waiting(pod, "ErrImagePull", message, world.now())
        _record_kubelet_event(world, pod, "Failed", f'Failed to pull image "{image}": {message}')
        _schedule_pod_step(world, pod, world.delays.restart_backoff, _pull_images)
    else:
        message = f'Back-off pulling image "{image}"'
        pod_status.mark_containers_waiting(pod, "ImagePullBackOff", message, world.now())
        _record_kubelet_event(world, pod, "BackOff", message)
    world.objects.put(pod)


def _launch_when_mounted(world: World, pod: KubeObject) -> None:
    """Launch a pending pod, retrying until its volumes can be mounted."""
    if pod["status"].get("phase") != "Pending":
        # The node has rebooted in the meantime, which restarted all its pods.
        return
    if error := containers.find_non_root_violation(pod):
        pod_status.mark_containers_waiting(pod, "CreateContainerConfigError", error, world.now())
        _record_kubelet_event(world, pod, "Failed", f"Error: {error}")
        world.objects.put(pod)
        return
    if world.faults.should_crash(pod):
        pod_status.mark_pod_crash_looping(pod, world.now())
        world.objects.put(pod)
        return
    reason, message = volumes.get_mount_failure(world, world.objects, pod)
    if message and reason:
        _record_kubelet_event(world, pod, reason, message)
    if message:
        _schedule_pod_step(world, pod, world.delays.restart_backoff, _launch_when_mounted)
    else:
        _launch_pod(world, pod)


def _start_container(world: World, pod: KubeObject, name: str) -> None:
    """Run the container's main process in the background."""

    def ended(task: asyncio.Task[int]) -> None:
        if not task.cancelled() and (current_pod := world.objects.get_current(pod)):
            status = pod_status.mark_container_exited(current_pod, name, task.result(), world.now())
            if "waiting" in status["state"]:
                wait = world.delays.restart_backoff * 2 ** min(status["restartCount"], 5)
                _schedule_pod_step(world, current_pod, wait, _restart_container, name)
            world.objects.put(current_pod)

    container = world.containers.get_or_create(world, pod, name)
    add_kernel_files(world, pod, container)
    volumes.mount_volumes(world, world.objects, pod, container)
    container.previous_log, container.log = container.log, bytearray()
    container.task = world.timeline.start_task(
        _run_container_process(world, pod, name, container.log)
    )
    container.task.add_done_callback(ended)


async def _run_container_process(world: World, pod: KubeObject, name: str, log: bytearray) -> int:
    """Run a container's command, append its output to the log and return its exit code."""
    node, argv = (
        world.hosts[pod["spec"]["nodeName"]],
        list(containers.get_container_command(pod, name)),
    )
    shell = Shell(world, node, "root", {}, ShellSession())
    try:
        rc = await run_in_pod(shell, Streams(Stdin(), log, log), pod, name, argv)
    except ExecStartError as error:
        log += f"{error}\n".encode()
        rc = pod_status.START_ERROR_EXIT_CODE
    if shell.session.unsupported and world.log is not None:
        line = f"container {pod['metadata']['name']}: {' '.join(argv)}"
        world.log.write(node.name, line, rc, shell.session.unsupported)
    return rc


def _restart_container(world: World, pod: KubeObject, name: str) -> None:
    """Record a restart in the pod's status and start the container again."""
    pod_status.mark_container_restarted(pod, name, world.now())
    world.objects.put(pod)
    _start_container(world, pod, name)


def _terminate_pod(world: World, pod: KubeObject) -> None:
    """Remove the pod's volumes and containers, and delete it unless it has finalizers."""
    if any(pods.matches(pod) for pods in world.faults.stuck_terminating_pods):
        return
    volumes.unmount_volumes(world, world.objects, pod)
    world.containers.remove_pod(pod["metadata"]["uid"])
    if pod["metadata"].get("finalizers"):
        world.cluster.terminated_pod_uids.add(pod["metadata"]["uid"])
    else:
        writes.finalize_deletion(world, world.objects, pod)


def _awaits_kubelet_termination(world: World, _store: ObjectStore, pod: KubeObject) -> bool:
    """Return whether a deleted pod must stay until its kubelet has terminated it."""
    metadata = pod["metadata"]
    done = (
        metadata["uid"] in world.cluster.terminated_pod_uids
        or metadata.get("deletionGracePeriodSeconds") == 0
    )
    return world.timeline.is_running and not done and pod["spec"].get("nodeName") in world.hosts


DELETION_BLOCKERS["Pod"] = _awaits_kubelet_termination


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


def record_past_reboot(world: World, node: KubeObject, time: datetime) -> None:
    """Give the node's containers the restart that a reboot at that time has caused."""
    is_drained = node["spec"].get("unschedulable")
    for pod in _list_active_pods(world, node["metadata"]["name"]):
        owner = get_controller_reference(pod) or {}
        if not is_drained or owner.get("kind") in ("Node", "DaemonSet"):
            pod_status.mark_pod_lost_in_reboot(pod, time)
            pod_status.mark_pod_running(pod, time)
            world.objects.put(pod)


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
        for pod in nodes.list_cni_agent_pods(world, node_name):
            # What a scenario has put into the agent's log becomes the log of its failed start.
            container = world.containers.get_or_create(
                world, pod, pod["spec"]["containers"][0]["name"]
            )
            container.previous_log = bytearray(container.log)
            pod_status.mark_pod_crash_looping(pod, world.now())
            world.objects.put(pod)
    else:
        nodes.start_cni_and_mark_ready(world, node_name)
    agents = set(map(get_object_key, nodes.list_cni_agent_pods(world, node_name)))
    for pod in _list_active_pods(world, node_name):
        if get_object_key(pod) not in agents and not world.faults.should_crash(pod):
            _launch_pod(world, pod)
    if outcome is RebootOutcome.FLAPS and node_name not in world.faults.flapping_nodes:
        schedule_action(world, flap, nodes.flap_node_readiness, node_name, flap, flap)
