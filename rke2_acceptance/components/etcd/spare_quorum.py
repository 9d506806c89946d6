"""Measures whether etcd can do without one server's member, even while the API is down."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.etcd.etcd import Etcd, MemberList, find_member_nodes
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.members import EtcdMembers, EtcdMetrics
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.metrics import Metrics
lazy from rke2_acceptance.cluster.queries.query import Query


@dataclass(frozen=True, slots=True)
class EtcdState:
    """How a node's own member answers, and whether the other members can do without it.

    `is_leaderless` means that every member runs, and that none of them has a leader.
    """

    member: TcpResult | Unknown | None
    working_peers: list[Node]
    peers_have_quorum: bool
    can_spare_node: bool
    is_leaderless: bool = False


def query_peers_member_list(ctx: Context, node: Node) -> Query[MemberList | None]:
    """Return etcd's members, if the node's peers that answer agree on them."""
    query = ctx.query(Etcd).member_list.subquery
    results = yield [or_unknown(query(peer)) for peer in _list_peers(ctx.cluster, node)]
    lists = {result for result in results if isinstance(result, MemberList)}
    return lists.pop() if len(lists) == 1 else None


def query_etcd_state(ctx: Context, node: Node) -> Query[EtcdState]:
    """Probe the node's member, and ask its peers for their members and their leader."""
    port = ctx.query(EtcdMetrics)
    servers = [node, *_list_peers(ctx.cluster, node)] if node.runs_etcd else []
    member, listing, metrics = yield (
        or_unknown(port.probe.subquery(node)) if node.runs_etcd else None,
        query_peers_member_list(ctx, node),
        {server: or_unknown(port.metrics.subquery(server)) for server in servers},
    )
    readable = {server: row for server, row in metrics.items() if not isinstance(row, Unknown)}
    state = evaluate_etcd_state(ctx.cluster, node, member, listing, readable)
    has_leader = node in readable and readable[node].count("etcd_server_has_leader")
    if state.can_spare_node or listing or not has_leader:
        return state
    # The peers' lists need the Kubernetes API, but the member's own connections do not.
    connections = yield or_unknown(ctx.query(EtcdMembers).peer_connections.subquery(node))
    if isinstance(connections, Unknown):
        return state
    votes = [is_connected for peer, is_connected in connections.items() if not peer.is_learner]
    return replace(state, can_spare_node=sum(votes) >= count_quorum(min_voters=len(votes) + 1))


def evaluate_etcd_state(
    cluster: Cluster,
    node: Node,
    member: TcpResult | Unknown | None,
    listing: MemberList | None,
    metrics: Mapping[Node, Metrics],
) -> EtcdState:
    """Count the voters on other servers that follow a leader. What is unknown does not count."""
    peers = [
        peer for peer in metrics if peer != node and metrics[peer].count("etcd_server_has_leader")
    ]
    voters = [member for member in listing.members if not member.learner] if listing else []
    voting_nodes = {name for voter in voters for name in find_member_nodes(voter, cluster)}
    votes = sum(peer.name in voting_nodes for peer in peers)
    # A peer that has founded a cluster of its own is a majority only of its own list.
    has_quorum = votes >= count_quorum(voters, min_voters=len(cluster.etcd_nodes))
    # The only member of a cluster has no peer that could take over, so waiting gains nothing.
    is_only_member = len(cluster.etcd_nodes) == 1 and not cluster.is_partial
    # The inventory may lack servers, or list future ones. Only a sole voter leads without a peer.
    leads_alone = (
        node in metrics
        and metrics[node].count("etcd_server_is_leader") > 0
        and metrics[node].count("etcd_network_active_peers") == 0
    )
    has_no_vote = not node.runs_etcd or member is TcpResult.REFUSED
    can_spare_node = has_no_vote or has_quorum or is_only_member or leads_alone
    is_leaderless = not cluster.is_partial and all(
        server in metrics and not metrics[server].count("etcd_server_has_leader")
        for server in {node, *cluster.etcd_nodes}
    )
    return EtcdState(member, peers, has_quorum, can_spare_node, is_leaderless)


def _list_peers(cluster: Cluster, node: Node) -> list[Node]:
    """Return the other servers with etcd that may be contacted, if the node has etcd itself."""
    servers = cluster.etcd_nodes if node.runs_etcd else ()
    return [server for server in servers if server != node and not server.unreachable_reason]
