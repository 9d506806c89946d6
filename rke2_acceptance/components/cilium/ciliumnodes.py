"""CiliumNodes: which addresses Cilium gives the pods of each node.

It is not `spec.podCIDR` of the Node: that is Kubernetes' own allocation, which Cilium may not use
(facts, section 11.4).
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Network, ip_network
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.cilium.agents import OPERATOR_LOGS, SHOW_CILIUM_CONFIG
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.findings import Finding, Findings, PermanentFinding
from rke2_acceptance.queries.json_models import convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import ParseError, excerpt, require_unique

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rke2_acceptance.inventory.cluster import Cluster

POD_POOL_HINT: Final = f"{SHOW_CILIUM_CONFIG} | grep cluster-pool-ipv4-cidr"
"""Where a wrong pool is seen; Cilium's default is 10.0.0.0/8."""
_MAX_NAME_LENGTH: Final = 120


class CiliumNodes(Observer):
    """The CiliumNodes."""

    @query
    def by_name(self) -> Query[dict[str, CiliumNode]]:
        """All of them, by name, asked through the VIP."""
        answer = yield objects.build_list_request(self.cluster, "/apis/cilium.io/v2/ciliumnodes")
        return objects.parse_response(answer, parse_ciliumnodes)


@dataclass(frozen=True, slots=True)
class CiliumNode:
    """A node's IPv4 networks (IPv6 is not judged), and why the operator could not allocate."""

    name: str
    pod_cidrs: tuple[IPv4Network, ...]
    error: str = ""


def parse_ciliumnodes(text: str) -> dict[str, CiliumNode]:
    """A list of CiliumNodes, by name."""
    nodes = [_parse_ciliumnode(item) for item in kube.parse_list_items(text)]
    found = require_unique(nodes, "a CiliumNode", lambda each: each.name)
    return {node.name: node for node in found}


def _parse_ciliumnode(item: JsonObject) -> CiliumNode:
    cidrs = convert_json(
        kube.read_field(item, "spec.ipam", JsonObject).get("podCIDRs", []), list[str]
    )
    error = convert_json(
        kube.read_field(item, "status.ipam.operator-status", JsonObject).get("error", ""), str
    )
    try:
        ipv4 = tuple(each for each in map(ip_network, cidrs) if isinstance(each, IPv4Network))
    except ValueError:
        raise ParseError("a podCIDR is not a network") from None
    return CiliumNode(kube.get_object_name(item), ipv4, error)


def check_ciliumnodes(cilium_nodes: Mapping[str, CiliumNode], cluster: Cluster) -> Findings:
    """One CiliumNode for each node of the inventory and no other, each with its own addresses."""
    return (*_check_node_allocations(cilium_nodes, cluster), *_check_no_cidr_overlap(cilium_nodes))


def summarize_pod_cidrs(cilium_nodes: Mapping[str, CiliumNode]) -> dict[str, list[str]]:
    """The networks of each node, for the record."""
    return {
        sanitize(name, _MAX_NAME_LENGTH): [str(network) for network in node.pod_cidrs]
        for name, node in cilium_nodes.items()
    }


def _check_node_allocations(
    cilium_nodes: Mapping[str, CiliumNode], cluster: Cluster
) -> Iterator[Finding]:
    ours, pods = {node.name for node in cluster.nodes}, cluster.network.pods
    for name in sorted(ours - cilium_nodes.keys()):
        yield Finding(f"{name} has no CiliumNode", where=name, hint=OPERATOR_LOGS)
    for node in cilium_nodes.values():
        name = sanitize(node.name, _MAX_NAME_LENGTH)
        finding = partial(Finding, where=name, hint=OPERATOR_LOGS)
        if node.name not in ours:
            yield Finding(f"CiliumNode `{name}` is not in the inventory", hint="kubectl get nodes")
        if node.error:
            yield finding("the operator could not allocate", details=[excerpt(node.error)])
        if not node.pod_cidrs:
            yield finding("its CiliumNode has no IPv4 podCIDR")
        for net in node.pod_cidrs:
            if not net.subnet_of(pods):
                yield PermanentFinding(
                    f"Cilium's podCIDR {net} is not inside {pods}", where=name, hint=POD_POOL_HINT
                )


def _check_no_cidr_overlap(cilium_nodes: Mapping[str, CiliumNode]) -> Iterator[Finding]:
    """Sorted by their beginning, networks overlap only with one that began before and reaches."""
    widest: tuple[IPv4Network, str] | None = None
    every = [
        (net, sanitize(node.name, _MAX_NAME_LENGTH))
        for node in cilium_nodes.values()
        for net in node.pod_cidrs
    ]
    for network, name in sorted(every):
        if widest and network.subnet_of(widest[0]):
            both = f"podCIDR {network} of {name} overlaps {widest[0]} of {widest[1]}"
            yield PermanentFinding(both, where=f"{name}, {widest[1]}", hint=OPERATOR_LOGS)
        else:
            widest = network, name
