"""Dispatches object changes to the scheduler, kubelets and controllers, without polling."""

from collections import defaultdict
from collections.abc import Callable
from functools import partial

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.lab.api.objects import KubeObject, get_object_key, has_labels, is_terminating
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import controllers, disruption, kubelet, nodes, scheduler
from rke2_acceptance.lab.cluster.admission import WORKLOAD_KINDS
from rke2_acceptance.lab.cluster.cni import CNI_AGENTS
from rke2_acceptance.lab.cluster.pod_index import (
    PodIndex,
    get_owning_controller,
    is_pod_finished,
    is_pod_ready,
)
from rke2_acceptance.lab.cluster.work_queue import WorkQueue, schedule_action
from rke2_acceptance.lab.components.argocd import self_heal
from rke2_acceptance.lab.components.ceph import volumes
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods import services
from rke2_acceptance.lab.components.rolls import upgrade_controller
lazy from rke2_acceptance.lab.model.host import Host
lazy from rke2_acceptance.lab.model.world import World


class ClusterManager:
    """The controllers of the objects in the world's main store.

    No controller acts before `start`, so whatever a fault or a scenario has set up stays until the
    state behind it changes. A restored cluster has its own store and no controllers.
    """

    def __init__(self) -> None:
        self.work_queue = WorkQueue()
        self.pod_index = PodIndex()
        # The images of the built-in pods, which can therefore be pulled.
        self.pullable_images: set[str] = set()
        # The UIDs of terminated pods that only finalizers keep from being removed.
        self.terminated_pod_uids: set[str] = set()
        # The steps that wait for a kubelet to reach the API again, by node name.
        self.deferred_kubelet_steps: dict[str, list[Callable[[], None]]] = defaultdict(list)
        self._world: World | None = None

    def start(self, world: World) -> None:
        """Start reacting to changes of the simulated cluster's Kubernetes objects."""
        self._world, store = world, world.objects
        for pod in store.iterate("Pod"):
            self.pod_index.update(None, pod)
            self.pullable_images |= {
                container["image"] for container in pod["spec"].get("containers", [])
            }
        world.faults.stalled_controllers |= set(controllers.find_workloads_missing_pods(world))
        volumes.start_csi_driver(world, store, self.work_queue)
        store.watch(partial(_handle_object_change, world))
        world.timeline.watch(partial(self.work_queue.resume, world))
        nodes.schedule_node_readiness(world)
        for item in store.iterate("Namespace"):
            controllers.create_default_service_account(world, store, item["metadata"]["name"])
        self_heal.start_drift_detection(world)
        upgrade_controller.watch_plans(world)

    def resume_kubelet(self, host: Host) -> None:
        """Run the steps that were deferred while the host's kubelet could not reach the API."""
        if self._world is not None:
            for step in self.deferred_kubelet_steps.pop(host.name, ()):
                step()
            kubelet.start_reboot_recovery(self._world, host)


def _handle_object_change(
    world: World, before: KubeObject | None, after: KubeObject | None
) -> None:
    """Schedule the controller work that follows from an object's change."""
    item = after or before
    assert item is not None
    kind, namespace, name = get_object_key(item)
    if kind == "Pod":
        world.cluster.pod_index.update(before, after)
        _handle_pod_change(world, item, deleted=after is None)
    elif kind == "Node":
        _handle_node_change(world, name, before, after)
    elif kind in WORKLOAD_KINDS:
        _schedule_reconcile(world, item)
    # Pods could not be created in the namespace until now.
    elif kind == "ServiceAccount" and not before:
        for workload_kind in WORKLOAD_KINDS:
            for owner in world.objects.iterate(workload_kind, namespace):
                _schedule_reconcile(world, owner)
    elif kind == "Namespace" and after and is_terminating(after):
        schedule_action(world, 0.0, controllers.purge_namespace, name)
    elif kind == "Service" and after:
        schedule_action(world, 0.0, _update_endpoint_slices, namespace, name)
    elif kind == "PodDisruptionBudget" and after:
        schedule_action(world, 0.0, disruption.update_budget_status, world.objects, namespace, name)
    elif kind == "CiliumNode" and after:
        kubelet.resume_pods_awaiting_network(world, name)


def _handle_pod_change(world: World, pod: KubeObject, *, deleted: bool) -> None:
    """Notify the simulated kubelet, scheduler and controllers that a pod has changed."""
    store, (_, namespace, name) = world.objects, get_object_key(pod)
    if deleted:
        kubelet.handle_pod_removal(world, pod)
        controllers.replace_drained_operator_pod(world, pod)
    elif pod["spec"].get("nodeName"):
        kubelet.handle_bound_pod_change(world, pod)
        cni = world.layout.cni
        if cni is not Cni.CILIUM and CNI_AGENTS[cni].owns(pod) and is_pod_ready(pod):
            kubelet.resume_pods_awaiting_network(world, pod["spec"]["nodeName"])
    elif not is_terminating(pod) and not is_pod_finished(pod):
        schedule_action(world, world.delays.pod_scheduling, scheduler.schedule_pod, namespace, name)
    if deleted or is_pod_finished(pod):
        store.delete("CiliumEndpoint", namespace, name)
    if (owner := get_owning_controller(store, pod)) and owner["kind"] != "Job":
        _schedule_reconcile(world, owner)
    for service in store.iterate("Service", namespace):
        if (selector := service["spec"].get("selector")) and has_labels(pod, selector):
            _handle_object_change(world, service, service)
    for budget in disruption.list_budgets_for_pod(store, pod):
        _handle_object_change(world, budget, budget)


def _handle_node_change(
    world: World, name: str, before: KubeObject | None, after: KubeObject | None
) -> None:
    """Update a changed node's cordon taint and, if needed, retry pod scheduling."""
    if get_nested_field(after, "spec.unschedulable"):
        taints.add_taint(world.objects, name, taints.UNSCHEDULABLE, "NoSchedule")
    else:
        taints.remove_taints(world.objects, name, taints.UNSCHEDULABLE)
    scheduling_fields = ("metadata.name", "metadata.labels", "spec.taints", "spec.unschedulable")
    if any(
        get_nested_field(before, field) != get_nested_field(after, field)
        for field in scheduling_fields
    ):
        for pod in world.cluster.pod_index.list_pods(""):
            schedule_action(
                world, world.delays.pod_scheduling, scheduler.schedule_pod, *get_object_key(pod)[1:]
            )
        for daemon_set in world.objects.iterate("DaemonSet"):
            _schedule_reconcile(world, daemon_set)


def _schedule_reconcile(world: World, item: KubeObject) -> None:
    """Schedule reconciliation of the workload and of the Deployment that owns it, if any."""
    schedule_action(
        world, world.delays.pod_replacement, controllers.reconcile_workload, *get_object_key(item)
    )
    if (owner := get_owning_controller(world.objects, item)) and owner["kind"] == "Deployment":
        schedule_action(
            world,
            world.delays.pod_replacement * 1.5,
            controllers.reconcile_workload,
            *get_object_key(owner),
        )


def _update_endpoint_slices(world: World, namespace: str, name: str) -> None:
    """Bring a Service's EndpointSlices up to date."""
    store = world.objects
    if not (service := store.peek("Service", namespace, name)):
        return
    for desired in services.build_endpoint_slices(world.seed, store, service, world.now()):
        existing = store.peek(*get_object_key(desired))
        if not existing or any(
            existing[field] != desired[field] for field in ("endpoints", "ports")
        ):
            store.put(desired)
