"""Who acts when an object changes: scheduler, kubelets, controllers. Nothing is polled."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.objects import Object, has_labels, is_going, key_of
from rke2_acceptance.lab.api.selectors import dig
from rke2_acceptance.lab.cluster import disruption, namespaces, nodes, replicas, scheduler
from rke2_acceptance.lab.cluster.census import Census, controller_of, is_over
from rke2_acceptance.lab.cluster.defaults import WORKLOADS
from rke2_acceptance.lab.cluster.kubelet import kubelets, returning
from rke2_acceptance.lab.cluster.work import Work, soon
from rke2_acceptance.lab.subjects.ceph import volumes
from rke2_acceptance.lab.subjects.nodes import taints
from rke2_acceptance.lab.subjects.pods import services

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World


class Manager:
    """The controllers of the world's own objects.

    Before `begin` nobody acts: what a fault or a scenario puts there stays as it is, until
    something behind it changes. A cluster that was restored has a store of its own, and no
    controllers.
    """

    def __init__(self) -> None:
        self.work = Work()
        self.census = Census()
        self.images: set[str] = set()  # what the cluster's own pods run, and so can be pulled
        self.ended: set[str] = set()  # UIDs of deleted pods that finalizers alone still hold
        self.held: dict[str, list[Callable[[], None]]] = defaultdict(list)  # by silent kubelet
        self._world: World | None = None

    def begin(self, world: World) -> None:
        """Act from now on."""
        self._world, store = world, world.objects
        for pod in store.each("Pod"):
            self.census.notice(None, pod)
            self.images |= {each["image"] for each in pod["spec"].get("containers", [])}
        world.trouble.idle |= set(replicas.short(world))
        volumes.begin(world, store, self.work)
        store.watch(partial(_notice, world))
        world.timeline.watch(partial(self.work.resume, world))
        nodes.begin(world)
        for item in store.each("Namespace"):
            namespaces.give_account(world, store, item["metadata"]["name"])

    def speaks(self, host: Host) -> None:
        """The host's kubelet talks to the API again."""
        if self._world is not None:
            for step in self.held.pop(host.name, ()):
                step()
            returning.begin(self._world, host)


def _notice(world: World, before: Object | None, after: Object | None) -> None:
    item = after or before
    assert item is not None
    kind, namespace, name = key_of(item)
    if kind == "Pod":
        world.cluster.census.notice(before, after)
        _pod(world, item, gone=after is None)
    elif kind == "Node":
        _node(world, name, before, after)
    elif kind in WORKLOADS:
        _workload(world, item)
    elif kind == "ServiceAccount" and not before:  # Without it no pod could be made there.
        for each in WORKLOADS:
            for owner in world.objects.each(each, namespace):
                _workload(world, owner)
    elif kind == "Namespace" and after and is_going(after):
        soon(world, 0.0, namespaces.empty, name)
    elif kind == "Service" and after:
        soon(world, 0.0, _endpoints, namespace, name)
    elif kind == "PodDisruptionBudget" and after:
        soon(world, 0.0, disruption.observe, world.objects, namespace, name)
    elif kind == "CiliumNode" and after:
        kubelets.connected(world, name)


def _pod(world: World, pod: Object, *, gone: bool) -> None:
    store, (_, namespace, name) = world.objects, key_of(pod)
    if gone:
        kubelets.forget(world, pod)
    elif pod["spec"].get("nodeName"):
        kubelets.notice(world, pod)
    elif not is_going(pod) and not is_over(pod):
        soon(world, world.pace.schedule, scheduler.place, namespace, name)
    if gone or is_over(pod):
        store.delete("CiliumEndpoint", namespace, name)
    if owner := controller_of(store, pod):
        _workload(world, owner)
    for service in store.each("Service", namespace):
        if (selector := service["spec"].get("selector")) and has_labels(pod, selector):
            _notice(world, service, service)
    for budget in disruption.budgets_of(store, pod):
        _notice(world, budget, budget)


def _node(world: World, name: str, before: Object | None, after: Object | None) -> None:
    if dig(after, "spec.unschedulable"):
        taints.add(world.objects, name, taints.UNSCHEDULABLE, "NoSchedule")
    else:
        taints.remove(world.objects, name, taints.UNSCHEDULABLE)
    placing = ("metadata.name", "metadata.labels", "spec.taints", "spec.unschedulable")
    if any(dig(before, field) != dig(after, field) for field in placing):
        for pod in world.cluster.census.pods(""):
            soon(world, world.pace.schedule, scheduler.place, *key_of(pod)[1:])
        for daemon_set in world.objects.each("DaemonSet"):
            _workload(world, daemon_set)


def _workload(world: World, item: Object) -> None:
    soon(world, world.pace.replace, replicas.reconcile, *key_of(item))
    if (above := controller_of(world.objects, item)) and above["kind"] == "Deployment":
        soon(world, world.pace.replace * 1.5, replicas.reconcile, *key_of(above))


def _endpoints(world: World, namespace: str, name: str) -> None:
    """Bring a Service's EndpointSlice up to date."""
    store = world.objects
    service = store.peek("Service", namespace, name)
    if made := service and services.endpoint_slice(world.seed, store, service, world.now()):
        known = store.peek(*key_of(made))
        if not known or any(known[field] != made[field] for field in ("endpoints", "ports")):
            store.put(made)
