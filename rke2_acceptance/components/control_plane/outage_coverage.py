"""Describes what stopping one particular server does and does not show about the cluster."""

from dataclasses import dataclass

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.control_plane.outage_leases import MAX_NAMED_NODES
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList


def has_floating_vip(cluster: Cluster) -> bool:
    """Return whether the servers pass a VIP between them."""
    return cluster.has(Part.KEEPALIVED) or cluster.has(Part.KUBE_VIP)


@dataclass(frozen=True, slots=True)
class OutageCoverage:
    """The server to stop, and the registered nodes and etcd's leader as they were before that."""

    cluster: Cluster
    target: Node
    registered: NodeList
    leader: str | None = None

    @property
    def ready_nodes(self) -> list[str]:
        """Return the other nodes that were Ready, even if the inventory does not list them."""
        ready = {node.name for node in self.registered.nodes if node.is_ready}
        return sorted(ready - {self.target.name})

    def list_warnings(self) -> list[str]:
        """Return a warning that names the other registered nodes that were not Ready."""
        if not (not_ready := self._list_not_ready()):
            return []
        names = format_first_names(not_ready, MAX_NAMED_NODES)
        verb = "was" if len(not_ready) == 1 else "were"
        return [f"{names} {verb} not Ready before the drill, and {verb} not tested"]

    def _list_not_ready(self) -> list[str]:
        """Return the other registered nodes that were not Ready, although they should have been."""
        if self.cluster.has(Part.RUNBOOK_SITE) and not self.ready_nodes:
            # The runbook installs the CNI later, and until then no node can be Ready.
            return []
        return sorted(self.registered.names - {self.target.name, *self.ready_nodes})

    def list_not_exercised(self, *, has_vip_moved: bool) -> list[str]:
        """Return a phrase for each thing that a pass of the drill says nothing about."""
        cluster = self.cluster
        phrases = []
        if cluster.has(Part.ETCD) and not self.target.runs_etcd:
            phrases.append("the loss of an etcd member")
        if not self.target.runs_api_server:
            phrases.append("the loss of an API server")
        if self.target != cluster.first_control_plane:
            phrases.append(f"the loss of the first server ({cluster.first_control_plane.name})")
        if self.leader and self.leader != self.target.name:
            phrases.append(f"the loss of etcd's leader ({self.leader})")
        if has_floating_vip(cluster) and not has_vip_moved:
            phrases.append("a move of the VIP")
        if untested := self._list_not_ready():
            names = format_first_names(untested, MAX_NAMED_NODES)
            phrases.append(f"the nodes that were not Ready ({names})")
        return phrases
