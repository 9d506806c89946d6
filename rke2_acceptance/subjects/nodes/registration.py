"""Nodes are registered as the inventory has them; what the runbook says to record of them."""

from __future__ import annotations

from ipaddress import ip_address
from typing import TYPE_CHECKING, Any

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.commands import RKE2_CONFIG
from rke2_acceptance.asking.findings import Finding, Findings, Lasting
from rke2_acceptance.asking.host.units import look_at, service_of
from rke2_acceptance.inventory.text import shown

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.asking.kube.nodes import Registered, RegisteredNode
    from rke2_acceptance.inventory.cluster import Cluster, Node


def registered(seen: Registered, nodes: Iterable[Node]) -> Findings:
    """Each of these nodes has a Node object of exactly its name; Ready is not judged."""
    rows = [f"the API has {shown(', '.join(sorted(seen.names)), 300) or 'no node'}"]
    return tuple(
        Finding(f"{name} is not registered", where=name, rows=rows, look=look_at(name, unit))
        for name, unit in ((node.name, service_of(node)) for node in nodes)
        if name not in seen.names
    )


def as_in_the_inventory(seen: RegisteredNode | None, node: Node, cluster: Cluster) -> Findings:
    """A node that is registered has no other address than its own, and the pinned versions."""
    if seen is None:
        return ()
    found: list[str] = []
    addresses = [each for each in seen.addresses if ip_address(each).version == 4]
    if addresses and addresses != [str(node.address)]:
        has = f"{node.name} is registered with InternalIP {', '.join(addresses)}"
        look = f"on {node.name}: hostname; sudo grep -r node-ip {RKE2_CONFIG}"
        found.append(Finding(has, right=f"must be {node.address}", look=look))
    for name, runs in (("rke2", seen.kubelet), ("kubernetes", seen.kubelet.partition("+")[0])):
        found += pinned(node.name, name, runs, cluster)
    return tuple(Lasting(each, where=node.name) for each in found)


def pinned(where: str, name: str, runs: str, cluster: Cluster) -> Findings:
    """What runs there is the inventory's version of it, if that names one."""
    wanted = cluster.versions.get(name, runs)
    if not runs or runs.removeprefix("v") == wanted.removeprefix("v"):
        return ()
    seen, right = f"{where} runs {name} {excerpt(runs)}", f"the inventory pins {wanted}"
    return (Finding(seen, right=right, look=f"finish the rollout, or correct `versions: {name}`"),)


def registered_as_planned(seen: Registered, nodes: Sequence[Node], cluster: Cluster) -> Findings:
    """Each of them is registered, and as the inventory has it."""
    wrong = (as_in_the_inventory(seen.node(node.name), node, cluster) for node in nodes)
    return sum(wrong, registered(seen, nodes))


def ready_states(seen: Registered, cluster: Cluster) -> dict[str, Any]:
    """Ready of each control plane (NotReady is expected before phase E), and unexpected nodes."""
    ours = {node.name for node in cluster.nodes}
    return {
        "ready": {
            node.name: found.ready
            for node in cluster.control_planes
            if (found := seen.node(node.name))
        },
        "not in the inventory": sorted(seen.names - ours),
    }


def taints(seen: Registered, cluster: Cluster) -> dict[str, list[str]]:
    """The taints of each registered control plane as `key=value:effect`."""
    return {
        node.name: [f"{taint.key}={taint.value}:{taint.effect}" for taint in found.taints]
        for node in cluster.control_planes
        if (found := seen.node(node.name))
    }
