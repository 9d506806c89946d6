"""Who acts when an object changes: scheduler, kubelets, controllers. Nothing is polled."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.objects import KubeObject, get_object_key, has_labels, is_terminating
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import disruption, namespaces, nodes, replicas, scheduler
from rke2_acceptance.lab.cluster.defaults import WORKLOAD_KINDS
from rke2_acceptance.lab.cluster.kubelet import pod_lifecycle, reboot_recovery
from rke2_acceptance.lab.cluster.pod_index import PodIndex, get_owning_controller, is_pod_finished
from rke2_acceptance.lab.cluster.work_queue import WorkQueue, schedule_action
from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.components.ceph import volumes
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods import services

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World


class ClusterManager:
    """The controllers of the world's own objects.

    Before `start` nobody acts: what a fault or a scenario puts there stays as it is, until
    something behind it changes. A cluster that was restored has a store of its own, and no
    controllers.
    """

    def __init__(self) -> None:
        self.work_queue = WorkQueue()
        self.pod_index = PodIndex()
        self.pullable_images: set[str] = (
            set()
        )  # what the cluster's own pods run, and so can be pulled
        self.terminated_pod_uids: set[str] = (
            set()
        )  # UIDs of deleted pods that finalizers alone still hold
        self.deferred_kubelet_steps: dict[str, list[Callable[[], None]]] = defaultdict(
            list
        )  # by silent kubelet
        self._world: World | None = None

    def start(self, world: World) -> None:
        """Act from now on."""
        self._world, store = world, world.objects
        for pod in store.iterate("Pod"):
            self.pod_index.update(None, pod)
            self.pullable_images |= {each["image"] for each in pod["spec"].get("containers", [])}
        world.faults.stalled_controllers |= set(replicas.find_workloads_missing_pods(world))
        volumes.start_csi_driver(world, store, self.work_queue)
        store.watch(partial(_handle_object_change, world))
        world.timeline.watch(partial(self.work_queue.resume, world))
        nodes.schedule_node_readiness(world)
        for item in store.iterate("Namespace"):
            namespaces.create_default_service_account(world, store, item["metadata"]["name"])
        gitops.start_drift_detection(world)

    def resume_kubelet(self, host: Host) -> None:
        """The host's kubelet talks to the API again."""
        if self._world is not None:
            for step in self.deferred_kubelet_steps.pop(host.name, ()):
                step()
            reboot_recovery.start_reboot_recovery(self._world, host)


def _handle_object_change(
    world: World, before: KubeObject | None, after: KubeObject | None
) -> None:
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
    elif kind == "ServiceAccount" and not before:  # Without it no pod could be made there.
        for each in WORKLOAD_KINDS:
            for owner in world.objects.iterate(each, namespace):
                _schedule_reconcile(world, owner)
    elif kind == "Namespace" and after and is_terminating(after):
        schedule_action(world, 0.0, namespaces.purge_namespace, name)
    elif kind == "Service" and after:
        schedule_action(world, 0.0, _update_endpoint_slice, namespace, name)
    elif kind == "PodDisruptionBudget" and after:
        schedule_action(world, 0.0, disruption.update_budget_status, world.objects, namespace, name)
    elif kind == "CiliumNode" and after:
        pod_lifecycle.resume_pods_awaiting_network(world, name)


def _handle_pod_change(world: World, pod: KubeObject, *, deleted: bool) -> None:
    store, (_, namespace, name) = world.objects, get_object_key(pod)
    if deleted:
        pod_lifecycle.handle_pod_removal(world, pod)
    elif pod["spec"].get("nodeName"):
        pod_lifecycle.handle_bound_pod_change(world, pod)
    elif not is_terminating(pod) and not is_pod_finished(pod):
        schedule_action(world, world.delays.pod_scheduling, scheduler.schedule_pod, namespace, name)
    if deleted or is_pod_finished(pod):
        store.delete("CiliumEndpoint", namespace, name)
    if owner := get_owning_controller(store, pod):
        _schedule_reconcile(world, owner)
    for service in store.iterate("Service", namespace):
        if (selector := service["spec"].get("selector")) and has_labels(pod, selector):
            _handle_object_change(world, service, service)
    for budget in disruption.list_budgets_for_pod(store, pod):
        _handle_object_change(world, budget, budget)


def _handle_node_change(
    world: World, name: str, before: KubeObject | None, after: KubeObject | None
) -> None:
    if get_nested_field(after, "spec.unschedulable"):
        taints.add_taint(world.objects, name, taints.UNSCHEDULABLE, "NoSchedule")
    else:
        taints.remove_taints(world.objects, name, taints.UNSCHEDULABLE)
    placing = ("metadata.name", "metadata.labels", "spec.taints", "spec.unschedulable")
    if any(get_nested_field(before, field) != get_nested_field(after, field) for field in placing):
        for pod in world.cluster.pod_index.list_pods(""):
            schedule_action(
                world, world.delays.pod_scheduling, scheduler.schedule_pod, *get_object_key(pod)[1:]
            )
        for daemon_set in world.objects.iterate("DaemonSet"):
            _schedule_reconcile(world, daemon_set)


def _schedule_reconcile(world: World, item: KubeObject) -> None:
    schedule_action(
        world, world.delays.pod_replacement, replicas.reconcile_workload, *get_object_key(item)
    )
    if (above := get_owning_controller(world.objects, item)) and above["kind"] == "Deployment":
        schedule_action(
            world,
            world.delays.pod_replacement * 1.5,
            replicas.reconcile_workload,
            *get_object_key(above),
        )


def _update_endpoint_slice(world: World, namespace: str, name: str) -> None:
    """Bring a Service's EndpointSlice up to date."""
    store = world.objects
    service = store.peek("Service", namespace, name)
    if made := service and services.build_endpoint_slice(world.seed, store, service, world.now()):
        known = store.peek(*get_object_key(made))
        if not known or any(known[field] != made[field] for field in ("endpoints", "ports")):
            store.put(made)
