"""Decides which nodes a drill may disrupt, and explains a refusal if there are none.

Only the inventory is read, so `--plan` and a real run agree. A drill that does not suit a cluster
is left out of its phase. A drill whose undo limit is too short stays due, and is BLOCKED.

C.5 does not move a VIP that no other server can take, or at which the suite logs in. C.6 does not
break etcd's quorum, or stop the only API server, the API endpoint or the admin node. W-2 does not
reboot the API endpoint, or a machine on which the suite's connections depend.
"""

from collections.abc import Callable, Iterable

from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
from rke2_acceptance.cluster.inventory.limit_bounds import find_undo_refusal
from rke2_acceptance.cluster.inventory.pools import list_platform_workers

_MIN_MEMBERS_TO_LOSE_ONE = 3
_ONLY_OTHER_POOLS = "every agent has its own `label`, and the drills leave such pools alone"


def find_reason_not_to_stop(node: Node, cluster: Cluster) -> str | None:
    """Return why RKE2 must not be stopped on this server, or None if it may be."""
    members = len(cluster.etcd_nodes)
    if cluster.control_planes == (node,):
        return f"{node.name} is the only server"
    if cluster.api_servers == (node,):
        return f"{node.name} is the only API server"
    if node.runs_etcd and members < _MIN_MEMBERS_TO_LOSE_ONE:
        return f"etcd would lose its quorum without {node.name} ({members - 1} of {members} left)"
    return _find_access_reason(node, cluster)


def find_reason_not_to_reboot(node: Node, cluster: Cluster) -> str | None:
    """Return why this node must not be rebooted, or None if it may be."""
    # Together with an address, an alias only lends its settings and names another host.
    names = {node.login.address or node.login.alias, *_list_names(node)}
    hops = {other.login.via for other in cluster.nodes}
    hops |= {name for hop in cluster.jump_hosts for name in (hop.alias, hop.address)}
    if cluster.bastion:
        hops |= {cluster.bastion.login.alias, cluster.bastion.login.address}
    if (names & hops) - {None}:
        return f"the suite reaches other nodes through {node.name}"
    return _find_access_reason(node, cluster)


def _list_names(node: Node) -> list[str]:
    """Return the node's name and its addresses inside the cluster."""
    return [node.name, *map(str, (node.address, *node.other_addresses))]


def _find_access_reason(node: Node, cluster: Cluster) -> str | None:
    """Return a reason if the node is the API endpoint or stands in for a bastion."""
    if cluster.api_endpoint.host in _list_names(node):
        return f"{node.name} is the only API endpoint"
    if node.name != cluster.admin_host:
        return None
    return f"{node.name} is the suite's way in: it keeps the drill lock and runs the probes"


def list_stoppable_servers(cluster: Cluster) -> list[Node]:
    """Return the servers that may be stopped. API servers come first, since they test more."""
    servers = (
        node for node in cluster.control_planes if not find_reason_not_to_stop(node, cluster)
    )
    return sorted(servers, key=lambda node: not node.runs_api_server)


def list_rebootable_agents(cluster: Cluster) -> list[Node]:
    """Return the platform workers that may be rebooted, in inventory order."""
    workers = list_platform_workers(cluster)
    return [node for node in workers if not find_reason_not_to_reboot(node, cluster)]


def list_workload_nodes(cluster: Cluster) -> tuple[Node, ...]:
    """Return the nodes on which ordinary pods are meant to run, without other pools."""
    nodes = cluster.workers if cluster.workers and cluster.control_plane_taint else cluster.nodes
    return tuple(node for node in nodes if node.label is None)


def find_server_stop_refusal(cluster: Cluster) -> str | None:
    """Return why no server of this cluster can be stopped in a drill, or None if one can."""
    short_undo = find_undo_refusal(cluster.limits, "undo_outage")
    return find_reason_to_omit_server_stop(cluster) or short_undo


def find_reason_to_omit_server_stop(cluster: Cluster) -> str | None:
    """Return why stopping a server does not suit this cluster, or None if it does."""
    if not list_stoppable_servers(cluster):
        reasons = _join_reasons(find_reason_not_to_stop, cluster.control_planes, cluster)
        return f"no server can be stopped safely: {reasons}"
    if cluster.discovered:
        return "a drill needs an inventory that says how to stop a server"
    if cluster.stop_method is None:
        return (
            f"the inventory does not say how to stop a server; add `stop_method: killall` to "
            f"{cluster.source.name}, which also ends all pods on the stopped server"
        )
    return None


def find_outage_target_refusal(name: str, cluster: Cluster) -> str | None:
    """Return why the server that `outage_target` names cannot be stopped, or None if it can."""
    stoppable = [node.name for node in list_stoppable_servers(cluster)]
    if name in stoppable:
        return None
    server = next((node for node in cluster.control_planes if node.name == name), None)
    reason = find_reason_not_to_stop(server, cluster) if server else "no server has that name"
    advice = f"choose one of {', '.join(stoppable)}"
    if server and name == cluster.admin_host:
        advice += ", or set `admin_node` to another node"
    return f"`outage_target` in {cluster.source.name} is {name}, but {reason}; {advice}"


def find_failover_refusal(cluster: Cluster) -> str | None:
    """Return why the VIP of this cluster cannot be moved in a drill, or None if it can."""
    short_undo = find_undo_refusal(cluster.limits, "undo_failover")
    return find_reason_to_omit_failover(cluster) or short_undo


def find_reason_to_omit_failover(cluster: Cluster) -> str | None:
    """Return why moving the VIP does not suit this cluster, or None if it does."""
    if len(cluster.api_servers) == 1:
        return f"{cluster.api_servers[0].name} is the only API server, so none can take the VIP"
    return find_reason_not_to_move_vip(cluster)


def find_reason_not_to_move_vip(cluster: Cluster, ssh_addresses: Iterable[str] = ()) -> str | None:
    """Return a reason if the suite logs in at the VIP, or else None.

    `ssh_addresses` are those that only the SSH configuration knows.
    """
    logins = [*cluster.jump_hosts, *(node.login for node in cluster.nodes)]
    logins += [cluster.bastion.login] if cluster.bastion else []
    if str(cluster.network.vip) in {*ssh_addresses, *(login.address for login in logins)}:
        return f"the suite's way in is the VIP {cluster.network.vip}; log in at a fixed address"
    return None


def find_drain_refusal(cluster: Cluster) -> str | None:
    """Return why no agent of this cluster can be drained, or None if one can."""
    return find_reason_to_omit_drain(cluster) or find_undo_refusal(cluster.limits, "undo_drain")


def find_reason_to_omit_drain(cluster: Cluster) -> str | None:
    """Return why draining an agent does not suit this cluster, or None if it does."""
    if not cluster.workers:
        return "this cluster has no agent to drain"
    workers = list_platform_workers(cluster)
    if not workers:
        return _ONLY_OTHER_POOLS
    if len(list_workload_nodes(cluster)) == 1:
        name = workers[0].name
        kind = "agent" if workers == cluster.workers else "agent without a `label`,"
        return f"{name} is the only {kind} and the servers are tainted: its pods have nowhere to go"
    return None


def find_reboot_refusal(cluster: Cluster) -> str | None:
    """Return why no agent of this cluster can be rebooted, or None if one can."""
    if not cluster.workers:
        return "this cluster has no agent to reboot"
    workers = list_platform_workers(cluster)
    if not workers:
        return _ONLY_OTHER_POOLS
    if not list_rebootable_agents(cluster):
        reasons = _join_reasons(find_reason_not_to_reboot, workers, cluster)
        return f"no agent can be rebooted safely: {reasons}"
    return None


def _join_reasons(
    find_reason: Callable[[Node, Cluster], str | None], nodes: Iterable[Node], cluster: Cluster
) -> str:
    """Return the reasons against each of the nodes as one sentence."""
    return "; ".join(filter(None, (find_reason(node, cluster) for node in nodes)))
