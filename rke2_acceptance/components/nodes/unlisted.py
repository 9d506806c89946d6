"""Checks of the registered nodes whose names the inventory does not list.

Such a Node is either another machine, or an *alias*: a machine of the inventory that has registered
again after its host name changed. An alias must not be added to the inventory.
"""

from collections.abc import Iterable
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Fix, PermanentFinding
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import sanitize
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings, Hint
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList, RegisteredNode

_MAX_TEXT_LENGTH: Final = 80


def find_aliases(registered: Iterable[RegisteredNode], cluster: Cluster) -> dict[str, Node]:
    """Return, by the name of each alias, the inventory's node whose address it has."""
    listed = {node.name for node in cluster.nodes}
    by_address = {str(address): node for node in cluster.nodes for address in node.ip_addresses}
    return {
        item.name: by_address[address]
        for item in registered
        if item.name not in listed
        for address in item.valid_addresses
        if address in by_address
    }


def describe_alias(alias: str, node: Node) -> str:
    """Return the sentence that reports an alias."""
    name = sanitize(alias, _MAX_TEXT_LENGTH)
    return f"node `{name}` is not in the inventory, but has the address of {node.name}"


def list_alias_diagnoses(node: Node) -> list[str]:
    """Return the command that shows under which name the node registers."""
    return [f"on {node.name}: hostname; sudo grep -rl node-name /etc/rancher/rke2"]


def list_alias_repairs(node: Node) -> list[Fix]:
    """Return the steps by which the node and the inventory agree on one name again."""
    if node.role is Role.WORKER:
        step = (
            "Correct that worker's host name or `node-name`, and let it join again. Delete the "
            "Node with the wrong name only once the right one is Ready."
        )
        return [Fix(step, Effect.STOPS_NODE)]
    # A server's name is also that of its etcd member, so it cannot simply be changed.
    step = (
        "Use the name that the server's etcd member has, on the host and in the inventory. Delete "
        "the other Node only once no member has its name, because RKE2 removes that member too."
    )
    return [Fix(step, Effect.CHANGES_ETCD)]


def check_no_aliases(registered: NodeList, cluster: Cluster) -> Findings:
    """Return a finding for each Node that has an inventory node's address under another name."""
    return tuple(
        PermanentFinding(
            describe_alias(alias, node),
            where=sanitize(alias, _MAX_TEXT_LENGTH),
            code=FindingCode.TOLERABLE,
            diagnose=["kubectl get nodes -o wide", *list_alias_diagnoses(node)],
            fix=list_alias_repairs(node),
            may_be_effect=True,
        )
        for alias, node in sorted(find_aliases(registered.nodes, cluster).items())
    )


def check_no_unexpected_nodes(registered: NodeList, cluster: Cluster) -> Findings:
    """Return a finding for each registered node that is not in the inventory."""
    known = {*(node.name for node in cluster.nodes), *find_aliases(registered.nodes, cluster)}
    return check_no_aliases(registered, cluster) + tuple(
        PermanentFinding(
            f"node `{sanitize(name, _MAX_TEXT_LENGTH)}` is registered but not in the inventory",
            hint=format_unlisted_node_hint(name),
            where=sanitize(name, _MAX_TEXT_LENGTH),
            may_be_effect=True,
        )
        for name in sorted(registered.names - known)
    )


def format_unlisted_node_hint(name: str) -> Hint:
    """Return the advice for a node that is registered, but is not in the inventory."""
    return Fix(
        f"if you have joined {sanitize(name, _MAX_TEXT_LENGTH)}, add it to `nodes` in the "
        "inventory, and its host key to known_hosts\n"
        "otherwise find out who joined it, or if it is a renamed node: kubectl get nodes -o wide"
    )
