"""Carries out `restore next`, `abandon` and `status`: they observe, decide and report."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import Finding, Hint, Level
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.operations.restore import (
    conditions,
    failures,
    freeze_status,
    members,
    overwrite,
    sightings,
    startup,
    takeover,
)
from rke2_acceptance.operations.restore.actions import (
    Action,
    Decision,
    Done,
    NodeCommand,
    Stop,
    Wait,
)
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.context import RestoreContext, RestoreRequest
from rke2_acceptance.operations.restore.decision import choose_next, estimate_action_count
from rke2_acceptance.operations.restore.private_files import remove_stale_parts, show_private_files
from rke2_acceptance.operations.restore.rollback_checks import INSTALLER_FILE
from rke2_acceptance.operations.restore.rolls import end_open_roll
from rke2_acceptance.operations.restore.summary import record_summary
from rke2_acceptance.operations.restore.takeover_commands import show_exits, show_takeover
from rke2_acceptance.operations.restore.way_back import choose_way_back, find_failed_reset
from rke2_acceptance.procedures.gates import FREEZE_ADVICE
from rke2_acceptance.records.applylog.restore import COMMANDS, HEADLINE, RESTORE_ID
lazy from rke2_acceptance.operations.restore.state import Observation

# A reset usually takes less. After that, `next` returns as soon as the logs show a cause.
_USUAL_RESET_SECONDS: Final = 180
# RKE2's unit pauses for five seconds before each restart.
_RESTART_SECONDS: Final = 8
_MAX_NAMES: Final = 8
_MAX_QUOTES: Final = 3


def resume_attempt(ctx: RestoreContext) -> None:
    """Load the attempt that `before` has stored, and add this command's statements to it."""
    stored = ctx.run.workspace.load()
    seen = ctx.run.workspace.load_sightings()
    if seen and not (stored and stored.id == seen.id):
        _share_sightings(ctx)
    if stored is None:
        hint = Hint("run `restore before`, which also adopts a restore that a colleague has begun")
        raise InconclusiveError(Finding("no restore was begun from this directory", hint=hint))
    ctx.require(conditions.check_inventory_has_attempt(ctx.cluster, stored))
    ctx.facts["attempt"] = stored.id
    ctx.log_statements()
    takeover.continue_attempt(ctx, stored)
    remove_stale_parts(ctx)
    takeover.remember_observation(ctx)
    if ctx.request.authorized_by:
        ctx.authorize()
    takeover.save_attempt(ctx)
    record_summary(ctx)


def _share_sightings(ctx: RestoreContext) -> None:
    """Store what `status` has seen of a colleague's restore on the servers, and then stop."""
    # This workstation has not taken that restore over, so its statements do not apply to it.
    ctx = replace(ctx, run=replace(ctx.run, request=RestoreRequest(ctx.request.step)))
    takeover.find_open_attempt(ctx)
    if not sightings.list_local_sightings(ctx.attempt, ctx.observation):
        return
    takeover.remember_sightings(ctx)
    if not sightings.list_local_sightings(ctx.attempt, ctx.observe()):
        ctx.show("note", [f"The sighting is now stored on {ctx.attempt.server}."])
    _show_local_sightings(ctx)
    ctx.require(_check_nodes_for_status)


def _show_local_sightings(ctx: RestoreContext) -> None:
    """Show how to store the sightings that would not yet hold back the reset."""
    if names := sightings.list_local_sightings(ctx.attempt, ctx.observation):
        warning = (
            f"The sighting of {', '.join(names)} is local to this workstation. To hold back the "
            "reset for everyone, store it on the servers now:"
        )
        ctx.show("danger", [warning, ctx.run.format_command("next")])


def record_reset(ctx: RestoreContext) -> None:
    """Once the reset has begun, log that earlier verdicts are stale, and end an open roll."""
    attempt = ctx.attempt
    if not ctx.observation.list_marked(attempt.id, "reset"):
        return
    if not attempt.has_reset:
        ctx.log_step("the reset has begun", host=attempt.server, **{RESTORE_ID: attempt.id})
        attempt.has_reset = True
    if not attempt.has_ended_roll:
        end_open_roll(ctx)
    ctx.save()


def require_next_action(ctx: RestoreContext) -> None:
    """Show the one action that is safe now, or raise with the reason why there is none."""
    resume_attempt(ctx)
    record_reset(ctx)
    # This choice counts only for the command that makes it, so it cannot be made in advance.
    normal_start = "normal-start" in ctx.request.accepted and not any(
        state.running_reset for state in ctx.observation.servers
    )
    choose = partial(_choose_next, ctx, normal_start=normal_start)
    decision = _require_permission(ctx, choose)
    if isinstance(decision, Action):
        ctx.conclude(f"{_count_step(ctx, decision)}: {decision.title}.")
    else:
        ctx.conclude("No action is left.")
        ctx.show("next", [ctx.run.format_command("after")])
    if names := list(ctx.observation.unreachable_agents):
        ctx.show(
            "note", [f"Unreachable, and left out for now: {format_first_names(names, _MAX_NAMES)}."]
        )


def _choose_next(
    ctx: RestoreContext, observation: Observation, *, normal_start: bool = False
) -> Decision:
    """Return the next decision, given which commands have failed on this workstation."""
    takeover.remember_observation(ctx)
    has_failed = partial(_has_failed, ctx)
    return choose_next(
        ctx.cluster, ctx.attempt, observation, normal_start=normal_start, has_failed=has_failed
    )


def _choose_way_back(ctx: RestoreContext, observation: Observation) -> Decision:
    """Return the next decision of `abandon`."""
    takeover.remember_observation(ctx)
    return choose_way_back(ctx.cluster, ctx.attempt, observation, partial(_has_failed, ctx))


def _has_failed(ctx: RestoreContext, command: NodeCommand) -> bool:
    """Return whether a command failed when it was last run from this workstation."""
    return bool(ctx.run.formatter.list_failures(Action("", (command,)), ctx.attempt))


def _count_step(ctx: RestoreContext, action: Action) -> str:
    """Count the action unless it was the last one too, and return the progress."""
    attempt = ctx.attempt
    if not attempt.step_number:
        # Release 0.4.0 did not count the actions that it has printed.
        markers = ("record", "saved", "uploaded", "stopped", "set-aside", "reset", "started")
        attempt.step_number = sum(
            bool(ctx.observation.list_marked(attempt.id, marker)) for marker in markers
        )
    if attempt.step_title != action.title:
        attempt.step_title = action.title
        attempt.step_number += 1
        takeover.save_attempt(ctx)
    total = max(estimate_action_count(attempt, ctx.observation), attempt.step_number + 1)
    if any(command.step == "finish" for command in action.commands):
        total = attempt.step_number
    return f"Step {attempt.step_number} of about {total}"


def require_way_back(ctx: RestoreContext) -> None:
    """Show the next action that takes the attempt back, or raise if that is not safe.

    It needs neither the snapshot nor an authorization, so any colleague can bring the nodes back.
    """
    ctx.log_statements()
    takeover.find_open_attempt(ctx)
    attempt = ctx.attempt
    default_installer = ctx.run.workspace.path / INSTALLER_FILE
    if ctx.request.installer:
        attempt.installer_file = str(ctx.request.installer)
    elif not attempt.snapshot_file and default_installer.is_file():
        attempt.installer_file = str(default_installer)
    takeover.save_attempt(ctx)
    decision = _require_permission(ctx, partial(_choose_way_back, ctx))
    attempt.is_over = isinstance(decision, Done)
    attempt.is_checked = False
    takeover.save_attempt(ctx)
    if isinstance(decision, Action):
        ctx.conclude(f"{decision.title}.")
        return
    # This workstation may have checked another attempt, which has reached no node.
    if stored := ctx.run.workspace.load():
        stored.is_over = True
        ctx.run.workspace.save(stored)
    ctx.log_progress()
    record_summary(ctx, decision)
    ctx.conclude("No restore is open on the nodes that are on, and none of them is guarded.")
    if attempt.is_overwritten:
        notes = [
            f"The cluster has the old servers' data. {overwrite.LOSS}",
            "Restart operators, CSI controllers and GitOps, whose caches may be stale.",
            "Run `rke2-acceptance network`, which tries a new pod and Service on every node.",
        ]
        ctx.show("note", notes)
    remove_stale_parts(ctx)
    show_private_files(ctx)


def _require_permission(ctx: RestoreContext, choose: Callable[[Observation], Decision]) -> Decision:
    """Wait for a decision, show its commands and return it. Raise if it permits nothing."""
    decision = choose(ctx.observation)
    if ctx.request.may_wait:
        decision = _wait_for_decision(ctx, choose, decision)
    ctx.facts["servers"] = list(map(conditions.describe_server, ctx.observation.servers))
    record_summary(ctx, decision)
    ctx.show("cause", failures.list_reset_causes(ctx))
    match decision:
        case Wait(condition, hint):
            ctx.show("next", [ctx.run.format_command(ctx.request.step)])
            details = _list_reasons(ctx, decision)
            observed = f"do nothing until {condition}"
            raise InconclusiveError(Finding(observed, details=details, hint=hint))
        case Stop(findings, has_failed):
            show_exits(ctx)
            if has_failed:
                _show_state(ctx)
                _show_options(ctx, decision)
            ctx.require(findings)
        case Action():
            startup.require_returned_nodes_can_start(ctx, decision)
            _show_action(ctx, decision)
    return decision


def _wait_for_decision(
    ctx: RestoreContext, choose: Callable[[Observation], Decision], decision: Decision
) -> Decision:
    """Wait for one condition after another, and show each. Return the latest decision."""

    def decide_again() -> Decision:
        ctx.run.client.drop_repeated_evidence()
        was_unread = set(ctx.observation.unreachable)
        if takeover.observe_with_decisions(ctx).unreachable.keys() - was_unread:
            # A server on which RKE2 starts can be too busy for one reply, which ends no wait.
            takeover.observe_with_decisions(ctx)
        return choose(ctx.observation)

    def list_exits() -> set[tuple[str, str]]:
        states = ctx.observation.nodes.values()
        return {(state.name, state.failed_start.shape) for state in states if state.failed_start}

    def has_news(condition: str, latest: Decision) -> bool:
        is_same = isinstance(latest, Wait) and latest.condition == condition
        return not (is_same and list_exits() <= quoted)

    def is_over(condition: str, latest: Decision) -> bool:
        if has_news(condition, latest):
            return True
        is_slow = any(state.reset_age > _USUAL_RESET_SECONDS for state in ctx.observation.servers)
        return is_slow and bool(failures.list_reset_causes(ctx))

    def wait(until: Callable[[Decision], bool], within: float, description: str) -> Decision:
        with suppress(CheckFailedError):
            every = ctx.limits.trial_poll
            ctx.wait(decide_again, until, within=within, every=every, description=description)
        return choose(ctx.observation)

    def is_looping() -> bool:
        return any(state.is_crash_looping for state in ctx.observation.nodes.values())

    if isinstance(decision, Stop) and is_looping():
        # The cause may have been removed just now, which only the next start can show.
        within = min(_RESTART_SECONDS, ctx.limits.peer_rejoin)
        decision = wait(lambda _: not is_looping(), within, "systemd starts RKE2 again")
    # The decision has its own timeouts, so this one ends only a wait for a command that hangs.
    deadline = Deadline(ctx.limits.cluster_reset + ctx.limits.peer_rejoin)
    quoted: set[tuple[str, str]] = set()
    while isinstance(decision, Wait) and not deadline.expired:
        condition = decision.condition
        quoted |= list_exits()
        reasons = "; ".join(_list_reasons(ctx, decision))
        # The nodes count in whole seconds, so the decision changes up to a second after its limit.
        limit = Deadline(min(deadline.remaining, decision.seconds_left + 1))
        description = f"{condition} (so far, {reasons})" if reasons else condition
        decision = wait(partial(is_over, condition), limit.timeout, description)
        if not (limit.expired or has_news(condition, decision)):
            break
    return decision


def _list_reasons(ctx: RestoreContext, wait: Wait) -> list[str]:
    """Return the fatal line of each node on which RKE2 has restarted, and the wait's own reason."""
    exits = [
        state.failed_start.describe(state.name)
        for state in ctx.observation.nodes.values()
        if state.failed_start
    ]
    return list(filter(None, [*exits[:_MAX_QUOTES], wait.reason]))


def _show_action(ctx: RestoreContext, action: Action) -> None:
    """Show the action's line and why it has failed before. Raise if that was not the first time."""
    formatter = ctx.run.formatter
    line = formatter.format_action(action, ctx.attempt, ctx.observation)
    names = list(dict.fromkeys(command.node for command in action.commands))
    ctx.show("nodes", [format_first_names(names, _MAX_NAMES)])
    failed = formatter.list_failures(action, ctx.attempt)
    protected = members.list_member_nodes(ctx.attempt, ctx.observation)
    states = ctx.observation.nodes.values()
    connected = [state.name for state in states if ctx.observation.reaches_own_server(state)]
    findings = [failures.describe_failure(ctx.attempt, row, protected, connected) for row in failed]
    if any(failure.count > 1 for failure in failed):
        ctx.show("retry", ["once the cause is removed, on this workstation:", line])
        ctx.require(findings)
    for finding in findings[:3]:
        ctx.show("failed", [finding.headline, *finding.details, *finding.hint.splitlines()])
    ctx.show("note", filter(None, [action.note]))
    ctx.facts[COMMANDS] = [line]
    ctx.show("next", [ctx.run.format_command(ctx.request.step)])


def _show_state(ctx: RestoreContext) -> None:
    """Show the state of each server, and every copy of the old data."""
    ctx.show("state", map(conditions.describe_server, ctx.observation.servers))
    ctx.show("off", (f"{name}: declared by {text}" for name, text in ctx.attempt.off.items()))
    ctx.show("kept", conditions.list_preserved_data(ctx.attempt, ctx.observation))


def _show_options(ctx: RestoreContext, stop: Stop) -> None:
    """Show the runbook's four options after a failed reset or rejoin."""
    server = ctx.attempt.server
    if stop.allows_normal_start:
        start = 'add `--accept="normal-start: REASON" --authorize=NAME` to `restore next`'
    elif ctx.observation.list_marked(ctx.attempt.id, "started"):
        start = "this has been done"
    else:
        start = "not offered, because the snapshot was not fully restored"
    replacement = f'`--replace="{ctx.attempt.id}: REASON" --authorize=NAME`'
    machines = "snapshots of their machines, which erases everything since those were taken"
    if ctx.cluster.has(Part.RUNBOOK_SITE):
        machines = "pre-rke2-apply in Proxmox, which erases everything since before phase B"
    ctx.show("danger", FREEZE_ADVICE.rows["danger"])
    options = [
        "only the lead may choose one, with a new authorization:",
        f"1. start {server} normally: {start}",
        f"2. {FREEZE_ADVICE.options[1]}: add {replacement} to `restore before`",
        f"3. roll ALL servers back together to {machines}",
        f"4. {FREEZE_ADVICE.options[-1]}",
    ]
    ctx.show("options", options)
    if find_failed_reset(ctx.attempt, ctx.observation):
        note = "The reset has restored nothing, so this brings the old databases back:"
        ctx.show("next", [note, ctx.run.format_command("abandon")])


def check_status(ctx: RestoreContext) -> Iterator[Finding]:
    """Show the state of the nodes, with or without an attempt, and yield those that are unknown."""
    takeover.find_open_attempt(ctx)
    attempt = ctx.attempt
    observation = ctx.observation
    takeover.remember_observation(ctx)
    _show_local_sightings(ctx)
    _show_state(ctx)
    agents: dict[str, list[str]] = {}
    for state in observation.nodes.values():
        if not state.is_server:
            agents.setdefault(f"RKE2 {state.version} {state.unit_state}", []).append(state.name)
    ctx.show("agents", (f"{format_first_names(agents[text], 5)}: {text}" for text in agents))
    stored = ctx.run.workspace.load() or Attempt()
    decision: Decision | None = None
    obstacles: tuple[str, ...] = ()
    if observation.list_marked(attempt.id, "cancelled"):
        ctx.conclude(f"Restore {attempt.id} is being abandoned.")
        ctx.show("next", [ctx.run.format_command("abandon")])
    elif members.is_overwritten(attempt, observation):
        decision = Stop(tuple(members.check_not_overwritten(attempt, observation)))
        ctx.conclude(f"Restore {attempt.id} is open. {_describe_decision(decision)}.")
    elif attempt.snapshot_file:
        decision = _choose_next(ctx, observation)
        progress = _describe_decision(decision)
        ctx.conclude(f"Restore {attempt.id} on {attempt.server} is open. {progress}.")
        ctx.show("next", [ctx.run.format_command("next")])
    elif attempt.id in stored.replaces and not stored.is_over:
        ctx.conclude(f"Restore {stored.id} is open, and is about to replace {attempt.id}.")
        ctx.show("next", [ctx.run.format_command("next")])
    elif attempt.id:
        show_takeover(ctx)
    elif freeze_status.has_unfinished_drill(ctx):
        obstacles = freeze_status.show_way_out(ctx)
    elif ctx.run.read_log().undo_tracker.frozen:
        freeze_status.show_logged_freeze(ctx)
    else:
        ctx.conclude("No restore is open.")
    record_summary(ctx, decision)
    show_exits(ctx)
    findings = [*map(Finding, obstacles), *_check_nodes_for_status(ctx)]
    if findings:
        # The findings take the place of the headline.
        ctx.show("note", [ctx.facts[HEADLINE]])
    yield from findings


def _check_nodes_for_status(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each node that is not known, and for each doubt about the data."""
    attempt = ctx.attempt
    observation = ctx.observation
    if observation.list_marked(attempt.id, "cancelled"):
        findings = list(members.check_nodes_known(attempt, observation))
    else:
        findings = list(members.check_servers(attempt, observation))
        findings += sightings.check_no_writes_lost(attempt, observation)
    # Monitoring knows an unreachable node by the code of the original finding.
    descriptions = conditions.describe_unreachable(observation.unreachable)
    reasons = dict(zip(descriptions, observation.unreachable.values(), strict=True))
    for finding in findings:
        yield Finding(reasons[finding], level=Level.UNKNOWN) if finding in reasons else finding
    for reason in observation.unreachable_agents.values():
        yield Finding(reason, level=Level.UNKNOWN)


def _describe_decision(decision: Decision) -> str:
    """Return where the attempt stands, without any command."""
    match decision:
        case Action(title):
            return f"Its next action is: {title}"
        case Wait(condition):
            return f"It waits until {condition}"
        case Stop(findings):
            return f"It has stopped: {Finding(findings[0]).headline}"
    return "Only `restore after` is left"
