"""Decides from a roll's stored state which node may go, and when the roll may end.

These rules need no measurement. The gates of `next` and `after` check the cluster itself.
"""

import shlex
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.common.messages.text import format_first_names, sanitize
from rke2_acceptance.procedures.rolls.events import EventType, RollKind, RollSetting
from rke2_acceptance.procedures.rolls.state import STATUS_AFTER_EVENT, NodeStatus
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.procedures.rolls.events import RollEvent
lazy from rke2_acceptance.procedures.rolls.state import Roll

type FormatCommand = Callable[[str], str]
"""Turns words such as `node NAME` into the whole command, with the options of this run."""
_MAX_TEXT_LENGTH: Final = 300
_MAX_LISTED_NODES: Final = 5


def order_nodes(nodes: Iterable[Node]) -> list[str]:
    """Return the names in the order of a roll: etcd nodes, other servers, and then agents."""
    return [node.name for node in sorted(nodes, key=_get_rank)]


def _get_rank(node: Node) -> int:
    """Return 0 for a server with etcd, 1 for another server, and 2 for an agent."""
    return 0 if node.runs_etcd else 1 if node.runs_api_server else 2


def find_next_node(roll: Roll) -> str | None:
    """Return the node in transition, or else the first pending one, or None if all have passed."""
    nodes = [*list_nodes_in_transition(roll), *roll.list_nodes(NodeStatus.PENDING)]
    return nodes[0] if nodes else None


def list_nodes_in_transition(roll: Roll) -> list[str]:
    """Return the nodes that are reserved or have failed, which may be down."""
    return roll.list_nodes(NodeStatus.RESERVED, NodeStatus.FAILED)


def get_batch_size(roll: Roll, cluster: Cluster) -> int:
    """Return how many nodes may be reserved at this stage of the roll.

    It is 1 until every server and one agent have passed, and again after a skip of a node that may
    have been changed.
    """
    if _must_prove_change_again(roll):
        return 1
    servers = {node.name for node in cluster.control_planes}
    unfinished = {*roll.list_nodes(NodeStatus.PENDING), *list_nodes_in_transition(roll)}
    passed_agents = set(roll.list_nodes(NodeStatus.PASSED)) - servers
    return roll.parallel if passed_agents and not unfinished & servers else 1


def _must_prove_change_again(roll: Roll) -> bool:
    """Return whether a node was skipped after it had begun, and none has begun and passed since."""
    begun: set[str | None] = set()
    begun_since_skip: set[str | None] | None = None
    for event in roll.events:
        if event.type is EventType.NODES_SKIPPED and begun.intersection(event.data["skipped"]):
            begun_since_skip = set()
        elif event.type in STATUS_AFTER_EVENT:
            if begun_since_skip is not None and event.node not in begun:
                begun_since_skip.add(event.node)
            begun.add(event.node)
            if event.type is EventType.NODE_PASSED and event.node in (begun_since_skip or ()):
                begun_since_skip = None
    return begun_since_skip is not None


def list_blocking_nodes(roll: Roll, name: str, cluster: Cluster) -> list[str]:
    """Return the other nodes in transition that do not let this one go, failed ones first."""
    others = [other for other in list_nodes_in_transition(roll) if other != name]
    status = roll.nodes[name].status
    reserved = [other for other in others if roll.nodes[other].status is NodeStatus.RESERVED]
    batch_size = get_batch_size(roll, cluster)
    if status is NodeStatus.PENDING:
        broken = [other for other in others if roll.nodes[other].needs_repair]
        return broken or (others if len(others) >= batch_size else [])
    if status is NodeStatus.RESERVED:
        # The agents of a batch may finish, even if one has failed or `parallel` has been lowered.
        servers = {node.name for node in cluster.control_planes}
        has_batches = RollSetting.PARALLEL in roll.settings
        if has_batches and servers.isdisjoint([name, *others]):
            return []
        # A repair that was interrupted can be taken over, although other nodes have failed too.
        return reserved if roll.nodes[name].needs_repair else others
    # Several nodes can have failed, but the repairs are limited like any other change.
    return reserved if len(reserved) >= batch_size else []


def list_batch_mates(roll: Roll, name: str) -> list[str]:
    """Return the reserved nodes that this one would join. A reserved node joins nothing."""
    return [] if roll.nodes[name].status is NodeStatus.RESERVED else roll.reserved_nodes


def explain_next_refusal(
    roll: Roll,
    name: str,
    cluster: Cluster,
    now: datetime,
    format_command: FormatCommand,
    *,
    resume: bool = False,
) -> Finding | None:
    """Return why the roll's state does not let that node go now, or None if it does.

    Args:
        roll: The open roll.
        name: One of its nodes.
        cluster: The inventory.
        now: The current time.
        format_command: Formats the commands in the advice.
        resume: Whether the caller continues the node, which may then be in transition already.
    """
    if name in roll.skipped:
        return describe_skipped(roll, name, format_command)
    status = roll.nodes[name].status
    if status is NodeStatus.PASSED:
        hint = Hint(f"leave it as it is, and go on with: {format_command('next')}")
        return Finding(f"{name} has already passed in this roll", hint=hint)
    is_in_transition = status is not NodeStatus.PENDING
    if is_in_transition and not resume:
        return _describe_transition(roll, name, format_command)
    if blocking := list_blocking_nodes(roll, name, cluster):
        return _describe_transition(roll, blocking[0], format_command)
    if is_in_transition:
        # `before` cannot pass while this node is broken, so it must not prevent the repair.
        return None
    return (
        _explain_before_is_due(roll, format_command)
        or _explain_before_is_old(roll, cluster, now, format_command)
        or _explain_wrong_order(roll, name, cluster, format_command)
    )


def explain_node_refusal(
    roll: Roll, name: str, cluster: Cluster, format_command: FormatCommand
) -> Finding | None:
    """Return why a node that was never released may not pass now, or None if it may.

    Exit 0 means "go on", which must not be the answer to a node that went out of turn.
    """
    if roll.nodes[name].status is not NodeStatus.PENDING:
        return None
    if blocking := list_blocking_nodes(roll, name, cluster):
        return _describe_transition(roll, blocking[0], format_command)
    return _explain_before_is_due(roll, format_command) or _explain_wrong_order(
        roll, name, cluster, format_command
    )


def explain_after_refusal(roll: Roll, format_command: FormatCommand) -> Finding | None:
    """Return why `after` may not run yet, or None if every node has passed."""
    if in_transition := list_nodes_in_transition(roll):
        return _describe_transition(roll, in_transition[0], format_command)
    if pending := roll.list_nodes(NodeStatus.PENDING):
        remaining = format_first_names(pending, _MAX_LISTED_NODES)
        observed = f"not every node has passed yet; remaining: {remaining}"
        return Finding(observed, hint=Hint(format_command(f"next {shlex.quote(pending[0])}")))
    return _explain_before_is_due(roll, format_command)


def should_record_failure(roll: Roll, name: str) -> bool:
    """Return whether gates that did not pass make the node FAILED.

    A node that was never released stays pending, so that asking about it too early blocks nothing.
    """
    return name in roll.nodes and roll.nodes[name].status is not NodeStatus.PENDING


def is_back_on_old_versions(roll: Roll, versions: Mapping[str, str]) -> bool:
    """Return whether an open upgrade has tried a node, and yet no node has a new version."""
    if not roll.is_open or roll.kind is not RollKind.UPGRADE:
        return False
    old = roll.facts.get("versions", {})
    has_tried = any(
        progress.needs_repair or progress.status is NodeStatus.PASSED
        for name, progress in roll.nodes.items()
        if old.get(name) != roll.target
    )
    return has_tried and all(name in old and versions.get(name) == old[name] for name in roll.nodes)


def describe_skipped(roll: Roll, name: str, format_command: FormatCommand) -> Finding:
    """Return the finding that refuses a step for a skipped node."""
    return Finding(
        f"{name} is skipped in this roll",
        details=[sanitize(roll.skipped[name], _MAX_TEXT_LENGTH)],
        hint=Hint(f"leave it for a later roll, and go on with: {format_command('next')}"),
    )


def format_skip_option(name: str) -> str:
    """Return the option that leaves the node out of the roll."""
    return f"--skip={shlex.quote(f'{name}: REASON')}"


def format_before_arguments(roll: Roll) -> str:
    """Return the words of the `before` command that resumes this roll."""
    if roll.target is not None:
        return f"before --to={shlex.quote(roll.target)}"
    return f"before {roll.kind}"


def _describe_transition(roll: Roll, name: str, format_command: FormatCommand) -> Finding:
    """Return a finding that says who is changing the node, or why it failed, and how to go on."""
    progress, word = roll.nodes[name], shlex.quote(name)
    assert progress.latest is not None
    check, resume = format_command(f"node {word}"), format_command(f"next {word} --resume")
    if progress.status is NodeStatus.FAILED:
        observed = f"{name} did not pass its gates ({_format_origin(progress.latest)})"
        hint = f"repair it, and then run: {check}\nto change it again, first run: {resume}"
    else:
        observed = f"{name} is reserved ({_format_origin(progress.latest)})"
        hint = (
            f"once it has been changed, run: {check}\n"
            f"if nobody is working on it any more, take it over with: {resume}"
        )
    skip = format_command(f"node {word} {format_skip_option(name)}")
    hint += f"\nif it will not come back, leave it out with: {skip}"
    return Finding(observed, details=_list_reason(progress.latest), hint=Hint(hint))


def _explain_before_is_due(roll: Roll, format_command: FormatCommand) -> Finding | None:
    """Return a finding if `before` has failed, or a rule was broken, since `before` last passed."""
    if roll.before_passed_at is not None:
        return None
    types = {EventType.BEFORE_FAILED, EventType.VIOLATION}
    event = next(event for event in reversed(roll.events) if event.type in types)
    problem = "a rule was broken" if event.type is EventType.VIOLATION else "`before` did not pass"
    return Finding(
        f"the roll is stopped, because {problem} ({_format_origin(event)})",
        details=_list_reason(event),
        hint=Hint(f"fix the cause, and then run: {format_command(format_before_arguments(roll))}"),
    )


def _explain_before_is_old(
    roll: Roll, cluster: Cluster, now: datetime, format_command: FormatCommand
) -> Finding | None:
    """Return a finding if no node has started yet, and `before` passed too long ago."""
    if roll.has_started or roll.before_passed_at is None:
        return None
    age, limit = (now - roll.before_passed_at).total_seconds(), cluster.limits.roll_start_max_age
    if age <= limit:
        return None
    return Finding(
        f"`before` passed {age / 60:.0f} minutes ago",
        expected=f"expected at most {limit / 60:g} minutes before the first node",
        hint=Hint(format_command(format_before_arguments(roll))),
    )


def _explain_wrong_order(
    roll: Roll, name: str, cluster: Cluster, format_command: FormatCommand
) -> Finding | None:
    """Return a finding if the node is an agent, and a server has not passed yet."""
    servers = {node.name for node in cluster.control_planes}
    pending = [other for other in roll.list_nodes(NodeStatus.PENDING) if other in servers]
    if name in servers or not pending:
        return None
    remaining = format_first_names(pending, _MAX_LISTED_NODES)
    return Finding(
        f"{name} is an agent, and all servers go first; remaining: {remaining}",
        hint=Hint(format_command(f"next {shlex.quote(pending[0])}")),
    )


def _format_origin(event: RollEvent) -> str:
    """Return who caused the event, and when."""
    return f"{sanitize(event.operator, _MAX_TEXT_LENGTH)}, {event.at:%Y-%m-%d %H:%M:%S} UTC"


def _list_reason(event: RollEvent) -> list[str]:
    """Return the reason that the event gives, as the details of a finding."""
    reason = event.data.get("reason")
    return [sanitize(str(reason), _MAX_TEXT_LENGTH)] if reason else []
