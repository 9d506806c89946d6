"""Chooses the next action that takes back a restore which has restored nothing. This is pure."""

from collections.abc import Callable, Iterator

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint
from rke2_acceptance.cluster.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.operations.restore import baselines, conditions, members, overwrite, rollback
from rke2_acceptance.operations.restore.actions import (
    Action,
    Decision,
    Done,
    NodeCommand,
    Wait,
    build_stop,
)
from rke2_acceptance.operations.restore.attempt import Baseline
from rke2_acceptance.operations.restore.rejoin import Rejoin
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation


def choose_way_back(
    cluster: Cluster,
    attempt: Attempt,
    observation: Observation,
    has_failed: Callable[[NodeCommand], bool] = lambda _command: False,
) -> Decision:
    """Return what to do next to leave the nodes with the data from before the attempt."""
    if members.is_overwritten(attempt, observation):
        decisions = overwrite.list_decisions(Rejoin(cluster, attempt, observation, has_failed))
    else:
        decisions = _list_decisions(cluster, attempt, observation)
    for decision in decisions:
        if decision:
            return decision
    return Done()


def _list_decisions(
    cluster: Cluster, attempt: Attempt, observation: Observation
) -> Iterator[Decision | None]:
    """Yield the decision for each step of the way back, or None if that step is done."""
    yield build_stop(members.check_nodes_known(attempt, observation))
    ids = {attempt.id, *attempt.replaces} - {""}
    involved = [
        state
        for state in observation.nodes.values()
        if state.record.id in ids
        and (state.is_held or "cancelled" in state.markers or state.record.id == attempt.id)
    ]
    remaining = [state for state in involved if state.is_held]
    is_rollback = attempt.version or any(
        entry.record.version
        for entry in observation.history
        if entry.record.id in ids and not entry.is_over
    )
    yield from (conditions.wait_for_command(state) for state in remaining if state.is_busy)
    # Once every guard has been removed by hand, nothing is left that could start a second cluster.
    if remaining or any("cancelled" not in state.markers for state in involved):
        yield build_stop(_check_way_back_exists(attempt, observation))
    if any(state.is_server for state in remaining):
        yield build_stop(baselines.check_no_manual_reset(attempt, observation))
    if server := find_failed_reset(attempt, observation):
        yield build_stop(baselines.check_databases_exist(attempt, observation.servers))
        title = f"Cancel the attempt, whose reset on {server.name} has restored nothing"
        yield Action(title, (_build_command(server, "discard-reset"),))
    # A reset that was printed earlier can still be run. Nothing is started until it is ruled out.
    uncancelled = [state for state in remaining if "cancelled" not in state.markers]
    deciding = [state for state in uncancelled if state.name == state.record.server]
    if not (deciding or observation.list_marked(attempt.id, "cancelled")):
        deciding = uncancelled
    if deciding:
        title = "Cancel the attempt, so that its reset is refused"
        yield Action(title, tuple(_build_command(state, "cancel") for state in deciding))
    if is_rollback:
        yield from rollback.list_reinstallations(attempt, remaining)
    vanished = list(baselines.check_databases_exist(attempt, remaining))
    commands = tuple(
        _build_command(state, "undo", ("joins",) if _lacks_database(state) else ())
        for state in remaining
        if state.settings.joins_by_itself or not _lacks_database(state)
        if all(finding.where != state.name for finding in vanished)
    )
    if commands:
        title = "Put the databases and settings back, and start RKE2 where it was running"
        yield Action(title, commands)
    yield build_stop(vanished)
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
    if is_rollback or any(state.has_old_script for state in involved):
        yield build_stop(conditions.describe_unreachable(observation.unreachable_agents))
    if "unrecovered" not in attempt.accepted:
        yield from (_wait_until_back(cluster, attempt, state) for state in involved)
        if is_rollback:
            yield from rollback.list_uncordons(attempt, observation)


def find_failed_reset(attempt: Attempt, observation: Observation) -> NodeState | None:
    """Return the server whose reset has restored nothing, if its script can take that back.

    The step `discard-reset` checks all this again, and also reads the reset's log.
    """
    for state in observation.list_marked(attempt.id, "reset"):
        has_ended = not (state.running_reset or state.is_busy)
        has_new_flag = "reset-flag" in baselines.list_new_reset_signs(attempt, state)
        # A damaged file can leave a part of a database, but RKE2 then exits before its flag.
        has_exited_early = state.reset_status and "db/reset-flag" not in state.files
        has_database = state.has_database and not has_exited_early
        has_restored = has_database or has_new_flag or "started" in state.markers
        if has_ended and not has_restored and "can-discard-reset" in state.markers:
            return state
    return None


def _build_command(state: NodeState, step: str, arguments: tuple[str, ...] = ()) -> NodeCommand:
    """Return a step of the node's own latest attempt, which may be a replaced one."""
    return NodeCommand(state.name, step, arguments, attempt_id=state.record.id)


def _wait_until_back(cluster: Cluster, attempt: Attempt, state: NodeState) -> Decision | None:
    """Return a wait until a released node runs as it did, and a stop once that takes too long."""
    was_ready = attempt.baselines.get(state.name, Baseline()).is_api_ready
    # Without a quorum, RKE2 never finishes starting.
    must_be_active = was_ready or (attempt.had_quorum and not state.is_server)
    is_running = state.unit_state == "active" if must_be_active else not state.is_unit_stopped
    if "was-running" in state.markers and not is_running:
        condition = f"RKE2 on {state.name} runs again"
    elif was_ready and not state.is_api_ready:
        condition = f"the API on {state.name} is ready again"
    else:
        return None
    hint = format_unit_hint(state.name, get_rke2_unit_name(state.node))
    age = state.clock - state.marker_times.get("closed", 0)
    if age <= cluster.limits.peer_rejoin:
        return Wait(condition, hint, seconds_left=cluster.limits.peer_rejoin - age)
    ways_on = Hint(f"{hint}\n{conditions.format_acceptance_hint('unrecovered')}")
    return build_stop([Finding(f"timed out after {age} s waiting until {condition}", hint=ways_on)])


def _check_way_back_exists(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if starting the old databases could give two clusters or an empty one."""
    forward = _describe_way_forward(attempt, observation)
    reasons = [
        reason
        for attempt_id in (attempt.id, *attempt.replaces)
        for reason in _list_possible_resets(attempt_id, attempt, observation)
    ]
    is_discarded = observation.list_marked(attempt.id, "discarded-reset")
    if attempt.has_reset and not (is_discarded or find_failed_reset(attempt, observation)):
        reasons.append(("the reset has begun", ""))
    if attempt.follows_manual_reset:
        reasons.append(("etcd was reset by hand before this attempt", ""))
    for reason, hint in reasons[:1]:
        yield Finding(f"there is no way back, because {reason}", hint=Hint(hint or forward))


def _describe_way_forward(attempt: Attempt, observation: Observation) -> str:
    """Return how to go on without a way back. `next` refuses once any node has cancelled."""
    # The manual's steps are safe only if the operator can see on the server that it was reset.
    if not all(observation.list_marked(attempt.id, marker) for marker in ("cancelled", "reset")):
        return "`rke2-acceptance restore next` shows the way forward"
    names = ", ".join(
        state.name
        for state in observation.nodes.values()
        if state.record.id in {attempt.id, *attempt.replaces}
        if not {"cancelled", "closed"} <= state.markers
    )
    return (
        "`next` cannot continue either, because the restore was cancelled on a node\n"
        f'follow "Remove a guard by hand" in docs/restoring.md on the remaining nodes: {names}'
    )


def _list_possible_resets(
    attempt_id: str, attempt: Attempt, observation: Observation
) -> Iterator[tuple[str, str]]:
    """Yield why the attempt or one that it replaces may have reset etcd, and any special advice."""
    entries = {
        state.name: entry
        for state in observation.servers
        for entry in state.history
        if entry.record.id == attempt_id
    }
    markers = {marker for entry in entries.values() for marker in entry.markers}
    is_replaced = attempt_id != attempt.id
    if is_replaced and any(entry.is_over for entry in entries.values()):
        return
    # A drill leaves no such record, and the script of release 0.4.0 undoes only its own steps.
    has_old_script = any(
        state.has_old_script for state in observation.list_marked(attempt.id, "record")
    )
    if is_replaced and (not entries or (has_old_script and "stopped" in markers)):
        yield f"this attempt has taken over from {attempt_id}", ""
    failed = None if is_replaced else find_failed_reset(attempt, observation)
    if any(entries[name].has_reset for name in entries.keys() - {failed and failed.name}):
        yield f"the reset{f' of {attempt_id}' if is_replaced else ''} has begun", ""
    for server in {entry.record.server for entry in entries.values()} - entries.keys():
        is_reset_due = "set-aside" in markers and "cancelled" not in markers
        if server in observation.nodes and "stopped" in markers:
            yield f"{server} no longer has the attempt, and may have been reset", ""
        elif is_reset_due and server not in attempt.destroyed:
            hint = (
                f"boot it, and add `--back={server}`\n"
                f'if it is wiped, add `--destroyed="{server}: HOW" --authorize=NAME`'
            )
            yield f"{server} is off, and may have been reset", hint


def _lacks_database(state: NodeState) -> bool:
    """Return whether an etcd server would have no database after its own is put back."""
    return state.node.runs_etcd and not state.keeps_database
