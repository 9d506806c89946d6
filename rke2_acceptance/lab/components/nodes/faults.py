"""Faults of Node and Pod objects."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from rke2_acceptance.lab.api import builders
from rke2_acceptance.lab.cluster.cni import get_node_pod_cidrs, get_pod_addresses
from rke2_acceptance.lab.components.cilium import custom_resources
from rke2_acceptance.lab.components.health import steady_state
from rke2_acceptance.lab.components.pods.objects import PodTemplate, build_pod
from rke2_acceptance.lab.contents.nodes import build_node
from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.lab.model.filesystem import FileSystem
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import Machine, MachineRole
from rke2_acceptance.lab.model.phase import Phase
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
    steady_state.populate_unlisted_node(world, name, world.first_control_plane.name, is_server=True)


@fault("node-reports-address", "the Node reports this text as its InternalIP, whatever it is")
def inject_reported_address(world: World, node: str, address: str = "127.0.0.1") -> None:
    """Replace the Node's internal addresses, as a misconfigured or hostile kubelet can."""
    if item := world.objects.get("Node", "", node):
        others = [entry for entry in item["status"]["addresses"] if entry["type"] != "InternalIP"]
        item["status"]["addresses"] = [{"address": address, "type": "InternalIP"}, *others]
        world.objects.put(item)
    else:
        require_host(world, node)


@fault("node-extra", "an agent that is not in the inventory and has no host is registered")
def inject_extra_agent(
    world: World, name: str = "extra-agent", address: str = "203.0.113.250"
) -> None:
    """Register a Ready agent with its own address and machine ID, at which no host responds."""
    if not world.etcd:
        return
    machine, seed = Machine(name, address, MachineRole.WORKER), world.seed
    machine_id, boot_id = seed.derive_hex("extra", name, digits=32), seed.derive_uuid("boot", name)
    node = build_node(
        world,
        Host(machine, FileSystem(), machine_id, boot_id),
        seed.created_at - timedelta(minutes=11),
        ready=True,
        tainted=False,
        etcd_member_name=None,
        pod_cidrs=get_node_pod_cidrs(world.layout, len(world.layout.nodes)),
    )
    world.objects.put(node)
    steady_state.populate_unlisted_node(world, name, world.layout.nodes[-1].name, is_server=False)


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
    node = store.peek("Node", "", host.name)
    if node is None or not world.phase.has_reached(Phase.E):
        store.put(build_pod(world.seed, template, created))
        return
    taken = {pod["status"].get("podIP") for pod in store.iterate("Pod")}
    candidates = (
        get_pod_addresses(node["spec"]["podCIDRs"], offset) for offset in range(250, 0, -1)
    )
    address, *others = next(addresses for addresses in candidates if addresses[0] not in taken)
    template = replace(template, address=address, other_addresses=tuple(others))
    store.put(item := build_pod(world.seed, template, created))
    if store.peek("CiliumNode", "", host.name):
        store.put(
            custom_resources.build_cilium_endpoint(world.seed, item, host.machine.address, created)
        )
