"""Chooses the next action that takes back a restore whose reset has not begun. This is pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.queries.findings import Finding, Fix
from rke2_acceptance.restore import conditions
from rke2_acceptance.restore.actions import (
    Action,
    Decision,
    Done,
    NodeCommand,
    Wait,
    build_action,
    build_stop,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.restore.attempt import Attempt
    from rke2_acceptance.restore.state import NodeState, Observation


def choose_way_back(attempt: Attempt, observation: Observation) -> Decision:
    """Return what to do next to leave the nodes as they were before the attempt."""
    for decision in _list_decisions(attempt, observation):
        if decision:
            return decision
    return Done()


def _list_decisions(attempt: Attempt, observation: Observation) -> Iterator[Decision | None]:
    """Yield the decision for each step of the way back, or None if that step is done."""
    yield build_stop(conditions.check_nodes_accounted_for(observation))
    involved = observation.list_marked(attempt.id, "record")
    yield from (
        Wait(f"the command on {state.name} has ended") for state in involved if state.is_busy
    )
    yield build_stop(_check_way_back_exists(attempt, observation))
    # A reset that was printed earlier can still be run. Nothing is started until it is ruled out.
    deciding = [state for state in involved if state.name == attempt.server] or involved
    uncancelled = [state for state in deciding if "cancelled" not in state.markers]
    yield build_action("Cancel the attempt, so that its reset is refused", uncancelled, "cancel")
    remaining = [state for state in involved if state.has_open_attempt]
    if attempt.version:
        downgraded = [state for state in remaining if state.version != state.version_before]
        title = "Install the version that each node had before the rollback"
        yield build_action(title, downgraded, "reinstall")
    commands = tuple(
        NodeCommand(state.name, "undo", ("joins",) if _lacks_database(state) else ())
        for state in remaining
        if state.settings.joins_by_itself or not _lacks_database(state)
    )
    if commands:
        title = "Put the databases and settings back, and start RKE2 where it was running"
        yield Action(title, commands)
    yield build_stop(
        Finding(
            "stays guarded: it has no database and no `server`, so it would found an empty cluster",
            where=state.name,
            hint=Fix(
                f"name a working server as `server` in {state.settings.config_file}\n"
                f'or restore after all: add `--replace="{attempt.id}: REASON"` to `restore before`'
            ),
        )
        for state in remaining
    )


def _check_way_back_exists(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if starting the old databases could give two clusters or an empty one."""
    involved = observation.list_marked(attempt.id, "record")
    markers = {marker for state in involved for marker in state.markers}
    first = observation.nodes.get(attempt.server)
    hint = "`rke2-acceptance restore next` shows the way forward"
    if attempt.has_reset or markers & {"reset", "started"}:
        reason = "the reset has begun"
    elif attempt.replaces and involved:
        reason = f"this attempt has taken over from {', '.join(attempt.replaces)}"
    elif first and first.record.id != attempt.id and "stopped" in markers:
        reason = f"{first.name} no longer has the attempt, and may have been reset"
    elif first is None and attempt.server not in attempt.destroyed and _is_reset_due(involved):
        reason = f"{attempt.server} is off, and may have been reset"
        hint = (
            f"boot it, and add `--back={attempt.server}`\n"
            f'if it is wiped, add `--destroyed="{attempt.server}: HOW" --authorize=NAME`'
        )
    else:
        return
    yield Finding(f"there is no way back, because {reason}", hint=hint)


def _is_reset_due(states: list[NodeState]) -> bool:
    """Return whether the nodes have got far enough for the reset to be printed, uncancelled."""
    markers = {marker for state in states for marker in state.markers}
    return "set-aside" in markers and "cancelled" not in markers


def _lacks_database(state: NodeState) -> bool:
    """Return whether an etcd server would have no database after its own is put back."""
    was_set_aside = f"db/etcd-before-{state.record.id}/member/wal" in state.files
    return state.node.runs_etcd and not (state.has_database or was_set_aside)
