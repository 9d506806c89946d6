"""Records the state of a restore in the log, for its report and for `restore status --json`."""

from datetime import datetime, timedelta
from typing import Final

import msgspec

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.operations.restore import conditions
from rke2_acceptance.operations.restore.actions import Action, Stop, Wait
from rke2_acceptance.records.applylog.restore import PROGRESS
from rke2_acceptance.records.applylog.state.restores import (
    AttemptSummary,
    NextStep,
    NodeProgress,
    Progress,
    Statement,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.restore.actions import Decision
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation

_MILESTONE_BY_MARKER: Final = {
    "record": "enrolled",
    "stopping": "stopping",
    "stopped": "stopped",
    "reset": "reset",
    "started": "started",
    "restarted": "restarted",
    "closed": "finished",
}
_MAX_MARKER_AGE_SECONDS: Final = 366 * 86400
"""A marker that seems older than this was written while the node's clock was wrong."""


def record_summary(ctx: RestoreContext, decision: Decision | None = None) -> None:
    """Add the attempt, the nodes' progress and the decision to the facts of the gate."""
    observation = ctx.observation
    attempt = _find_current_attempt(ctx.attempt, observation)
    contents = ctx.run.verification.contents
    taken_at = contents.taken_at if contents else None
    is_api_ready = any(
        state.is_api_ready and attempt.uid in {"", state.uid} for state in observation.servers
    )
    progress = Progress(
        attempt=_summarize_attempt(attempt, taken_at) if attempt.id else None,
        observed_at=observation.now,
        is_api_ready=is_api_ready if observation.servers else None,
        nodes=[_summarize_node(node, attempt, observation) for node in ctx.cluster.nodes],
        kept=conditions.list_preserved_data(attempt, observation),
        next=_summarize_decision(decision) if decision else None,
        is_over=attempt.is_over,
    )
    for entry in observation.history:
        if entry.is_over and "cancelled" in entry.markers:
            progress.outcomes[entry.record.id] = "abandoned"
        elif entry.has_reset and "is_over" in entry.markers:
            progress.outcomes[entry.record.id] = "restored"
    ctx.facts[PROGRESS] = msgspec.to_builtins(progress)


def _find_current_attempt(attempt: Attempt, observation: Observation) -> Attempt:
    """Return the workstation's attempt, unless a colleague has begun another on the nodes."""
    known_ids = {attempt.id, *attempt.replaces, *attempt.earlier_ids}
    records = [state.record for state in observation.nodes.values() if state.is_held]
    replaced_ids = {earlier for record in records for earlier in record.replaces}
    for record in records:
        if record.id not in known_ids | replaced_ids:
            return record.to_attempt()
    return attempt


def _summarize_attempt(attempt: Attempt, taken_at: datetime | None) -> AttemptSummary:
    """Return the part of the attempt that the report shows."""
    return AttemptSummary(
        id=attempt.id,
        server=attempt.server or None,
        rollback_version=attempt.version or None,
        snapshot_file=attempt.snapshot_file or attempt.snapshot_name or None,
        snapshot_sha256=attempt.digest or None,
        snapshot_taken_at=taken_at,
        began_by=attempt.began_by or None,
        authorized_by=attempt.authorized_by or None,
        authorized_until=attempt.authorized_until,
        replaces=list(attempt.replaces),
        keeps_data=attempt.keeps_data,
        restart_round=attempt.restart_round,
        statements=[
            *(Statement("accepted", name, text) for name, text in attempt.accepted.items()),
            *(Statement("off", name, text) for name, text in attempt.off.items()),
            *(Statement("destroyed", name, text) for name, text in attempt.destroyed.items()),
        ],
    )


def _summarize_node(node: Node, attempt: Attempt, observation: Observation) -> NodeProgress:
    """Return the state of a node, and how far this attempt has come on it."""
    is_server = node.role is Role.CONTROL_PLANE
    summary = NodeProgress(node.name, "server" if is_server else "agent", "unknown")
    state = observation.nodes.get(node.name)
    if state is None:
        if node.name in attempt.off and node.name not in observation.answering:
            summary.state = "off"
        elif node.name in observation.unjoined_agents:
            summary.state = "observed"
        return summary
    summary.state = "observed"
    summary.version = state.version or None
    summary.unit_state = state.unit_state
    summary.is_guarded = state.has_guard
    if is_server:
        summary.has_database = state.has_database
        summary.has_reset_flag = "db/reset-flag" in state.files
        summary.is_api_ready = state.is_api_ready
        summary.etcd_voters = sorted(filter(None, state.voters))
    if state.record.id == attempt.id:
        summary.milestones = _convert_marker_times(state, observation.now)
    return summary


def _convert_marker_times(state: NodeState, now: datetime) -> dict[str, datetime]:
    """Return the times of the node's main steps by the workstation's clock."""
    milestones = {}
    for marker, milestone in _MILESTONE_BY_MARKER.items():
        if marker in state.marker_times:
            # The node counts whole seconds. Rounding the age up keeps the downtime an upper bound.
            age = state.clock - state.marker_times[marker] + 1
            if 0 <= age <= _MAX_MARKER_AGE_SECONDS:
                milestones[milestone] = now - timedelta(seconds=age)
    if "enrolled" in state.markers and "started" in milestones:
        # A plain restore does not stop an agent, but restarts RKE2 on it.
        milestones["restarted"] = milestones.pop("started")
    return milestones


def _summarize_decision(decision: Decision) -> NextStep:
    """Return what the restore needs next, without any command."""
    match decision:
        case Action(title, commands):
            nodes = dict.fromkeys(command.node for command in commands)
            return NextStep("action", title, list(nodes))
        case Wait(condition):
            return NextStep("wait", f"Wait until {condition}")
        case Stop(findings):
            return NextStep("stop", str(Finding(findings[0]).headline))
    return NextStep("done", "No action is left")
