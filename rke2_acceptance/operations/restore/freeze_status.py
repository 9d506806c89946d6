"""The part of `restore status` that leads out of a FREEZE. It changes nothing on the servers."""

import re
import shlex
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, Literal

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Level, split_into_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.restore_drill.reset import get_reset_stderr_path
from rke2_acceptance.components.restore_drill.seal import RESTORE_GATE, format_printed_command
from rke2_acceptance.components.restore_drill.snapshot import Markers
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.drills.locks import DrillLocks, describe_lock_owner
from rke2_acceptance.operations.restore.actions import Action, Stop, Wait
from rke2_acceptance.operations.restore.freeze import (
    DrillState,
    choose_way_out,
    has_recovered,
    list_drill_runs,
)
from rke2_acceptance.operations.restore.observation import RestoreObserver, evaluate_reset_output
from rke2_acceptance.operations.restore.snapshot import create_finder
from rke2_acceptance.procedures.gates import FREEZE_ADVICE
from rke2_acceptance.records.applylog.liveness import may_run_be_alive
from rke2_acceptance.records.applylog.restore import DRILL_STEP, NORMAL_START_OF
from rke2_acceptance.records.applylog.state.drills import LeftoverLocks
from rke2_acceptance.records.applylog.state.restores import NextStep
lazy from rke2_acceptance.operations.restore.context import RestoreContext

_RESTORED_FILE: Final = re.compile(r'"restored snapshot".*"path": ?"[^"]*/([\w.-]+)"', re.ASCII)
_SECOND_RESTORE: Final = "not offered until option 1 has succeeded or option 3 was decided"


def has_unfinished_drill(ctx: RestoreContext) -> bool:
    """Return whether a restore drill still holds the servers, or only needs to be cleared."""
    return any(state.drill_markers or state.has_drill_guard for state in ctx.observation.servers)


def show_way_out(ctx: RestoreContext) -> tuple[str, ...]:
    """Show the one step that is safe now, or return the findings that forbid every step."""
    _conclude(ctx, "stop", "A restore drill has not finished, so the servers may be FROZEN.")
    run = max(list_drill_runs(ctx.observation), default="")
    drill = DrillState(ctx.cluster, ctx.observation, run)
    try:
        holder, may_be_alive = _read_lock(ctx)
        drill = _measure(ctx, drill)
    except InconclusiveError as error:
        _show_options(ctx, drill, "not offered, because the state could not be measured")
        # The findings' usual hints would be wrong in the middle of a restore.
        return tuple(
            Finding(finding.observed, where=finding.where, level=Level.UNKNOWN)
            for finding in split_into_findings(error)
        )
    if may_be_alive:
        headline = "A restore drill is running, or has left the servers FROZEN. Start nothing."
        _conclude(ctx, "wait", headline)
        release = ctx.run.format_unlock_command(LeftoverLocks(RESTORE_GATE, holder, latch=False))
        advice = "ask the lock's holder, and only if their run is dead:"
        ctx.show("next", [advice, release, ctx.run.format_command("status")])
        return ()
    is_frozen = drill.may_have_reset and not drill.is_replaced
    state = "The servers are FROZEN." if is_frozen else "A restore drill has not finished."
    match choose_way_out(drill):
        case Stop(findings):
            _conclude(ctx, "stop", f"{state} Start nothing more.")
            ctx.show("output", [f"{drill.first.name}: {get_reset_stderr_path(run)}"])
            _show_options(ctx, drill, "not offered in this state")
            return findings
        case Wait(condition, hint):
            _conclude(ctx, "wait", f"{state} Do nothing until {condition}.")
            ctx.show("diagnose", [adapt_advice(ctx.cluster, hint)])
            ctx.show("next", [ctx.run.format_command("status")])
        case Action() as action if not is_frozen or _record_choice(ctx, run):
            nodes = [command.node for command in action.commands]
            _conclude(ctx, "action", f"{state} {action.title}.", nodes)
            _show_action(ctx, drill, action)
        case Action():
            _conclude(ctx, "stop", f"{state} Touch nothing until the lead has chosen an option.")
            _show_options(ctx, drill, "the command below logs that choice, and starts nothing")
            ctx.show("next", [f"{ctx.run.format_command('status')} --authorize=NAME"])
        case _:
            _conclude(ctx, "action", "The servers have recovered from the restore drill.")
            _show_second_restore(ctx, drill)
            command = ctx.run.format_unlock_command(LeftoverLocks(RESTORE_GATE, holder, latch=True))
            ctx.show("next", ["to remove what the drill has left, and to unlock drills:", command])
    return ()


def show_logged_freeze(ctx: RestoreContext) -> None:
    """Show how to end a FREEZE that this log has, but of which no server has shown a mark."""
    if len(ctx.observation.servers) < len(ctx.cluster.control_planes):
        _conclude(ctx, "stop", "This log has a FREEZE, so the servers may be FROZEN.")
        ctx.show("next", ["once every server is reachable:", ctx.run.format_command("status")])
        return
    _conclude(ctx, "action", "This log has a FREEZE, but the drill is gone from the servers.")
    advice = "to check the cluster, and to record in this log that the FREEZE has ended:"
    if not has_recovered(ctx.cluster, ctx.observation):
        advice = "the servers are not healthy; once the lead has had them rebuilt or repaired:"
    command = ctx.run.format_unlock_command(LeftoverLocks(RESTORE_GATE, "", latch=True))
    ctx.show("next", [advice, command])


def _conclude(
    ctx: RestoreContext,
    kind: Literal["action", "wait", "stop"],
    headline: str,
    nodes: Sequence[str] = (),
) -> None:
    """Set the headline of the result, and record it as the next step for the JSON output."""
    ctx.conclude(headline)
    ctx.facts[DRILL_STEP] = msgspec.to_builtins(NextStep(kind, headline, list(nodes)))


def _read_lock(ctx: RestoreContext) -> tuple[str, bool]:
    """Return the run that holds the drill lock, and whether it may be alive. If so, show it."""
    locks = DrillLocks(ctx.cluster, ctx.run.client, {})
    if "lock" not in locks.list_flags():
        return "", False
    owner = locks.read_lock_owner()
    holder = str(owner.get("run") or "unknown")
    is_in_log = any(line.run == holder for line in ctx.run.read_log().lines)
    if is_in_log and not may_run_be_alive(ctx.run.workspace.path.parent, holder):
        return holder, False
    lock = describe_lock_owner(owner)
    ctx.show("locked", [", ".join([lock.observed, *lock.details])])
    return holder, True


def _measure(ctx: RestoreContext, drill: DrillState) -> DrillState:
    """Add the result of the reset and what the first server serves, or raise if that is unknown."""
    for node in ctx.cluster.control_planes:
        if node.name not in ctx.observation.nodes:
            raise InconclusiveError(Finding(f"the state of {node.name} is not known"))
    first = drill.first
    if not (drill.run and drill.may_have_reset):
        return drill
    reset = evaluate_reset_output(first, _read_reset_output(ctx, drill))
    drill = replace(drill, is_fully_restored=reset.is_fully_restored)
    if drill.is_replaced or not first.is_api_ready:
        return drill
    before = ctx.query(Markers).marker(first.node, drill.run, 1)
    after = ctx.query(Markers).marker(first.node, drill.run, 2)
    return replace(drill, serves_snapshot=before is not None and after is None)


def _read_reset_output(ctx: RestoreContext, drill: DrillState) -> str:
    """Return what the reset has logged. Unlike its unit, that file outlasts a reboot."""
    path = get_reset_stderr_path(drill.run)
    return ctx.query(RestoreObserver).reset_output(drill.first.node, path)


def _record_choice(ctx: RestoreContext, run: str) -> bool:
    """Log the choice of option 1 if this command makes it, and return whether the log has it."""
    if name := ctx.request.authorized_by:
        ctx.log_step("choose a normal start after the FREEZE", name=name, **{NORMAL_START_OF: run})
        return True
    return any(line.fields.get(NORMAL_START_OF) == run for line in ctx.run.read_log().lines)


def _show_action(ctx: RestoreContext, drill: DrillState, action: Action) -> None:
    """Show the commands that the operator runs on the servers."""
    _show_second_restore(ctx, drill)
    ctx.show("note", filter(None, [action.note]))
    # If only the guard is left, the step `end` of any run removes it.
    run = drill.run or ctx.run.run_id
    for command in action.commands:
        line = format_printed_command(command.step, run, ctx.cluster.node(command.node))
        ctx.show("run", [f"on {command.node}:", line])
    ctx.show("next", [ctx.run.format_command("status")])


def _show_options(ctx: RestoreContext, drill: DrillState, normal_start: str) -> None:
    """Show the runbook's four options, with what applies to the first two."""
    ctx.show("danger", FREEZE_ADVICE.rows["danger"])
    options = [
        "only the lead may choose one:",
        f"1. start the servers normally, one at a time: {normal_start}",
        f"2. restore again: {'see below' if drill.has_started_normally else _SECOND_RESTORE}",
        f"3. {FREEZE_ADVICE.options[2]}",
        f"4. {FREEZE_ADVICE.options[3]}",
    ]
    ctx.show("options", options)
    _show_second_restore(ctx, drill)


def _show_second_restore(ctx: RestoreContext, drill: DrillState) -> None:
    """Show the command of option 2, once the normal start has succeeded."""
    if not drill.has_started_normally:
        return
    words = [ctx.run.format_command("before"), f"--server={drill.first.name}"]
    lines = ["only if the lead chooses option 2, to restore again, on this workstation:"]
    restored = _RESTORED_FILE.search(_read_reset_output(ctx, drill))
    if restored and (source := create_finder(ctx).locate(restored[1])):
        words.append(shlex.quote(f"--snapshot={source.path}"))
        if remote := source.remote:
            lines.append(ctx.run.formatter.format_download(remote.host, remote.path, source.path))
    words.append(f'--replace="{drill.run}: REASON"')
    if not drill.is_whole:
        words.append('--accept="quorum: REASON"')
    command = " ".join([*words, "--authorize=NAME"])
    ctx.show("options", [*lines, command])
