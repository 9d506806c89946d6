"""Commands for one node: those that the checks send, and those that the operator is to run."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.transport.adaptation import adapt_command

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import Request
    from rke2_acceptance.roll_checks.context import RollContext


def build_command(cluster: Cluster, node: Node, command: str, *, secret: bool = False) -> Request:
    """Return a request that runs the command on the node, with the default timeout."""
    return HostCommand(node.name, command, cluster.limits.command, secret=secret)


def format_advice(cluster: Cluster, node: Node, command: str) -> str:
    """Return the command as the operator must type it on that node."""
    return f"on {node.name}: {adapt_command(cluster, node.name, command)}"


def find_peer(roll: RollContext) -> Node:
    """Return a server that a roll with one node leaves alone, and that knows the cluster."""
    return next(node for node in roll.cluster.control_planes if node.name not in roll.state.nodes)
