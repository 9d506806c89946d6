"""Takes skipped nodes out of the cluster that the gates see, and checks that it can spare them.

A node that has failed in this roll needs `--accept='skip=NODE: REASON'`, because the upgrade may
break the next node too. A server with etcd needs a quorum without both itself and the next server,
so with three members the other two must have passed. In an upgrade to a new minor version, a
skipped API server needs the target before any agent goes. In a key rotation its Node must be
deleted, because every API server needs the new key.
"""

import shlex
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint, PermanentFinding
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.transport.routes import list_hosts_behind
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.etcd.clusters import MAY_DROP_MEMBER
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.status import check_member
from rke2_acceptance.operations.roll_checks.etcd import query_members
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.procedures.rolls.version import parse_kubernetes_version
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll

SKIP_ACCEPTANCE: Final = "skip"
"""The name by which `--accept` allows skipping a node that has failed in this roll."""
_MAX_NAME_LENGTH: Final = 253


def leave_out_nodes(cluster: Cluster, names: Collection[str], state_host: str) -> Cluster:
    """Return the cluster with these nodes moved from `nodes` to `skipped_nodes`.

    They are not contacted any more, because each attempt could take until its timeout. The host
    that keeps the roll and a host through which others are reached are the exceptions.
    """

    def disconnect(node: Node) -> Node:
        if node.name == state_host or list_hosts_behind(cluster, node.name):
            return node
        return replace(node, unreachable_reason=f"{node.name} is skipped in this roll")

    skipped = tuple(disconnect(node) for node in cluster.nodes if node.name in names)
    if not skipped:
        return cluster
    nodes = tuple(node for node in cluster.nodes if node.name not in names)
    reduced = replace(cluster, nodes=nodes, skipped_nodes=(*cluster.skipped_nodes, *skipped))
    if cluster.bastion or cluster.admin_host not in names:
        return reduced
    if cluster.admin_host == state_host:
        return replace(reduced, entry_node=state_host)
    # The copied kubeconfig is on the admin host, so a server's own is used instead.
    operations = {key: path for key, path in cluster.operations.items() if key != "kubeconfig"}
    return replace(reduced, entry_node=None, operations=operations)


def check_failures_accepted(
    roll: Roll, names: Collection[str], accepted: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield a finding for each of these nodes that has failed, unless that is accepted by name."""
    for name, progress in roll.nodes.items():
        key = f"{SKIP_ACCEPTANCE}={name}"
        if name in names and progress.needs_repair and key not in accepted:
            yield Finding(
                f"{name} has failed in this roll, so the same change may break the next node too",
                where=name,
                hint=Hint(
                    "find out why it failed\n"
                    f"to skip it all the same, add --accept={shlex.quote(f'{key}: REASON')}"
                ),
            )


def check_servers_spared(
    roll: RollContext, names: Collection[str], format_command: Callable[..., str]
) -> Query[Findings]:
    """Return findings unless the roll can go on without the servers among these skipped nodes."""
    nodes = yield roll.query(Nodes).via_api.subquery()
    # A node that has left the inventory is known only to the API.
    candidates = [*roll.cluster.skipped_nodes, *nodes.nodes]
    skipped = [node for node in candidates if node.name in names]
    if roll.state.kind is RollKind.ENCRYPTION_KEY:
        for node in nodes.nodes:
            if node.name in names and node.runs_api_server:
                observed = "it cannot be skipped, because every API server needs the new key"
                return (Finding(observed, where=node.name, fix=_list_removal_steps(node.name)),)
    if not (name := next((node.name for node in skipped if node.runs_etcd), None)):
        return ()
    members = yield query_members(roll)
    remaining = [*list_nodes_in_transition(roll.state), *roll.state.list_nodes(NodeStatus.PENDING)]
    etcd_names = {node.name for node in roll.cluster.etcd_nodes}
    next_servers = [other for other in remaining if other in etcd_names][:1]
    healthy = sum(
        member.node in etcd_names.difference(next_servers)
        and next(check_member(member, allow_lag=True), None) is None
        for member in members
    )
    needed = count_quorum(members)
    if healthy >= needed:
        return ()
    steps = [f"repair {name}, and run this command again without skipping it"]
    if roll.state.events:
        steps.append("or close this roll: " + format_command("abandon --reason='a server is down'"))
    replacement = format_command(f"before replace {shlex.quote(name)}", "maintenance")
    steps.append(f"if it cannot be repaired, replace it: {replacement}")
    finding = Finding(
        f"etcd would lose quorum without {' and '.join([name, *next_servers])}: "
        f"{healthy} of its {len(members)} members would be left",
        where=name,
        expected=f"expected at least {needed}",
        hint=Fix("\n".join(steps)),
    )
    return (finding,)


def check_skipped_servers_minor(roll: RollContext) -> Query[Findings]:
    """Return a finding for each skipped server that could return with an older minor version."""
    if not roll.state.skipped:
        return ()
    nodes = yield roll.query(Nodes).via_api.subquery()
    target = parse_kubernetes_version(roll.state.target or "") or ()
    return tuple(
        PermanentFinding(
            f"the skipped server {sanitize(node.name, _MAX_NAME_LENGTH)} runs "
            f"{sanitize(node.kubelet, _MAX_NAME_LENGTH)}",
            where=sanitize(node.name, _MAX_NAME_LENGTH),
            expected="and no agent may have a newer minor version than an API server",
            fix=_list_removal_steps(node.name, f"install {roll.state.target} on it and start it"),
        )
        for node in nodes.nodes
        if node.name in roll.state.skipped and node.runs_api_server
        if (parse_kubernetes_version(node.kubelet) or ())[:2] < target[:2]
    )


def _list_removal_steps(name: str, repair: str = "repair it") -> tuple[Fix, Fix]:
    """Return the advice to repair a server, or else to remove it from the cluster."""
    word = shlex.quote(sanitize(name, _MAX_NAME_LENGTH))
    removal = f"or, if it will never return with its data: kubectl delete node {word}"
    effects = (Effect.CHANGES_ETCD, Effect.CHANGES_ETCD_ITSELF)
    return Fix(repair), Fix(removal, *effects, requires=MAY_DROP_MEMBER)
