"""Runs a check on the nodes that are to restart, and reads what they were started with."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.setting_values import reduce_settings
from rke2_acceptance.inventory.text import format_first_names
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.context import collect_findings
from rke2_acceptance.queries.findings import Finding, Level, split_into_findings
from rke2_acceptance.queries.kube.nodes import ARGUMENTS_ANNOTATION, Nodes
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.queries.results import ParseError, Unknown
from rke2_acceptance.rolls.state import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable
    from typing import Any

    from rke2_acceptance.components.nodes.setting_keys import ConfigValues
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.rolls.checks.context import RollContext

_MAX_NAMES: Final = 5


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


def check_nodes(
    nodes: Iterable[Node],
    check: Callable[[Node], Generator[Any, Any, None]],
    is_unknown_accepted: Callable[[str, Finding], bool] = lambda _name, _finding: False,
) -> Query[Findings]:
    """Run a check on the nodes concurrently, and report each problem once with all its nodes.

    The check leaves `where` empty, and may yield requests as well as findings.
    """
    results = yield {node.name: or_unknown(collect_findings(check(node))) for node in nodes}
    names_by_finding: dict[Finding, list[str]] = {}
    for name, result in results.items():
        for finding in _list_findings(result):
            if finding.level is not Level.UNKNOWN or not is_unknown_accepted(name, finding):
                names_by_finding.setdefault(finding, []).append(name)
    return tuple(_locate(finding, names) for finding, names in names_by_finding.items())


def _locate(finding: Finding, names: list[str]) -> Finding:
    """Return the finding about these nodes. Its advice names them, as it may stand among others."""
    names = list(dict.fromkeys(names))
    located = Finding(finding, where=finding.where or ", ".join(names))
    if not finding.hint or finding.level is Level.UNKNOWN:
        return located
    hint = f"on {format_first_names(names, _MAX_NAMES)}: {finding.hint}"
    return located.copy_with(hint=type(finding.hint)(hint))


def _is_accepted(roll: RollContext, name: str, unknown: Finding) -> bool:
    """Return whether the operator has named this node, and so accepts that it cannot be checked."""
    return not roll.drop_accepted(
        [Finding(unknown, where=name, level=Level.FAIL)], by_name_only=True
    )


def _list_findings(result: Findings | Unknown) -> Iterable[Finding]:
    """Return the findings of a node, or else the reasons why it could not be checked."""
    if isinstance(result, Unknown):
        return [Finding(part, level=Level.UNKNOWN) for part in split_into_findings(result.reason)]
    return map(Finding, result)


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
