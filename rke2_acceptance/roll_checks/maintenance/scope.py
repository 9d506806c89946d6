"""Which nodes a maintenance may change, and how the suite does without the node it replaces."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.transport.routes import list_hosts_behind

if TYPE_CHECKING:
    from collections.abc import Collection

    from rke2_acceptance.inventory.cluster import Cluster, Node


def explain_refusal(cluster: Cluster, kind: RollKind, names: Collection[str]) -> str:
    """Return why the inventory rules out this roll over these nodes, or "" if it does not."""
    if kind is RollKind.REPLACE:
        return " ".join(_explain_irreplaceable(cluster, cluster.node(name)) for name in names)
    missing = [node.name for node in cluster.api_servers if node.name not in names]
    if kind is RollKind.ENCRYPTION_KEY and missing:
        return (
            f"the roll leaves out {', '.join(missing)}, but every API server needs the new key to "
            "read Secrets. Name no nodes, so that it covers all servers."
        )
    return ""


def _explain_irreplaceable(cluster: Cluster, node: Node) -> str:
    """Return why the node cannot be replaced, or "" if it can."""
    roles = {
        "server": cluster.control_planes,
        "etcd member": cluster.etcd_nodes,
        "API server": cluster.api_servers,
    }
    for role, nodes in roles.items():
        if nodes == (node,):
            return (
                f"{node.name} is the only {role}, so its replacement would have no cluster to "
                "join. Add another server first, or restore a snapshot on the new host."
            )
    if behind := list_hosts_behind(cluster, node.name):
        return (
            f"{behind[0]} is reached through {node.name}, which is about to be wiped. "
            f"In {cluster.source}, let `via` or `jump` name another host first."
        )
    if node.machine_id:
        advice = "Write an inventory with `init`, and remove" if cluster.discovered else "Remove"
        return (
            f"{node.name} is identified by its machine ID and the cluster's CA, and a rebuilt host "
            f"has neither. {advice} that node's `machine_id` until it has been replaced."
        )
    return ""


def adapt_cluster(cluster: Cluster, kind: RollKind, names: Collection[str]) -> Cluster:
    """Return the cluster in an order in which the suite does not rely on a replaced node.

    The first server provides the identity and the credentials, and is the admin host if there is no
    bastion. A server that is dead or wiped, or that has founded another cluster, must not.
    """
    if kind is not RollKind.REPLACE:
        return cluster
    nodes = tuple(sorted(cluster.nodes, key=lambda node: node.name in names))
    if cluster.admin_host not in names:
        return replace(cluster, nodes=nodes)
    # The copied kubeconfig is lost with the admin host, so a server's own is used instead.
    operations = {key: path for key, path in cluster.operations.items() if key != "kubeconfig"}
    return replace(cluster, nodes=nodes, entry_node=None, operations=operations)
