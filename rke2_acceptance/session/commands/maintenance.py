"""`--clear-latch` and `--release-lock`, which log a named person's decision and run no gate."""

import re
import shlex
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, format_findings, split_into_findings
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.components.control_plane.servers import Servers
from rke2_acceptance.components.nodes.restore_guard import FOLLOW_THE_RESTORE
from rke2_acceptance.components.secrets.cleanup_stop import (
    STOP_FILE_PREFIX,
    CleanupStopEvent,
    SharedStopFile,
    list_checked_credentials,
)
from rke2_acceptance.drills.locks import DrillLocks, describe_lock_owner
from rke2_acceptance.drills.node_return import RKE2, check_node_returned
from rke2_acceptance.drills.notes import summarize_finding
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.awaited_nodes import find_awaited_parts, find_leftovers
from rke2_acceptance.records.applylog.state.drills import (
    UNDO_SUFFIX,
    find_running_drills,
    find_unfinished_drills,
)
from rke2_acceptance.records.standing.commands import add_target_options, parse_target_options
from rke2_acceptance.session import target
from rke2_acceptance.session.changes.leftovers import check_cordons_undone
from rke2_acceptance.session.leftovers import restore_drill, unfinished_drills
from rke2_acceptance.session.leftovers.objects import may_be_running
from rke2_acceptance.session.leftovers.unfinished_drills import (
    undo_object_edit,
)
from rke2_acceptance.session.output.sanitize import sanitize_output, sanitize_output_line
from rke2_acceptance.session.restore.ended import have_servers_recovered
from rke2_acceptance.session.run import Run
from rke2_acceptance.session.startup import get_operator_name
from rke2_acceptance.session.state import CLUSTER

_RUN_ID_PATTERN = re.compile(r"\d{8}T\d{6}Z-[0-9a-f]+")


def run_maintenance_command(config: pytest.Config) -> bool:
    """Release the lock or clear the latch, log it, and return whether nothing needs a repair."""
    cluster = config.stash[CLUSTER]
    resolved = True
    commands = (
        # Releasing a dead run's lock does not confirm that its changes were undone.
        ("--release-lock", _release_lock, "releasing", "lock released"),
        ("--clear-latch", _clear_latch, "clearing", "cleared"),
    )
    decisions = {option: _parse_decision(config, option) for option, *_ in commands}
    for option, action, state_before, state_after in commands:
        if not (decision := decisions[option]):
            continue
        run = Run(
            cluster, target.open_ledger(config), [], get_operator_name(config.option.operator)
        )
        record = partial(run.ledger.append, LineKind.LATCH, by=decision, operator=run.operator)
        if running := find_running_drills(run.ledger.folder):
            raise pytest.UsageError(f"{option}: {running[0]}; let it end, or interrupt it first")
        try:
            locks = DrillLocks(cluster, run.client, {})
            if action is _clear_latch:
                _require_no_live_lock(run, locks)
            record(state=state_before)
            fields = {"state": state_after} | action(run, locks, decision)
            record(**fields)
            open_undos = run.ledger.read().open_undos if action is _clear_latch else ()
        except (CheckFailedError, InconclusiveError, LedgerError) as error:
            raise pytest.UsageError(sanitize_output(str(error))) from None
        finally:
            run.client.close()
            run.live.clear()
        needs_repair = bool(open_undos or fields.get("now"))
        resolved &= not (needs_repair or fields.get("refused"))
        lines = [
            *map(summarize_finding, split_into_findings(fields["what"])),
            f"recorded as the decision of {decision}",
        ]
        if problems := split_into_findings(*fields.get("now", ())):
            lines += [
                "the cluster is NOT confirmed to have recovered:",
                *(f"  {summarize_finding(problem)}" for problem in problems[:6]),
            ]
        lines += [f"{undo.key} remains unresolved" for undo in open_undos]
        if fields["state"] == "kept" and "start_commands" not in fields:
            lines.append(FOLLOW_THE_RESTORE)
        elif needs_repair:
            lines += fields.get("start_commands", ())
            lines.append("repair that first, then run this command again")
        options = parse_target_options(shlex.join(config.invocation_params.args))
        config.pluginmanager.getplugin("terminalreporter").write_line(
            "\n".join(sanitize_output_line(add_target_options(line, options)) for line in lines)
        )
    return resolved


def _parse_decision(config: pytest.Config, option: str) -> str:
    """Return the option's value as `NAME: reason`, or an empty string if it is not given."""
    if not (value := config.getoption(option)):
        return ""
    name, _, reason = map(str.strip, value.partition(":"))
    if not (name and reason):
        raise pytest.UsageError(f'{option}="{value}": expected "NAME: reason"')
    return f"{name}: {reason}"


def _require_no_live_lock(run: Run, locks: DrillLocks) -> None:
    """Raise `UsageError` if the lock belongs to a run that this log does not show as dead."""
    if "lock" not in locks.list_flags():
        return
    owner = locks.read_lock_owner()
    holder = str(owner.get("run"))
    is_in_log = any(line.run == holder for line in run.ledger.read().lines)
    if is_in_log and not may_be_running(run, holder):
        return
    lock = describe_lock_owner(owner)
    lines = [
        "--clear-latch: the latch was not cleared, because its drill may still be running",
        ", ".join([lock.observed, *lock.details]),
        'ask them; if their run is dead, add --release-lock="NAME: reason" to this command',
    ]
    raise pytest.UsageError("\n".join(map(sanitize_output_line, lines)))


def _clear_latch(run: Run, locks: DrillLocks, _decision: str) -> dict[str, Any]:
    """Clear the latch, and return log fields that say whether the cluster has recovered.

    A person decides to clear the latch, but only a check can confirm the recovery.
    """
    cluster, drills = run.cluster, unfinished_drills.list_abandoned_drills(run)
    message = "there was no latch"
    if "latch" in locks.list_flags():
        message = Finding("the latch is cleared", details=filter(None, [locks.read_flag("latch")]))
    workers = [
        node for node in cluster.workers if any(drill.target == node.name for drill in drills)
    ]
    findings, inconclusive = unfinished_drills.inspect_cluster_after_drill(
        cluster, run.client, workers, include_leftovers=False
    )
    problems = [*findings, *inconclusive, *_check_agents_of_drills(run)]
    problems += check_cordons_undone(cluster, run.client, find_leftovers(run.ledger.read().lines))
    runs = dict.fromkeys(drill.run for drill in find_unfinished_drills(run.ledger.read().lines))
    problems += [f"run {other} is still running" for other in runs if may_be_running(run, other)]
    for drill in drills:
        if (edit := undo_object_edit(run, drill)) and not edit[1]:
            problems.append(edit[0])
    # The checks take time, in which a colleague may have started a drill.
    _require_no_live_lock(run, locks)
    marks = restore_drill.list_drill_marks(run)
    problems = problems or restore_drill.clean_up_restore_drills(run)
    if problems and marks and have_servers_recovered(run):
        # `restore status` has no step left in this state, except this command.
        servers = [node.name for node in cluster.control_planes]
        return {
            "state": "kept",
            "what": "etcd has recovered from the restore drill, but the latch was not cleared",
            "whole": False,
            "now": problems,
            "start_commands": unfinished_drills.list_start_commands(findings, servers),
        }
    if problems and marks:
        cause = "a restore drill has not finished"
        if any(mark.shows_reset for mark in marks):
            cause = "the restore drill has left the servers FROZEN"
        message = f"the latch was not cleared, because {cause}"
        return {"state": "kept", "what": message, "whole": False, "now": problems}
    locks.clear_latch()
    message = format_findings([message, *_describe_cleanup_stops(run, locks)])
    return {"what": message, "whole": not problems, "now": problems}


def _check_agents_of_drills(run: Run) -> Iterator[Finding]:
    """Yield a finding for each agent of an open drill that has not returned, unless deleted."""
    log = run.ledger.read()
    gate_ids = {undo.gate.removesuffix(UNDO_SUFFIX) for undo in log.open_undos}
    # The suite does not recognize every command with which a test can stop its own host.
    expected = {alarm.host: frozenset({RKE2}) for alarm in log.alarms.by_key.values() if alarm.host}
    expected |= find_awaited_parts(
        line
        for line in log.lines
        if line.kind is LineKind.LATCH or line.fields.get("gate") in gate_ids
    )
    agents = [node for node in run.cluster.workers if node.name in expected]
    if not agents:
        return
    states = Servers(run.cluster, run.client).states(agents)
    for agent in agents:
        if not states[agent].is_unregistered:
            yield from check_node_returned(agent, states[agent], expected[agent.name])


def _describe_cleanup_stops(run: Run, locks: DrillLocks) -> Iterator[str]:
    """Yield a message for each active CLEANUP STOP, which no option can clear."""
    names = locks.list_flags()
    for gate in (
        credential.gate
        for credential in list_checked_credentials(run.cluster)
        if STOP_FILE_PREFIX + credential.gate in names
    ):
        try:
            stop = SharedStopFile(run.cluster, run.client, gate).read()
        except InconclusiveError as error:
            yield str(error)
            continue
        if stop and stop["state"] == CleanupStopEvent.SET:
            yield (
                f"the CLEANUP STOP of {gate} is still active: only `{COMMAND.gates} "
                f"--gate={gate}` ends it"
            )


def _release_lock(_run: Run, locks: DrillLocks, decision: str) -> dict[str, Any]:
    """Release the lock, unless the reason names runs and its holder is not among them."""
    owner = locks.read_lock_owner()
    if "lock" not in locks.list_flags():
        return {"what": "there was no lock"}
    holder = f" of {owner.get('name')} (run {owner.get('run')})" if owner else ""
    named_runs = _RUN_ID_PATTERN.findall(decision)
    if named_runs and owner.get("run") and owner["run"] not in named_runs:
        message = f"run {named_runs[0]} no longer holds the lock; the lock{holder} was not released"
        return {"what": message, "refused": True}
    locks.force_unlock()
    return {"what": f"the lock{holder} is released"}
