"""What the kinds of maintenance share: their scope, commands, saved state and what they repair.

The health findings that a maintenance repairs do not block `before`, and they must be gone at
`after`.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Hint, Urgency
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.transport.adaptation import adapt_command
from rke2_acceptance.cluster.transport.routes import list_hosts_behind
from rke2_acceptance.common.findings.catalog import has_policy
from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.causes import list_blamed_nodes
from rke2_acceptance.procedures.rolls.events import RollKind
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Request
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll

SAVED_STATE: Final = "node_states"
"""The key of the facts that have the saved values of each node."""

_RESTARTING_KINDS: Final = frozenset({RollKind.RESTART, RollKind.REBOOT, RollKind.CERTIFICATES})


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


def build_command(cluster: Cluster, node: Node, command: str, *, secret: bool = False) -> Request:
    """Return a request that runs the command on the node, with the default timeout."""
    return HostCommand(node.name, command, cluster.limits.command, secret=secret)


def format_advice(cluster: Cluster, node: Node, command: str) -> str:
    """Return the command as the operator must type it on that node."""
    return f"on {node.name}: {adapt_command(cluster, node.name, command)}"


def find_peer(roll: RollContext) -> Node:
    """Return a server that a roll with one node leaves alone, and that knows the cluster."""
    return next(node for node in roll.cluster.control_planes if node.name not in roll.state.nodes)


def get_saved(roll: RollContext, key: str, *, at_opening: bool = False) -> Any:
    """Return a value from when the node was reserved, or else from when the roll was opened.

    Raises:
        InconclusiveError: The value was never saved, so no change can be proved.
    """
    name = roll.node.name
    reservation = None if at_opening else roll.state.nodes[name].reservation
    for facts in (reservation.data.get("facts", {}) if reservation else {}, roll.state.facts):
        if key in (state := facts.get(SAVED_STATE, {}).get(name, {})):
            return state[key]
    observed = f"the roll has not saved its `{key}`, so there is nothing to compare with"
    hint = Hint("abandon this roll, and open a new one")
    raise InconclusiveError(Finding(observed, where=name, hint=hint))


def is_repaired(finding: Finding, roll: Roll) -> bool:
    """Return whether the roll is expected to repair the health finding."""
    if roll.kind is RollKind.REPLACE:
        return any(_is_caused_by_node(finding, name) for name in roll.nodes)
    if has_policy(finding.code, Policy.REPAIRED_BY_RESTART):
        return roll.kind in _RESTARTING_KINDS and finding.where in roll.nodes
    if has_policy(finding.code, Policy.REPAIRED_BY_KEY_ROTATION):
        return roll.kind is RollKind.ENCRYPTION_KEY
    if has_policy(finding.code, Policy.REPAIRED_BY_CERTIFICATE_ROTATION):
        return roll.kind is RollKind.CERTIFICATES
    return False


def _is_caused_by_node(finding: Finding, name: str) -> bool:
    """Return whether that node, and no other, is behind the finding.

    A problem of the whole cluster, such as lost quorum, is never put down to one node.
    """
    if finding.urgency is Urgency.CLUSTER_DOWN:
        return False
    return finding.where == name or list_blamed_nodes(finding, node_cause) == {name}
