"""Carries out `restore next`, `abandon` and `status`: they observe, decide and report."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.applylog.restore import COMMANDS, RESTORE_ID
from rke2_acceptance.gates import FREEZE_ADVICE
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.inventory.text import format_first_names
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import Finding, Fix, Level
from rke2_acceptance.restore import conditions
from rke2_acceptance.restore.actions import Action, Decision, Done, Stop, Wait
from rke2_acceptance.restore.attempt import Attempt
from rke2_acceptance.restore.before import INSTALLER_FILE
from rke2_acceptance.restore.decision import choose_next
from rke2_acceptance.restore.rolls import end_open_roll
from rke2_acceptance.restore.way_back import choose_way_back

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.restore.context import RestoreContext
    from rke2_acceptance.restore.state import Observation


def resume_attempt(ctx: RestoreContext) -> None:
    """Load the attempt that `before` has stored, and add this command's statements to it."""
    stored = ctx.run.workspace.load()
    if stored is None:
        hint = "run `restore before`, which also adopts a restore that a colleague has begun"
        raise InconclusiveError(Finding("no restore was begun from this directory", hint=hint))
    # Discovery sees only the Nodes that are registered, and the restore changes those.
    known = {*stored.destroyed, *(node.name for node in ctx.cluster.nodes)}
    if missing := sorted(set(stored.nodes) - known):
        observed = f"the cluster had {format_first_names(missing, 5)} when `restore before` passed"
        raise InconclusiveError(Finding(observed, hint=Fix("use the inventory that it named")))
    ctx.run.attempt = stored
    ctx.facts["attempt"] = stored.id
    ctx.apply_statements()
    if ctx.request.authorized_by:
        ctx.authorize()
    ctx.save()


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
    choose = partial(choose_next, ctx.cluster, ctx.attempt, normal_start=normal_start)
    if isinstance(_require_permission(ctx, choose), Done):
        ctx.conclude("No action is left.")
        ctx.show("next", [ctx.run.format_command("after")])


def require_way_back(ctx: RestoreContext) -> None:
    """Show the next action that takes the attempt back, or raise if that is not safe.

    It needs neither the snapshot nor an authorization, so any colleague can bring the nodes back.
    """
    stored = ctx.run.workspace.load()
    ctx.run.attempt = stored if stored and not stored.is_over else Attempt()
    ctx.apply_statements()
    nodes = ctx.observation.nodes.values()
    records = [state.record for state in nodes if state.has_open_attempt]
    if records and ctx.attempt.id not in {record.id for record in records}:
        ctx.run.attempt = Attempt(
            id=records[0].id,
            server=records[0].server,
            version=records[0].version,
            replaces=records[0].replaces,
            installer_file=str(ctx.run.workspace.path / INSTALLER_FILE),
            off=ctx.attempt.off,
            destroyed=ctx.attempt.destroyed,
        )
    if ctx.request.installer:
        ctx.attempt.installer_file = str(ctx.request.installer)
    decision = _require_permission(ctx, partial(choose_way_back, ctx.attempt))
    ctx.attempt.is_over = isinstance(decision, Done)
    if ctx.attempt is stored:
        stored.is_checked = False
        ctx.save()
    if ctx.attempt.is_over:
        ctx.log_progress()
        ctx.conclude("No restore is open on the nodes that are on, and none of them is guarded.")


def _require_permission(ctx: RestoreContext, choose: Callable[[Observation], Decision]) -> Decision:
    """Wait for a decision, show its commands and return it. Raise if it permits nothing."""
    decision = choose(ctx.observation)
    if isinstance(decision, Wait) and ctx.request.may_wait:

        def decide_again() -> Decision:
            ctx.run.client.drop_repeated_evidence()
            return choose(ctx.observe())

        # The decision has its own timeouts, so this one ends only a wait for a command that hangs.
        with suppress(CheckFailedError):
            ctx.wait(
                decide_again,
                lambda latest: not isinstance(latest, Wait),
                within=ctx.limits.cluster_reset + ctx.limits.peer_rejoin,
                every=ctx.limits.trial_poll,
                description=decision.condition,
            )
        decision = choose(ctx.observation)
    ctx.facts["servers"] = list(map(conditions.describe_server, ctx.observation.servers))
    match decision:
        case Wait(condition):
            raise InconclusiveError(Finding(f"do nothing until {condition}"))
        case Stop(findings, has_failed):
            if has_failed:
                _show_state(ctx)
                _show_options(ctx, decision)
            ctx.require(findings)
        case Action(title, commands, note):
            ctx.conclude(f"{title}.")
            ctx.show("note", filter(None, [note]))
            ctx.facts[COMMANDS] = ctx.run.formatter.format_steps(
                commands, ctx.attempt, ctx.observation
            )
            ctx.show("next", [ctx.run.format_command(ctx.request.step)])
    return decision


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
    replace = f'`--replace="{ctx.attempt.id}: REASON" --authorize=NAME`'
    machines = "snapshots of their machines, which erases everything since those were taken"
    if ctx.cluster.has(Part.RUNBOOK_SITE):
        machines = "pre-rke2-apply in Proxmox, which erases everything since before phase B"
    ctx.show("danger", FREEZE_ADVICE.rows["danger"])
    options = [
        "only the lead may choose one, with a new authorization:",
        f"1. start {server} normally: {start}",
        f"2. restore a known-good snapshot: add {replace} to `restore before`",
        f"3. roll ALL servers back together to {machines}",
        f"4. {FREEZE_ADVICE.options[-1]}",
    ]
    ctx.show("options", options)


def check_status(ctx: RestoreContext) -> Iterator[Finding]:
    """Show the state of the nodes, with or without an attempt, and yield those that are unknown."""
    stored = ctx.run.workspace.load()
    ctx.run.attempt = stored if stored and not stored.is_over else Attempt()
    observation = ctx.observation
    _show_state(ctx)
    agents: dict[str, list[str]] = {}
    for state in observation.nodes.values():
        if not state.is_server:
            agents.setdefault(f"RKE2 {state.version} {state.unit_state}", []).append(state.name)
    ctx.show("agents", (f"{format_first_names(agents[text], 5)}: {text}" for text in agents))
    open_ids = {state.record.id for state in observation.nodes.values() if state.has_open_attempt}
    if ctx.attempt.id and open_ids <= {ctx.attempt.id, *ctx.attempt.replaces}:
        progress = _describe_decision(choose_next(ctx.cluster, ctx.attempt, observation))
        ctx.conclude(f"Restore {ctx.attempt.id} on {ctx.attempt.server} is open. {progress}.")
        ctx.show("next", [ctx.run.format_command("next")])
    elif open_ids:
        ctx.conclude(f"A colleague has begun the restore {', '.join(sorted(open_ids))}.")
    elif any(state.drill_markers for state in observation.servers):
        ctx.conclude("A restore drill has not finished. See `rke2-acceptance explain FREEZE`.")
    else:
        ctx.conclude("No restore is open.")
    for name, source in observation.answering.items():
        yield Finding(f"{name} is declared off, but answers {source}")
    for reason in observation.unreachable.values():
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
