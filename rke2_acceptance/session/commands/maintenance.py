"""`--clear-latch` and `--release-lock`: a named human's decision, recorded; no gate is decided."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from rke2_acceptance.applylog.counting.unfinished import unfinished
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.applylog.running import running_drills
from rke2_acceptance.asking.findings import Finding, message
from rke2_acceptance.drills.locks import Locks
from rke2_acceptance.drills.notes import in_short, parts
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import DoesNotHold, Undecided
from rke2_acceptance.session import target
from rke2_acceptance.session.leftovers import seals, unfinished_drills
from rke2_acceptance.session.leftovers.changed_objects import context_of, undo_edit
from rke2_acceptance.session.leftovers.objects import may_live
from rke2_acceptance.session.output.sanitize import sanitize, sanitize_line
from rke2_acceptance.session.run import Run
from rke2_acceptance.session.starting import operator_name
from rke2_acceptance.session.state import CLUSTER
from rke2_acceptance.subjects.secrets.cleanup_stop import PREFIX, Event, SharedStop, credentials

if TYPE_CHECKING:
    from collections.abc import Iterator


def do(config: pytest.Config) -> bool:
    """Do it, record it, and say so; whether no undo stays open."""
    cluster, settled = config.stash[CLUSTER], True
    for switch, act, before, after in (
        ("--clear-latch", _clear, "clearing", "cleared"),
        # Who releases a dead run's lock says nothing of what that run changed.
        ("--release-lock", _release, "releasing", "lock released"),
    ):
        if not (given := config.getoption(switch)):
            continue
        name, _, reason = map(str.strip, given.partition(":"))
        if not (name and reason):
            raise pytest.UsageError(f'{switch}="{given}": expected "NAME: reason"')
        who = f"{name}: {reason}"
        run = Run(cluster, target.ledger(config), [], operator_name(config.option.operator))
        record = partial(run.ledger.append, Kind.LATCH, by=who, operator=run.operator)
        if running := running_drills(run.ledger.folder):
            raise pytest.UsageError(f"{switch}: {running[0]}; let it end, or interrupt it first")
        try:
            record(state=before)
            done = act(run, Locks(cluster, run.asker, {}), reason)
            record(state=after, **done)
            still = run.ledger.read().undos if act is _clear else ()
        except (DoesNotHold, Undecided, LedgerError) as error:
            raise pytest.UsageError(sanitize(str(error))) from None
        finally:
            run.asker.close()
            run.live.clear()
        settled &= not still
        told = [*map(in_short, parts(done["what"])), f"recorded as the decision of {who}"]
        if now := parts(*done.get("now", ())):
            told += ["the cluster is NOT seen whole:", *(f"  {in_short(e)}" for e in now[:6])]
        told += [f"{each.key} stays open" for each in still]
        told += ["repair that first, then run this command again"] if still else []
        config.pluginmanager.getplugin("terminalreporter").write_line(
            "\n".join(map(sanitize_line, told))
        )
    return settled


def _clear(run: Run, flags: Locks, _reason: str) -> dict[str, Any]:
    """The latch is a human's to clear; that all is back is for a look to say."""
    cluster, drills = run.cluster, unfinished_drills.of_others(run)
    what = "there was no latch"
    if "latch" in flags.names():
        what = Finding("the latch is cleared", rows=filter(None, [flags.content("latch")]))
    hurt = [node for node in cluster.workers if any(each.target == node.name for each in drills)]
    found, unknown = unfinished_drills.look(cluster, run.asker, hurt, traces=False)
    now = [*found, *unknown]
    runs = dict.fromkeys(drill.run for drill in unfinished(run.ledger.read().lines))
    now += [f"run {other} is still running" for other in runs if may_live(run, other)]
    for drill in drills:
        if (edit := undo_edit(run, drill)) and not edit[1]:
            now.append(edit[0])
        if drill.sealing and not now:
            seals.end(context_of(run, drill))
    flags.clear_latch()
    what = message([what, *_cleanup_stops(run, flags)])
    return {"what": what, "whole": not now, "now": now}


def _cleanup_stops(run: Run, flags: Locks) -> Iterator[str]:
    """Those that stand: no option ends one."""
    names = flags.names()
    for gate in (each.gate for each in credentials(run.cluster) if PREFIX + each.gate in names):
        try:
            told = SharedStop(run.cluster, run.asker, gate).read()
        except Undecided as undecided:
            yield str(undecided)
            continue
        if told and told["state"] == Event.SET:
            yield f"the CLEANUP STOP of {gate} stands: only `{COMMAND.gates} --gate={gate}` ends it"


def _release(run: Run, flags: Locks, reason: str) -> dict[str, Any]:
    """Release the lock, unless the reason names a dead run and another run has taken it since."""
    held = flags.holder()
    if "lock" not in flags.names():
        return {"what": "there was no lock"}
    whose = f" of {held.get('name')} (run {held.get('run')})" if held else ""
    named = [drill.run for drill in unfinished_drills.of_others(run) if drill.run in reason]
    if named and held.get("run", named[0]) not in named:
        return {"what": f"run {named[0]} no longer holds the lock; the lock{whose} is left alone"}
    flags.release()
    return {"what": f"the lock{whose} is released"}
