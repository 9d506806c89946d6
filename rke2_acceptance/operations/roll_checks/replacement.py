"""Checks of a node's replacement: the old node is gone, and the new one joins this cluster."""

from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint, PermanentFinding
from rke2_acceptance.cluster.queries.host.files import read_file_stat
from rke2_acceptance.cluster.queries.host.units import Units, format_unit_hint, get_rke2_unit_name
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.objects import parse_response_or_none
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Effect, Precondition
from rke2_acceptance.components.etcd.etcd import (
    Etcd,
    find_member_nodes,
)
from rke2_acceptance.components.etcd.reclaim import format_etcdctl
from rke2_acceptance.components.nodes.certificates import Certificates
from rke2_acceptance.components.nodes.killall import (
    Killall,
    describe_killall_danger,
    format_killall_command,
)
from rke2_acceptance.components.nodes.listeners import ETCD_CLIENT_PORT, Listeners
from rke2_acceptance.components.nodes.start_rules.host_facts import TRACES_OF_A_START
from rke2_acceptance.operations.roll_checks.maintenance import (
    build_command,
    find_peer,
    format_advice,
    get_saved,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_CHECK_OTHERS: Final = (
    "Keep this server's data until `rke2-acceptance health H10` finds the other servers healthy."
)


def _list_other_members(roll: RollContext) -> list[Node]:
    """Return the etcd nodes that stay."""
    return [node for node in roll.cluster.etcd_nodes if node.name not in roll.state.nodes]


def _query_members(roll: RollContext, node: Node) -> Query[list[str]]:
    """Query the IDs of the etcd members that have the node's name or address."""
    if not node.runs_etcd:
        return []
    listing = yield roll.query(Etcd).member_list.subquery(_list_other_members(roll)[0])
    return [
        f"{member.id:x}"
        for member in listing.members
        if node.name in find_member_nodes(member, roll.cluster)
    ]


def _query_uid(roll: RollContext, node: Node) -> Query[str | None]:
    """Query the UID of the Node, or None if it is not registered."""
    registered = yield roll.query(Nodes).node_object.subquery(node)
    return str(registered.uid) if registered else None


def build_state_queries(roll: RollContext, node: Node) -> dict[str, Query[Any]]:
    """Return the queries of the old node's identity, by the keys that they are saved as.

    None of them contacts the node, which may be dead.
    """
    return {
        "uid": _query_uid(roll, node),
        "members": _query_members(roll, node),
        "authorities": roll.query(Certificates).authorities.subquery(find_peer(roll)),
    }


def check_other_members(roll: RollContext) -> Query[Findings]:
    """Return a finding for each etcd member that stays and is unhealthy."""
    health = yield {
        node.name: roll.query(Etcd).is_member_healthy.subquery(node)
        for node in _list_other_members(roll)
    }
    return tuple(
        Finding(
            "its etcd member is unhealthy, so no other member may be removed",
            where=name,
            hint=format_unit_hint(name, "rke2-server"),
        )
        for name, is_healthy in health.items()
        if not is_healthy
    )


def describe_removal(roll: RollContext) -> Hint:
    """Return what the operator has to do between `before` and `next`."""
    (name,) = roll.state.nodes
    return Hint(
        f"Before `next`, drain {name} unless it is dead, run `kubectl delete node {name}`, and "
        "rebuild the host. Install and configure RKE2, but start it only after `next` has passed. "
        f"`preflight {name}` checks the rebuilt host and its paths to the other nodes."
    )


def _declare_removal(roll: RollContext, step: str) -> Fix:
    """Return a step that discards the node's data, which etcd's other members must then have."""
    requires = [Precondition.OTHER_SERVERS_VOTE] if roll.node.runs_etcd else []
    return Fix(
        step, Effect.CHANGES_ETCD, Effect.DELETES, requires=requires, otherwise=_CHECK_OTHERS
    )


def _is_resuming_joined_node(roll: RollContext, uid: str | None) -> bool:
    """Return whether `next` has already released the node, and it has joined since then."""
    is_new = uid not in {None, get_saved(roll, "uid")}
    return is_new and roll.state.nodes[roll.node.name].reservation is not None


def check_old_node_removed(roll: RollContext) -> Query[Findings]:
    """Return a finding while the cluster has the node's Node, etcd member or node password."""
    name, secret = roll.node.name, f"{roll.node.name}.node-password.rke2"
    path = f"/api/v1/namespaces/kube-system/secrets/{secret}"
    uid, members, password = yield (
        _query_uid(roll, roll.node),
        _query_members(roll, roll.node),
        KubeGet(path, roll.limits.kubectl, secret=True),
    )
    if _is_resuming_joined_node(roll, uid):
        return ()
    if uid:
        # Deleting the Node also removes its member and its password.
        observed, hint = "its Node still exists", f"kubectl delete node {name}"
        if uid != get_saved(roll, "uid"):
            observed = "it has registered again, although it was not released"
            hint = f"if the host was rebuilt, go on with the step `node`; otherwise: {hint}"
        return (PermanentFinding(observed, where=name, hint=_declare_removal(roll, hint)),)
    findings = []
    for member in members:
        peer = _list_other_members(roll)[0]
        endpoint = yield roll.query(Listeners).configured_endpoint.subquery(peer, ETCD_CLIENT_PORT)
        remove = f"{format_etcdctl(DATA_DIR, endpoint)} member remove {member}"
        hint = format_advice(roll.cluster, peer, remove)
        observed = f"etcd still has its old member {member}, so the new one could not join"
        findings.append(Finding(observed, where=name, hint=_declare_removal(roll, hint)))
    if parse_response_or_none(password, lambda _: True):
        observed = "the cluster still has its old node password, so it would reject the new host"
        hint = f"kubectl -n kube-system delete secret {secret}"
        findings.append(Finding(observed, where=name, hint=Fix(hint)))
    return tuple(findings)


def check_host_wiped(roll: RollContext) -> Query[Findings]:
    """Return a finding if RKE2 is running on the host, or has data from an earlier start."""
    cluster, node = roll.cluster, roll.node
    uid, unit, stats = yield (
        _query_uid(roll, node),
        roll.query(Units).rke2.subquery(node),
        [
            build_command(cluster, node, f"sudo -n stat -c '%a %U %G %F' {DATA_DIR}/{path}")
            for path in TRACES_OF_A_START
        ],
    )
    if _is_resuming_joined_node(roll, uid):
        return ()
    if unit.active not in {"inactive", "failed"}:
        observed = f"{unit.name} is already running"
    elif any(map(read_file_stat, stats)):
        observed = "it has RKE2's data from an earlier start"
    else:
        return ()
    wipe = yield _describe_wipe(roll)
    return (Finding(observed, where=node.name, fix=wipe),)


def check_same_cluster(roll: RollContext) -> Query[Findings]:
    """Return a finding if the node has the CAs of another cluster."""
    if (yield roll.query(Certificates).authorities.subquery(roll.node)) == get_saved(
        roll, "authorities"
    ):
        return ()
    is_server = roll.node.role is Role.CONTROL_PLANE
    details = ["its CA is not this cluster's"]
    if is_server and roll.cluster.network.endpoint:
        details.append("clients of the shared endpoint may reach that cluster until it is stopped")
    wipe = yield _describe_wipe(roll)
    return (
        PermanentFinding(
            "it has founded a new cluster" if is_server else "it has joined another cluster",
            where=roll.node.name,
            details=details,
            fix=wipe,
        ),
    )


def _describe_wipe(roll: RollContext) -> Query[list[Fix]]:
    """Return the steps that stop the node and prepare another attempt, the most urgent first."""
    cluster, node = roll.cluster, roll.node
    killall = roll.query(Killall)
    paths, mounts = yield (
        killall.paths.subquery(node),
        or_unknown(killall.endangered_mounts.subquery(node)),
    )
    # RKE2 must not start again at the next boot, and stopping it leaves its API server running.
    commands = [f"sudo systemctl disable {get_rke2_unit_name(node)}"]
    if danger := describe_killall_danger(mounts):
        stop = f"power {node.name} off to end its containers, because {danger}"
    else:
        stop = f"on {node.name}: {format_killall_command(node, paths)}"
    if node.runs_api_server and cluster.has(Part.KEEPALIVED):
        commands.insert(0, "sudo systemctl stop keepalived")
    restart = "start keepalived, " if commands[1:] else ""
    wipe = f"wipe {node.name}, configure it with `server`, {restart}and repeat the step `next`"
    return [
        *(Fix(format_advice(cluster, node, command)) for command in commands),
        Fix(stop),
        _declare_removal(
            roll, "change nothing on the other nodes, which still have the cluster's data"
        ),
        _declare_removal(roll, wipe),
    ]


def check_node_is_new(roll: RollContext) -> Query[Findings]:
    """Return a finding until the node has a new Node, and its old etcd member is gone."""
    node = roll.node
    uid, members = yield _query_uid(roll, node), _query_members(roll, node)
    hint: Hint = format_unit_hint(node.name, get_rke2_unit_name(node))
    if uid is None:
        observed = "it has not registered with the cluster yet"
    elif uid == get_saved(roll, "uid") or set(members) & set(get_saved(roll, "members")):
        observed = "it has not been replaced: it still has its old Node or etcd member"
        hint = describe_removal(roll)
    else:
        return ()
    return (Finding(observed, where=node.name, hint=hint),)
