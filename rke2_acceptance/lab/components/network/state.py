"""The state of the pod network, and which packets it delivers."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

HOST_MTU: Final = 1500
VXLAN_OVERHEAD: Final = 50
POD_MTU: Final = HOST_MTU - VXLAN_OVERHEAD
SMALL_PACKET: Final = 100


@dataclass(slots=True)
class PodNetwork:
    """The faults of the pod network, and what the pods' kernels and servers hold.

    Attributes:
        blocked_nodes: The nodes that drop the overlay's packets when they arrive.
        blocked_paths: The pairs of nodes between which they are dropped, from first to second.
        mtus: The MTU of each node's interface, unless it is `HOST_MTU`.
        link_mtus: The MTU of the network at a node, if it is smaller without the node knowing.
        host_counters: By host and protocol, the packets that arrived for a closed port.
        dropped_protocols: The pairs of a node and a protocol that it does not forward.
        silent_dns_nodes: The nodes whose first CoreDNS pod does not answer. An empty name stands
            for the whole cluster.
        loss: For each node, the number of its pods' datagrams of which one is lost.
        nodes_without_tunnel: The nodes whose tunnel device has been deleted.
        exhausted_nodes: The nodes that have no free pod address.
        denies_all: Whether a cluster-wide policy denies all traffic between pods.
        web_servers: By pod UID and port, the function that returns the file at a path, or None.
        datagrams: By pod UID and IP version, the datagrams that arrived for a closed port.
        sent_datagrams: By pod UID and IP version, the datagrams that the pod has sent.
    """

    blocked_nodes: set[str] = field(default_factory=set)
    blocked_paths: set[tuple[str, str]] = field(default_factory=set)
    mtus: dict[str, int] = field(default_factory=dict)
    link_mtus: dict[str, int] = field(default_factory=dict)
    host_counters: Counter[tuple[str, str]] = field(default_factory=Counter)
    nodes_without_forwarding: set[str] = field(default_factory=set)
    nodes_without_service_rules: set[str] = field(default_factory=set)
    dropped_protocols: set[tuple[str, str]] = field(default_factory=set)
    silent_dns_nodes: set[str] = field(default_factory=set)
    loss: dict[str, int] = field(default_factory=dict)
    nodes_without_tunnel: set[str] = field(default_factory=set)
    exhausted_nodes: set[str] = field(default_factory=set)
    denies_all: bool = False
    web_servers: dict[tuple[str, int], Callable[[str], bytes | None]] = field(default_factory=dict)
    datagrams: Counter[tuple[str, int]] = field(default_factory=Counter)
    sent_datagrams: Counter[tuple[str, int]] = field(default_factory=Counter)
    _flows: Counter[tuple[str, str, str]] = field(default_factory=Counter)

    def forwards(self, node: str, protocol: str) -> bool:
        """Return whether the node forwards packets of the protocol to and from its pods."""
        is_dropped = (node, protocol) in self.dropped_protocols
        return not is_dropped and node not in self.nodes_without_forwarding

    def render_forwarding(self, node: str) -> bytes:
        """Return the content of the node's `/proc/sys/net/ipv4/ip_forward`."""
        return b"0\n" if node in self.nodes_without_forwarding else b"1\n"

    def carries(self, sender: str, receiver: str, size: int) -> bool:
        """Return whether the overlay carries a packet between two nodes.

        A sender with a small MTU fragments the outer packet, so only the receiver's MTU matters.
        """
        if self.nodes_without_tunnel.intersection((sender, receiver)):
            return False
        is_blocked = receiver in self.blocked_nodes or (sender, receiver) in self.blocked_paths
        return not is_blocked and size + VXLAN_OVERHEAD <= self.get_mtu(sender, receiver)

    def get_mtu(self, sender: str, receiver: str) -> int:
        """Return the size of the largest packet that gets from one node to another."""
        links = (self.link_mtus.get(node, HOST_MTU) for node in (sender, receiver))
        return min(self.mtus.get(receiver, HOST_MTU), *links)

    def count_arrivals(self, source: str, target: str, flow: str, count: int) -> int:
        """Return how many of a flow's next datagrams arrive. A lossy node loses the first one."""
        period = self.loss.get(source) or self.loss.get(target)
        if not period or source == target:
            return count
        first = self._flows[source, target, flow]
        self._flows[source, target, flow] += count
        return sum(number % period != 0 for number in range(first, first + count))
