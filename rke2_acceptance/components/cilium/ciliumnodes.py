"""Queries and checks of CiliumNodes, which hold the pod CIDRs that Cilium gives each node.

These can differ from the Node's `spec.podCIDR`. That is Kubernetes' own allocation, which Cilium
does not have to use.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Network, ip_network
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.cilium.agents import OPERATOR_LOGS, SHOW_CILIUM_CONFIG
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, PermanentFinding
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.custom_resources import CiliumNodeObject
from rke2_acceptance.queries.kube.model import parse_unique_list
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import ParseError, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rke2_acceptance.inventory.cluster import Cluster

POD_POOL_HINT: Final = f"{SHOW_CILIUM_CONFIG} | grep cluster-pool-ipv4-cidr"
"""The command that shows the configured pod pool. Cilium's default is 10.0.0.0/8."""
_MAX_NAME_LENGTH: Final = 120


class CiliumNodes(Observer):
    """Queries for CiliumNode objects."""

    @query
    def by_name(self) -> Query[dict[str, CiliumNode]]:
        """Return all CiliumNodes by name, as listed through the VIP."""
        result = yield objects.build_list_request(self.cluster, CiliumNodeObject.path)
        return objects.parse_response(result, parse_ciliumnodes)


@dataclass(frozen=True, slots=True)
class CiliumNode:
    """A node's IPv4 pod CIDRs and the operator's allocation error, if any. IPv6 is ignored."""

    name: str
    pod_cidrs: tuple[IPv4Network, ...]
    error: str = ""


def parse_ciliumnodes(text: str) -> dict[str, CiliumNode]:
    """Parse a JSON list of CiliumNodes into a mapping by name."""
    return {item.name: _convert_node(item) for item in parse_unique_list(text, CiliumNodeObject)}


def _convert_node(item: CiliumNodeObject) -> CiliumNode:
    """Return the view of a CiliumNode, or raise `ParseError` if a pod CIDR is not a network."""
    cidrs = item.spec.ipam.pod_cidrs
    try:
        ipv4 = tuple(cidr for cidr in map(ip_network, cidrs) if isinstance(cidr, IPv4Network))
    except ValueError:
        raise ParseError("a podCIDR is not a network") from None
    return CiliumNode(item.name, ipv4, item.status.ipam.operator.error)


def check_ciliumnodes(cilium_nodes: Mapping[str, CiliumNode], cluster: Cluster) -> Findings:
    """Return a finding for each CiliumNode that is missing, unexpected or badly allocated.

    Each node of the inventory needs a CiliumNode whose pod CIDRs lie in the pod network and overlap
    with no others.
    """
    return (*_check_node_allocations(cilium_nodes, cluster), *_check_no_cidr_overlap(cilium_nodes))


def summarize_pod_cidrs(cilium_nodes: Mapping[str, CiliumNode]) -> dict[str, list[str]]:
    """Return the pod CIDRs of each node, for the apply log."""
    return {
        sanitize(name, _MAX_NAME_LENGTH): [str(network) for network in node.pod_cidrs]
        for name, node in cilium_nodes.items()
    }


def _check_node_allocations(
    cilium_nodes: Mapping[str, CiliumNode], cluster: Cluster
) -> Iterator[Finding]:
    """Yield a finding for each missing or unexpected CiliumNode, and each invalid pod CIDR."""
    expected_names, pod_network = {node.name for node in cluster.nodes}, cluster.network.pods
    for name in sorted(expected_names - cilium_nodes.keys()):
        yield Finding(f"{name} has no CiliumNode", where=name, hint=Diagnose(OPERATOR_LOGS))
    for node in cilium_nodes.values():
        name = sanitize(node.name, _MAX_NAME_LENGTH)
        build_finding = partial(Finding, where=name, hint=Diagnose(OPERATOR_LOGS))
        if node.name not in expected_names:
            yield Finding(
                f"CiliumNode `{name}` is not in the inventory", hint=Diagnose("kubectl get nodes")
            )
        if node.error:
            yield build_finding(
                "the operator could not allocate a podCIDR", details=[excerpt(node.error)]
            )
        if not node.pod_cidrs:
            yield build_finding("its CiliumNode has no IPv4 podCIDR")
        for cidr in node.pod_cidrs:
            if not cidr.subnet_of(pod_network):
                yield PermanentFinding(
                    f"Cilium's podCIDR {cidr} is not inside {pod_network}",
                    where=name,
                    hint=Diagnose(POD_POOL_HINT),
                )


def _check_no_cidr_overlap(cilium_nodes: Mapping[str, CiliumNode]) -> Iterator[Finding]:
    """Yield a finding for each pod CIDR that overlaps another one.

    When the CIDRs are sorted by first address, an overlapping one always lies inside the last CIDR
    that overlapped nothing, so one pass is enough.
    """
    widest: tuple[IPv4Network, str] | None = None
    allocations = [
        (net, sanitize(node.name, _MAX_NAME_LENGTH))
        for node in cilium_nodes.values()
        for net in node.pod_cidrs
    ]
    for network, name in sorted(allocations):
        if widest and network.subnet_of(widest[0]):
            message = f"podCIDR {network} of {name} overlaps {widest[0]} of {widest[1]}"
            yield PermanentFinding(
                message, where=f"{name}, {widest[1]}", hint=Diagnose(OPERATOR_LOGS)
            )
        else:
            widest = network, name
