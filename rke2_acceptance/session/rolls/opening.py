"""Finds the roll that a command is about, or refuses the command because it fits none."""

from collections.abc import Iterable
from datetime import UTC, datetime

import pytest

from rke2_acceptance.common.messages.text import format_first_names, sanitize
from rke2_acceptance.operations.roll_checks.maintenance import explain_refusal
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.procedures.rolls.rules import order_nodes
from rke2_acceptance.procedures.rolls.state import NodeProgress, Roll
from rke2_acceptance.procedures.rolls.store import create_roll_id
from rke2_acceptance.records.standing.rolls import format_roll_title
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.session.rolls.request import RollRequest

_MAX_NAMES, _MAX_NAME_LENGTH = 8, 80


def draft_roll(request: RollRequest, cluster: Cluster, kind: RollKind) -> Roll:
    """Return the roll that `before` would open, which has no events yet."""
    every_node = cluster.control_planes if kind is RollKind.ENCRYPTION_KEY else cluster.nodes
    names = order_nodes(list(map(cluster.node, request.nodes)) or every_node)
    nodes = {name: NodeProgress() for name in names}
    return Roll(create_roll_id(datetime.now(UTC)), kind, request.target, nodes, request.drains)


def require_possible(request: RollRequest, cluster: Cluster) -> None:
    """Raise `UsageError` if the maintenance that `before` is to open cannot be done there."""
    if request.action != "before" or request.kind is None or request.kind is RollKind.UPGRADE:
        return
    names = list(draft_roll(request, cluster, request.kind).nodes)
    if refusal := explain_refusal(cluster, request.kind, names):
        raise pytest.UsageError(refusal)


def require_own_command(request: RollRequest, roll: Roll) -> None:
    """Raise `UsageError` if the open roll belongs to the other subcommand, or to another kind."""
    if roll.kind.command != request.command or (
        request.kind not in {None, roll.kind} and request.action != "before"
    ):
        status = request.format_command("status", roll.kind.command)
        raise pytest.UsageError(f"{_describe(roll)}. To see how it continues: {status}")


def select_roll(request: RollRequest, cluster: Cluster, latest: Roll | None) -> Roll:
    """Return the open roll, or a new one for the first `before`, or raise `UsageError`."""
    if latest and _was_just_completed_by_watch(request, cluster, latest):
        return latest
    if latest is None or not latest.is_open:
        if request.action == "before":
            assert request.kind is not None
            require_possible(request, cluster)
            return draft_roll(request, cluster, request.kind)
        before = "before --to=VERSION" if request.command == "upgrade" else "before KIND"
        last = (
            f" The last one, {_sanitize(latest.id)}, was {latest.events[-1].type}."
            if latest
            else ""
        )
        raise pytest.UsageError(
            f"no roll is open on {cluster.name}.{last}\n"
            f"To open one: {request.format_command(before)}"
        )
    require_own_command(request, latest)
    if request.action == "before":
        _require_same_roll(request, latest)
    return latest


def _was_just_completed_by_watch(request: RollRequest, cluster: Cluster, roll: Roll) -> bool:
    """Return whether `watch` has overtaken the caller, whose last steps have nothing left to do."""
    last = roll.events[-1]
    age = (datetime.now(UTC) - last.occurred_at).total_seconds()
    last_steps = [("next", None), ("after", None), *(("node", name) for name in roll.nodes)]
    return (
        (request.action, request.node) in last_steps
        and roll.kind.command == request.command
        and last.type is EventType.COMPLETED
        and bool(last.data.get("by_watch"))
        and age <= cluster.limits.roll_start_max_age
    )


def _require_same_roll(request: RollRequest, roll: Roll) -> None:
    """Raise `UsageError` unless `before` describes the open roll, which it then resumes."""
    if (request.kind, request.target) != (roll.kind, roll.target):
        problem = "One roll is open at a time"
    elif request.nodes and set(request.nodes) - roll.skipped.keys() != roll.nodes.keys():
        problem = f"It covers other nodes: {_format_names(roll.nodes)}"
    elif request.drains and not roll.drains:
        problem = "It was opened without --drain"
    else:
        return
    raise pytest.UsageError(
        f"{_describe(roll)}. {problem}.\n"
        f"To see how it continues: {request.format_command('status')}\n"
        "To close it: " + request.format_command("abandon --reason='TEXT'")
    )


def _describe(roll: Roll) -> str:
    """Return a sentence that names the open roll."""
    return f"roll {_sanitize(roll.id)} is open: {_sanitize(format_roll_title(roll))}"


def _format_names(names: Iterable[str]) -> str:
    """Return the first few names of nodes."""
    return format_first_names(list(map(_sanitize, names)), _MAX_NAMES)


def _sanitize(text: str) -> str:
    """Return a text from the cluster, made safe to print."""
    return sanitize(text, _MAX_NAME_LENGTH)
