"""Queries a node's heartbeat: its Node object, its Lease, and its clock.

The Lease and the Ready condition carry timestamps from the node's clock, so they are compared with
that clock rather than with the workstation's or the API server's. Clock skew therefore cannot make
a live node look dead, or a dead node look alive.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.queries.host import clocks
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import parse_object, parse_unique_list
from rke2_acceptance.queries.kube.nodes import (
    NodeLease,
    RegisteredNode,
    build_node_list_request,
    build_node_request,
    parse_node,
    parse_nodes,
)
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import (
    ReadInterval,
    Unknown,
    get_read_interval,
)

if TYPE_CHECKING:
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.clock import Skew


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """A node's Node object, Lease renewal time and clock skew, and when they were read."""

    name: str
    node: RegisteredNode | None  # None if it is not registered
    node_read_interval: ReadInterval
    lease_renewed_at: datetime | None  # None if its kubelet has no Lease, or never renewed it
    lease_read_interval: ReadInterval
    clock: Skew | Unknown
    runs_cilium: bool = True


@dataclass(frozen=True, slots=True)
class ClusterHeartbeats:
    """The heartbeats of the inventory's nodes, and the names of all registered nodes."""

    heartbeats: tuple[Heartbeat, ...]
    registered_names: frozenset[str]


class NodeHeartbeat(Observer):
    """Queries of node heartbeats, which use the API through the VIP and the nodes' clocks."""

    @query
    def for_node(self, node: Node) -> Query[Heartbeat]:
        """Return the heartbeat of one node."""
        get_lease = KubeGet(NodeLease.path_of(node.name), self.cluster.limits.kubectl)
        item, lease, clock = yield (
            build_node_request(self.cluster, node),
            get_lease,
            or_unknown(self._query_clock_skew(node)),
        )
        registered_node = objects.parse_response_or_none(item, parse_node)
        renewed = objects.parse_response_or_none(lease, parse_lease_renew_time)
        return Heartbeat(
            node.name,
            registered_node,
            get_read_interval(item),
            renewed,
            get_read_interval(lease),
            clock,
            self.cluster.has(Part.CILIUM),
        )

    @query
    def for_all_nodes(self) -> Query[ClusterHeartbeats]:
        """Return the heartbeat of every node in the inventory."""
        items, leases, skews = yield (
            build_node_list_request(self.cluster),
            objects.build_list_request(self.cluster, NodeLease.path),
            {node.name: or_unknown(self._query_clock_skew(node)) for node in self.cluster.nodes},
        )
        nodes, renewed = (
            objects.parse_response(items, parse_nodes),
            objects.parse_response(leases, parse_lease_renew_times),
        )
        heartbeats = (
            Heartbeat(
                name,
                nodes.find_node(name),
                get_read_interval(items),
                renewed.get(name),
                get_read_interval(leases),
                clock,
                self.cluster.has(Part.CILIUM),
            )
            for name, clock in skews.items()
        )
        return ClusterHeartbeats(tuple(heartbeats), nodes.names)

    def _query_clock_skew(self, node: Node) -> Query[Skew]:
        """Measure how far the node's clock differs from the workstation's."""
        return clocks.read_clock_skew((yield clocks.build_clock_request(self.cluster, node.name)))


def parse_lease_renew_times(text: str) -> dict[str, datetime | None]:
    """Parse a list of Leases into a mapping from node name to renewal time."""
    return {lease.name: lease.spec.renew_time for lease in parse_unique_list(text, NodeLease)}


def parse_lease_renew_time(text: str) -> datetime | None:
    """Parse one Lease and return its renewal time, or None if it was never renewed."""
    return parse_object(text, NodeLease).spec.renew_time


def compute_elapsed_bounds(
    since: datetime, read_interval: ReadInterval, skew: Skew
) -> tuple[float, float]:
    """Return the minimum and maximum seconds between `since` and the time of a read.

    `since` is a time on the node's clock, and `skew` is that clock's offset from the workstation's.
    """
    start = since.timestamp()
    return (
        read_interval.begin.timestamp() + skew.ahead - skew.within - start,
        read_interval.end.timestamp() + skew.ahead + skew.within - start,
    )
