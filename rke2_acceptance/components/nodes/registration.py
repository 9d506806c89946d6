"""Checks that nodes are registered as in the inventory, and summaries for the apply log."""

from __future__ import annotations

from ipaddress import ip_address
from typing import TYPE_CHECKING, Any

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.commands import RKE2_CONFIG
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, PermanentFinding
from rke2_acceptance.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.kube.nodes import NodeList, RegisteredNode


def check_nodes_registered(registered_nodes: NodeList, nodes: Iterable[Node]) -> Findings:
    """Return a finding for each node that has no Node object with exactly its name.

    Readiness is not checked.
    """
    details = [
        f"the API has {sanitize(', '.join(sorted(registered_nodes.names)), 300) or 'no node'}"
    ]
    return tuple(
        Finding(
            f"{name} is not registered",
            where=name,
            details=details,
            hint=format_unit_hint(name, unit),
        )
        for name, unit in ((node.name, get_rke2_unit_name(node)) for node in nodes)
        if name not in registered_nodes.names
    )


def check_node_matches_inventory(
    registered_node: RegisteredNode | None, node: Node, cluster: Cluster
) -> Findings:
    """Return findings if a registered node's address or versions differ from the inventory."""
    if registered_node is None:
        return ()
    findings: list[str] = []
    # Only the address families that the inventory lists can be compared. A DNS name lists none.
    families = {address.version for address in node.ip_addresses}
    addresses = [ip for ip in map(ip_address, registered_node.addresses) if ip.version in families]
    if not set(addresses) <= set(node.ip_addresses):
        observed = f"{node.name} is registered with InternalIP {', '.join(map(str, addresses))}"
        expected = f"expected {', '.join(map(str, node.ip_addresses))}"
        hint = f"on {node.name}: hostname; sudo grep -rl node-ip {RKE2_CONFIG}"
        findings.append(Finding(observed, expected=expected, hint=Diagnose(hint)))
    for name, version in (
        ("rke2", registered_node.kubelet),
        ("kubernetes", registered_node.kubelet.partition("+")[0]),
    ):
        findings += check_version_matches_pin(node.name, name, version, cluster)
    return tuple(PermanentFinding(finding, where=node.name) for finding in findings)


def check_version_matches_pin(
    location: str, component: str, running_version: str, cluster: Cluster
) -> Findings:
    """Return a finding if the inventory pins another version of the component than is running."""
    pinned = cluster.versions.get(component, running_version)
    if not running_version or running_version.removeprefix("v") == pinned.removeprefix("v"):
        return ()
    observed, expected = (
        f"{location} runs {component} {excerpt(running_version)}",
        f"the inventory pins {pinned}",
    )
    return (
        Finding(
            observed,
            expected=expected,
            hint=Fix(f"finish the rollout, or correct `versions: {component}`"),
        ),
    )


def check_nodes_match_inventory(
    registered_nodes: NodeList, nodes: Sequence[Node], cluster: Cluster
) -> Findings:
    """Return findings for nodes that are unregistered or have the wrong address or version."""
    mismatches = (
        check_node_matches_inventory(registered_nodes.find_node(node.name), node, cluster)
        for node in nodes
    )
    return sum(mismatches, check_nodes_registered(registered_nodes, nodes))


def summarize_ready_states(registered_nodes: NodeList, cluster: Cluster) -> dict[str, Any]:
    """Return each control-plane node's Ready status, and the nodes not in the inventory.

    NotReady is expected before phase E.
    """
    inventory_names = {node.name for node in cluster.nodes}
    return {
        "ready": {
            node.name: registered_node.ready_status
            for node in cluster.control_planes
            if (registered_node := registered_nodes.find_node(node.name))
        },
        "not in the inventory": sorted(registered_nodes.names - inventory_names),
    }


def summarize_control_plane_taints(
    registered_nodes: NodeList, cluster: Cluster
) -> dict[str, list[str]]:
    """Return the taints of each registered control-plane node as `key=value:effect`."""
    return {
        node.name: [f"{taint.key}={taint.value}:{taint.effect}" for taint in registered_node.taints]
        for node in cluster.control_planes
        if (registered_node := registered_nodes.find_node(node.name))
    }
