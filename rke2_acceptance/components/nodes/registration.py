"""Nodes are registered as the inventory has them; what the runbook says to record of them."""

from __future__ import annotations

from ipaddress import ip_address
from typing import TYPE_CHECKING, Any

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.commands import RKE2_CONFIG
from rke2_acceptance.queries.findings import Finding, Findings, PermanentFinding
from rke2_acceptance.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.kube.nodes import NodeList, RegisteredNode


def check_nodes_registered(registered_nodes: NodeList, nodes: Iterable[Node]) -> Findings:
    """Each of these nodes has a Node object of exactly its name; Ready is not judged."""
    rows = [f"the API has {sanitize(', '.join(sorted(registered_nodes.names)), 300) or 'no node'}"]
    return tuple(
        Finding(
            f"{name} is not registered", where=name, details=rows, hint=format_unit_hint(name, unit)
        )
        for name, unit in ((node.name, get_rke2_unit_name(node)) for node in nodes)
        if name not in registered_nodes.names
    )


def check_node_matches_inventory(
    registered_node: RegisteredNode | None, node: Node, cluster: Cluster
) -> Findings:
    """A node that is registered has no other address than its own, and the pinned versions."""
    if registered_node is None:
        return ()
    found: list[str] = []
    addresses = [each for each in registered_node.addresses if ip_address(each).version == 4]
    if addresses and addresses != [str(node.address)]:
        has = f"{node.name} is registered with InternalIP {', '.join(addresses)}"
        look = f"on {node.name}: hostname; sudo grep -r node-ip {RKE2_CONFIG}"
        found.append(Finding(has, expected=f"must be {node.address}", hint=look))
    for name, runs in (
        ("rke2", registered_node.kubelet),
        ("kubernetes", registered_node.kubelet.partition("+")[0]),
    ):
        found += check_version_matches_pin(node.name, name, runs, cluster)
    return tuple(PermanentFinding(each, where=node.name) for each in found)


def check_version_matches_pin(
    location: str, component: str, running_version: str, cluster: Cluster
) -> Findings:
    """What runs there is the inventory's version of it, if that names one."""
    wanted = cluster.versions.get(component, running_version)
    if not running_version or running_version.removeprefix("v") == wanted.removeprefix("v"):
        return ()
    seen, right = (
        f"{location} runs {component} {excerpt(running_version)}",
        f"the inventory pins {wanted}",
    )
    return (
        Finding(
            seen, expected=right, hint=f"finish the rollout, or correct `versions: {component}`"
        ),
    )


def check_nodes_match_inventory(
    registered_nodes: NodeList, nodes: Sequence[Node], cluster: Cluster
) -> Findings:
    """Each of them is registered, and as the inventory has it."""
    wrong = (
        check_node_matches_inventory(registered_nodes.find_node(node.name), node, cluster)
        for node in nodes
    )
    return sum(wrong, check_nodes_registered(registered_nodes, nodes))


def summarize_ready_states(registered_nodes: NodeList, cluster: Cluster) -> dict[str, Any]:
    """Ready of each control plane (NotReady is expected before phase E), and unexpected nodes."""
    ours = {node.name for node in cluster.nodes}
    return {
        "ready": {
            node.name: found.ready_status
            for node in cluster.control_planes
            if (found := registered_nodes.find_node(node.name))
        },
        "not in the inventory": sorted(registered_nodes.names - ours),
    }


def summarize_control_plane_taints(
    registered_nodes: NodeList, cluster: Cluster
) -> dict[str, list[str]]:
    """The taints of each registered control plane as `key=value:effect`."""
    return {
        node.name: [f"{taint.key}={taint.value}:{taint.effect}" for taint in found.taints]
        for node in cluster.control_planes
        if (found := registered_nodes.find_node(node.name))
    }
