"""What becomes of a node's Ready condition, its taints and its pods' readiness."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.kinds import NO_PRESSURE, NOT_INITIALIZED, READY
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.cluster.census import is_over
from rke2_acceptance.lab.cluster.kubelet import podstatus
from rke2_acceptance.lab.cluster.work import soon
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.subjects.nodes import taints

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import Object, Store
    from rke2_acceptance.lab.model.world import World

_NOT_READY = {"message": NOT_INITIALIZED, "reason": "KubeletNotReady"}
_SILENT = {"message": "Kubelet stopped posting node status.", "reason": "NodeStatusUnknown"}


def begin(world: World) -> None:
    """In phase D the workers have joined just now: NotReady until their Cilium agents run."""
    store, late = world.objects, dict(world.trouble.ready_after)
    if world.phase is Phase.D:
        for index, machine in enumerate(world.layout.workers):
            # One after the other, as the playbook joins them; a hundred do not take ten times.
            late.setdefault(machine.name, world.pace.cni + min(index, 4) * world.pace.cni / 4)
    marks = (taints.NOT_READY, taints.UNREACHABLE, taints.AGENT_NOT_READY)
    for name, wait in late.items():
        node = store.peek("Node", "", name) or {}
        states = [conditions.of(each, "Ready") for each in (node, *agents(store, name))]
        # A node that a scenario has made unwell stays as it is.
        if states == ["True", "True"] and not any(taints.has(node, key) for key in marks):
            await_agent(world, name)
            soon(world, wait, arrive, name)
    for name, (up, down) in world.trouble.flapping.items():
        soon(world, up, flap, name, up, down)


def ready(world: World, store: Store, name: str) -> None:
    """The kubelet says that its node is Ready; the controllers take their taints away."""
    _post(world, store, name, holds=True, reason=READY[0], message=READY[1])
    if name not in world.trouble.clinging_taints:
        taints.remove(store, name, taints.NOT_READY, taints.UNREACHABLE)


def not_ready(world: World, store: Store, name: str, **why: str) -> None:
    """The kubelet says that its node is not Ready, without a reason because of its network."""
    _post(world, store, name, holds=False, **(why or _NOT_READY))
    taints.remove(store, name, taints.UNREACHABLE)
    taints.add(store, name, taints.NOT_READY, *taints.BOTH)


def _post(world: World, store: Store, name: str, *, holds: bool, **why: str) -> None:
    if node := store.get("Node", "", name):
        for kind, (reason, text) in NO_PRESSURE.items():
            if conditions.of(node, kind) == "Unknown":
                conditions.state(node, kind, world.now(), holds=False, reason=reason, message=text)
        conditions.state(node, "Ready", world.now(), holds=holds, **why)
        store.put(node)


def silent(world: World, store: Store, name: str) -> None:
    """Nobody heard of the kubelet for its grace time."""
    node = store.get("Node", "", name)
    if node is None:
        return
    for kind in (*NO_PRESSURE, "Ready"):
        conditions.state(node, kind, world.now(), holds=None, **_SILENT)
    store.put(node)
    taints.remove(store, name, taints.NOT_READY)
    taints.add(store, name, taints.UNREACHABLE, *taints.BOTH)
    for pod in store.select("Pod", on=name):
        if conditions.of(pod, "Ready") == "True":
            # The node controller knows no more than that; the containers' own states stay.
            conditions.state(pod, "Ready", world.now(), holds=False)
            store.put(pod)


def heard(world: World, store: Store, name: str) -> None:
    """The kubelet of a node whose containers went on says again what is ready there."""
    for pod in store.select("Pod", on=name):
        statuses = pod["status"].get("containerStatuses", [])
        if statuses and all(each["ready"] for each in statuses) and not is_over(pod):
            conditions.state(pod, "Ready", world.now(), holds=True)
            store.put(pod)


def await_agent(world: World, name: str) -> None:
    """The node is NotReady since its Cilium agent does not run; the operator taints it."""
    not_ready(world, world.objects, name)
    for pod in agents(world.objects, name):
        podstatus.waiting(pod, podstatus.WAITING, "", world.now())
        world.objects.put(pod)
    taints.add(world.objects, name, taints.AGENT_NOT_READY, "NoSchedule")


def arrive(world: World, name: str) -> None:
    """Its agent runs, if nothing keeps it from it, and the node is Ready."""
    pods, trouble = agents(world.objects, name), world.trouble
    for pod in pods:
        if trouble.crashes(pod):
            text = "back-off 5m0s restarting failed container=cilium-agent"
            podstatus.waiting(pod, "CrashLoopBackOff", text, world.now())
        else:
            podstatus.running(pod, world.now())
        world.objects.put(pod)
    if not any(map(trouble.crashes, pods)) and name not in trouble.clinging_taints:
        taints.remove(world.objects, name, taints.AGENT_NOT_READY)
    ready(world, world.objects, name)


def agents(store: Store, name: str) -> list[Object]:
    """The node's Cilium agents, to be changed and put back."""
    pods = store.select("Pod", "kube-system", {"k8s-app": "cilium"}, name)
    return [pod for pod in pods if podstatus.of(pod) and not is_over(pod)]


def flap(world: World, name: str, up: float, down: float) -> None:
    """Let the node be NotReady and Ready in turn, for ever."""
    not_ready(world, world.objects, name, message="PLEG is not healthy", reason="KubeletNotReady")
    soon(world, down, _rise, name, up, down)


def _rise(world: World, name: str, up: float, down: float) -> None:
    ready(world, world.objects, name)
    soon(world, up, flap, name, up, down)
