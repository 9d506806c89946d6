"""Faults of Node and Pod objects."""

from dataclasses import replace
from datetime import datetime, timedelta
from ipaddress import IPv4Network
from typing import Any

from rke2_acceptance.lab.api import builders
from rke2_acceptance.lab.components.cilium import custom_resources
from rke2_acceptance.lab.components.health import steady_state
from rke2_acceptance.lab.components.pods.objects import PodTemplate, build_pod
from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

_PLATFORM_LABELS = {"wetopi.io/role": "platform"}


@fault("node-unregistered", "the node is not registered in the API")
def inject_node_unregistered(world: World, node: str) -> None:
    """Delete the Node, as if its kubelet had never reached the API server."""
    world.objects.delete("Node", "", require_host(world, node).name)


@fault("node-stranger", "a node that is not in the inventory is registered")
def inject_unlisted_node(world: World, name: str = "rke-cp99") -> None:
    """Register a copy of the first server, as if a machine had joined by mistake."""
    model = world.objects.get("Node", "", world.first_control_plane.name)
    if model is None:
        return
    model["metadata"] |= {"name": name, "uid": world.seed.derive_uuid("node", name)}
    model["metadata"]["labels"]["kubernetes.io/hostname"] = name
    world.objects.put(model)
    steady_state.populate_unlisted_node(world, name)


@fault("node-ready", "the node's Ready condition has this status")
def inject_node_ready_status(world: World, node: str, status: str = "Unknown") -> None:
    """Set the node's Ready status.

    Before phase E, the gates record it without checking it.
    """
    host = require_host(world, node)
    if world.objects.get("Node", "", host.name):
        condition = {"type": "Ready", "status": status, "reason": "NodeStatusUnknown"}
        world.objects.merge("Node", "", host.name, {"status": {"conditions": [condition]}})


@fault("platform-pod-on-cp", "a pod labelled wetopi.io/role=platform runs on the control plane")
def inject_platform_pod_on_cp(world: World, node: str, namespace: str = "kube-system") -> None:
    """Run a platform pod on a server, where none is allowed."""
    _add_workload_pod(world, node, "web", namespace, labels={"app": "web", **_PLATFORM_LABELS})


@fault("platform-selector-on-cp", "a pod that selects platform nodes runs on the control plane")
def inject_platform_selector_on_cp(world: World, node: str, namespace: str = "kube-system") -> None:
    """Run a pod that selects platform nodes on a server, as if it had a worker's label."""
    _add_workload_pod(world, node, "picky", namespace, node_selector=_PLATFORM_LABELS)


@fault("foreign-pod-on-cp", "a Deployment's pod outside kube-system runs on the control plane")
def inject_foreign_pod_on_cp(world: World, node: str, namespace: str = "default") -> None:
    """Run an ordinary workload on a server, as if its taint were missing."""
    _add_workload_pod(world, node, "web", namespace)


@fault("daemonset-pod-on-cp", "a DaemonSet's pod outside kube-system runs on the control plane")
def inject_daemonset_pod_on_cp(world: World, node: str, namespace: str = "monitoring") -> None:
    """Run a DaemonSet's pod on a server, which is allowed because DaemonSets run everywhere."""
    _add_workload_pod(world, node, "exporter", namespace, owner_kind="DaemonSet")


def _add_workload_pod(
    world: World,
    node: str,
    name: str,
    namespace: str,
    owner_kind: str = "ReplicaSet",
    **changes: Any,
) -> None:
    """Add an application pod to the node, creating its namespace if necessary."""
    host = require_host(world, node)
    if world.objects.get("Node", "", host.name) is None:
        return
    created = world.seed.created_at - timedelta(minutes=5)
    if world.objects.get("Namespace", "", namespace) is None:
        world.objects.put(builders.build_namespace(world.seed, namespace, created))
    parent = f"{name}-7d876db474" if owner_kind == "ReplicaSet" else name
    template = PodTemplate(
        name=f"{parent}-mgh2p",
        namespace=namespace,
        node=host.name,
        labels={"app": name},
        owner=(owner_kind, parent),
        container=name,
        image=f"docker.io/library/{name}:1",
        address="10.64.0.77",
        host_address=host.machine.address,
    )
    add_pod_to_host(world, host, replace(template, **changes), created)


def add_pod_to_host(world: World, host: Host, template: PodTemplate, created: datetime) -> None:
    """Create a pod from the template on the host, with an endpoint if Cilium is installed."""
    store = world.objects
    cilium = store.peek("CiliumNode", "", host.name)
    if cilium is None:
        store.put(build_pod(world.seed, template, created))
        return
    network = IPv4Network(cilium["spec"]["ipam"]["podCIDRs"][0])
    taken = {pod["status"].get("podIP") for pod in store.iterate("Pod")}
    free = next(str(address) for address in list(network)[-6::-1] if str(address) not in taken)
    item = build_pod(world.seed, replace(template, address=free), created)
    store.put(item)
    store.put(
        custom_resources.build_cilium_endpoint(world.seed, item, host.machine.address, created)
    )
