"""Runs a check on the nodes that are to restart, and reads what they were started with."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.nodes import ARGUMENTS_ANNOTATION, Nodes
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.setting_values import reduce_settings
from rke2_acceptance.components.nodes.start_rules.each_node import check_nodes
from rke2_acceptance.procedures.rolls.state import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Callable, Generator
    from typing import Any

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.findings import Findings
    from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.cluster.queries.query import Query
    from rke2_acceptance.components.nodes.setting_keys import ConfigValues
    from rke2_acceptance.operations.roll_checks.context import RollContext


def list_nodes_to_restart(roll: RollContext) -> list[Node]:
    """Return the node of a rolling step, or else all nodes that are not being changed."""
    if roll.current_node:
        return [roll.current_node]
    names = set(roll.state.list_nodes(NodeStatus.PENDING, NodeStatus.PASSED))
    return [node for node in roll.cluster.nodes if node.name in names]


def check_nodes_to_restart(
    roll: RollContext, check: Callable[[Node], Generator[Any, Any, None]]
) -> Query[Findings]:
    """Run a check on those nodes, as `check_nodes` does."""
    return check_nodes(list_nodes_to_restart(roll), check, partial(_is_accepted, roll))


def _is_accepted(roll: RollContext, name: str, unknown: Finding) -> bool:
    """Return whether the operator has named this node, and so accepts that it cannot be checked."""
    return not roll.drop_accepted(
        [Finding(unknown, where=name, level=Level.FAIL)], by_name_only=True
    )


def read_registered_nodes(roll: RollContext) -> Query[dict[str, RegisteredNode] | Unknown]:
    """Return the Node objects by name. The files can be checked even if the API is down."""
    registered = yield or_unknown(roll.query(Nodes).via_api.subquery())
    if isinstance(registered, Unknown):
        return registered
    return {node.name: node for node in registered.nodes}


def get_running_settings(
    registered: dict[str, RegisteredNode] | Unknown, node: Node
) -> ConfigValues:
    """Return the settings that RKE2 was started with, or raise `InconclusiveError`."""
    if isinstance(registered, Unknown):
        raise InconclusiveError(registered.reason)
    found = registered.get(node.name)
    try:
        if found and found.has_settings:
            return reduce_settings(found.read_settings())
        observed = f"it has no Node with the annotation {ARGUMENTS_ANNOTATION}"
    except ParseError as error:
        observed = str(error)
    raise InconclusiveError(Finding(observed, where=node.name))


def find_running_settings(
    registered: dict[str, RegisteredNode] | Unknown, node: Node
) -> ConfigValues | None:
    """Return the settings that RKE2 was started with, or None if they are not known."""
    try:
        return get_running_settings(registered, node)
    except InconclusiveError:
        return None
