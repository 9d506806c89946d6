"""`--clear-latch` and `--release-lock`: a named human's decision, recorded; no gate is decided."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from rke2_acceptance.applylog.active_drills import find_running_drills
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.state.unfinished_drills import find_unfinished_drills
from rke2_acceptance.components.secrets.cleanup_stop import (
    STOP_FILE_PREFIX,
    CleanupStopEvent,
    SharedStopFile,
    list_checked_credentials,
)
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.drills.notes import split_into_findings, summarize_finding
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import Finding, format_findings
from rke2_acceptance.session import target
from rke2_acceptance.session.leftovers import aborted_restore, unfinished_drills
from rke2_acceptance.session.leftovers.changed_objects import create_undo_context, undo_object_edit
from rke2_acceptance.session.leftovers.objects import may_be_running
from rke2_acceptance.session.output.sanitize import sanitize_output, sanitize_output_line
from rke2_acceptance.session.run import Run
from rke2_acceptance.session.startup import get_operator_name
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from collections.abc import Iterator


def run_maintenance_command(config: pytest.Config) -> bool:
    """Do it, record it, and say so; whether no undo stays open."""
    cluster, settled = config.stash[CLUSTER], True
    for switch, act, before, after in (
        ("--clear-latch", _clear_latch, "clearing", "cleared"),
        # Who releases a dead run's lock says nothing of what that run changed.
        ("--release-lock", _release_lock, "releasing", "lock released"),
    ):
        if not (given := config.getoption(switch)):
            continue
        name, _, reason = map(str.strip, given.partition(":"))
        if not (name and reason):
            raise pytest.UsageError(f'{switch}="{given}": expected "NAME: reason"')
        who = f"{name}: {reason}"
        run = Run(
            cluster, target.open_ledger(config), [], get_operator_name(config.option.operator)
        )
        record = partial(run.ledger.append, LineKind.LATCH, by=who, operator=run.operator)
        if running := find_running_drills(run.ledger.folder):
            raise pytest.UsageError(f"{switch}: {running[0]}; let it end, or interrupt it first")
        try:
            record(state=before)
            done = act(run, DrillLocks(cluster, run.client, {}), reason)
            record(state=after, **done)
            still = run.ledger.read().open_undos if act is _clear_latch else ()
        except (CheckFailedError, InconclusiveError, LedgerError) as error:
            raise pytest.UsageError(sanitize_output(str(error))) from None
        finally:
            run.client.close()
            run.live.clear()
        settled &= not still
        told = [
            *map(summarize_finding, split_into_findings(done["what"])),
            f"recorded as the decision of {who}",
        ]
        if now := split_into_findings(*done.get("now", ())):
            told += [
                "the cluster is NOT seen whole:",
                *(f"  {summarize_finding(e)}" for e in now[:6]),
            ]
        told += [f"{each.key} stays open" for each in still]
        told += ["repair that first, then run this command again"] if still else []
        config.pluginmanager.getplugin("terminalreporter").write_line(
            "\n".join(map(sanitize_output_line, told))
        )
    return settled


def _clear_latch(run: Run, locks: DrillLocks, _reason: str) -> dict[str, Any]:
    """The latch is a human's to clear; that all is back is for a look to say."""
    cluster, drills = run.cluster, unfinished_drills.list_abandoned_drills(run)
    what = "there was no latch"
    if "latch" in locks.list_flags():
        what = Finding("the latch is cleared", details=filter(None, [locks.read_flag("latch")]))
    hurt = [node for node in cluster.workers if any(each.target == node.name for each in drills)]
    found, unknown = unfinished_drills.inspect_cluster_after_drill(
        cluster, run.client, hurt, include_leftovers=False
    )
    now = [*found, *unknown]
    runs = dict.fromkeys(drill.run for drill in find_unfinished_drills(run.ledger.read().lines))
    now += [f"run {other} is still running" for other in runs if may_be_running(run, other)]
    for drill in drills:
        if (edit := undo_object_edit(run, drill)) and not edit[1]:
            now.append(edit[0])
        if drill.installed_start_guard and not now:
            aborted_restore.remove_restore_guards(create_undo_context(run, drill))
    locks.clear_latch()
    what = format_findings([what, *_describe_cleanup_stops(run, locks)])
    return {"what": what, "whole": not now, "now": now}


def _describe_cleanup_stops(run: Run, locks: DrillLocks) -> Iterator[str]:
    """Those that stand: no option ends one."""
    names = locks.list_flags()
    for gate in (
        each.gate
        for each in list_checked_credentials(run.cluster)
        if STOP_FILE_PREFIX + each.gate in names
    ):
        try:
            told = SharedStopFile(run.cluster, run.client, gate).read()
        except InconclusiveError as undecided:
            yield str(undecided)
            continue
        if told and told["state"] == CleanupStopEvent.SET:
            yield f"the CLEANUP STOP of {gate} stands: only `{COMMAND.gates} --gate={gate}` ends it"


def _release_lock(run: Run, locks: DrillLocks, reason: str) -> dict[str, Any]:
    """Release the lock, unless the reason names a dead run and another run has taken it since."""
    held = locks.read_lock_owner()
    if "lock" not in locks.list_flags():
        return {"what": "there was no lock"}
    whose = f" of {held.get('name')} (run {held.get('run')})" if held else ""
    named = [
        drill.run for drill in unfinished_drills.list_abandoned_drills(run) if drill.run in reason
    ]
    if named and held.get("run", named[0]) not in named:
        return {"what": f"run {named[0]} no longer holds the lock; the lock{whose} is left alone"}
    locks.force_unlock()
    return {"what": f"the lock{whose} is released"}
