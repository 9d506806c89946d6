"""Chooses the server that the outage drill stops."""

from collections.abc import Callable, Sequence

from rke2_acceptance.cluster.inventory.drill_targets import (
    find_outage_target_refusal,
    find_reason_not_to_move_vip,
    find_reason_not_to_stop,
    list_stoppable_servers,
)
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.control_plane.outage_coverage import has_floating_vip
from rke2_acceptance.drills.safety import refuse_if
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.components.etcd.status import EtcdStatus
lazy from rke2_acceptance.components.vip.vip import Vip
lazy from rke2_acceptance.drills.context import DrillContext


def find_etcd_leader(etcd_status: EtcdStatus) -> str | None:
    """Return the name of etcd's leader, or None unless the answers name exactly one."""
    leaders = {
        member.node
        for view in etcd_status.via_all_servers()
        if not isinstance(view.cluster_status, Unknown)
        for member in view.cluster_status.list_members(etcd_status.cluster)
        if member.is_leader and member.node
    }
    return leaders.pop() if len(leaders) == 1 else None


def list_candidates(cluster: Cluster) -> list[Node]:
    """Return the servers that the drill might stop, as far as the inventory decides that."""
    if cluster.outage_target:
        refuse_if(find_outage_target_refusal(cluster.outage_target, cluster))
        return [cluster.node(cluster.outage_target)]
    servers = list_stoppable_servers(cluster)
    if has_floating_vip(cluster):
        return servers
    # A server without etcd cannot be the leader, so nothing would replace it as the first choice.
    return _prefer_api_servers(servers) if servers[0].runs_etcd else servers[:1]


def _prefer_api_servers(servers: Sequence[Node]) -> list[Node]:
    """Return those of the servers that run an API server, or all of them if none does."""
    return [node for node in servers if node.runs_api_server] or list(servers)


def select_by_vip(candidates: Sequence[Node], context: DrillContext, vip: Vip) -> list[Node]:
    """Return the best candidates: the VIP's holder with kube-vip, and the others with keepalived.

    If the suite logs in at the VIP, only a server that is known not to hold it is stopped.
    """
    cluster = context.cluster
    status = vip.status()
    holders = status.holders
    if way_in := find_reason_not_to_move_vip(cluster, context.list_ssh_addresses()):
        without_vip = {server.node for server in status.nodes if server.vip == ()}
        candidates = [
            node for node in candidates if node.name in without_vip or not node.runs_api_server
        ]
        refuse_if(None if candidates else way_in)
    wants_holder = cluster.has(Part.KUBE_VIP)
    preferred = [node for node in candidates if (node.name in holders) == wants_holder]
    if wants_holder and not preferred and not cluster.outage_target:
        reason = way_in or (
            find_reason_not_to_stop(cluster.node(holders[0]), cluster)
            if holders
            else "no server is known to hold it"
        )
        context.add_note(
            f"{context.gate}: the failover of the VIP was not tested, because {reason}"
        )
    return _prefer_api_servers(preferred or candidates)


def avoid_leader(
    candidates: Sequence[Node], leader: str | None, may_stop: Callable[[Node], bool]
) -> Node:
    """Return the first candidate, unless it is etcd's leader and another one may be stopped.

    An election can outlast keepalived's health check on all the other servers, and then none of
    them holds the VIP.
    """
    first, *others = candidates
    if first.name != leader:
        return first
    # If possible, the drill still tests the loss of an etcd member.
    others.sort(key=lambda node: not node.runs_etcd)
    return next(filter(may_stop, others), first)
