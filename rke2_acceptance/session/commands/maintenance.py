"""`--clear-latch` and `--release-lock`: a named human's decision, recorded; no gate is decided."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments.choice import HOW
from rke2_acceptance.session.state import CLUSTER, COMMAND_FAILED

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Asker
    from rke2_acceptance.drills.locks import Locks
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.run import Run


# Who releases a dead run's lock says nothing of what that run changed.
_CLEARED = ("clearing", "cleared")
_RELEASED = ("releasing", "lock released")


def statement(option: str, switch: str) -> tuple[str, str]:
    """Name and reason of `NAME: reason`.

    Raises:
        pytest.UsageError: one of them is missing.
    """
    name, colon, reason = option.partition(":")
    if not (name.strip() and colon and reason.strip()):
        raise pytest.UsageError(f'{switch}="{option}": expected "NAME: reason"')
    return name.strip(), reason.strip()


def wanted(config: pytest.Config) -> bool:
    """Whether this invocation is one of the two."""
    return bool(config.option.clear_latch or config.option.release_lock)


def instead(session: pytest.Session) -> bool:
    """Do it, record it, and say so, instead of collecting anything.

    Raises:
        pytest.UsageError: no target, an unusable log, or the bastion did not do it.
    """
    config = session.config
    cluster = config.stash.get(CLUSTER, None)
    if cluster is None:
        raise pytest.UsageError(HOW)
    config.stash[COMMAND_FAILED] = False
    reporter = config.pluginmanager.getplugin("terminalreporter")
    for option, switch, act, states in (
        (config.option.clear_latch, "--clear-latch", _clear, _CLEARED),
        (config.option.release_lock, "--release-lock", _release, _RELEASED),
    ):
        if option:
            name, reason = statement(option, switch)
            reporter.write_line(_do(config, cluster, act, f"{name}: {reason}", states))
    session.items = []
    return True


def _do(
    config: pytest.Config,
    cluster: Cluster,
    act: Callable[[Run, Locks], dict[str, Any]],
    who: str,
    states: tuple[str, str],
) -> str:
    from rke2_acceptance.applylog.errors import LedgerError
    from rke2_acceptance.applylog.record import Kind
    from rke2_acceptance.drills.locks import Locks
    from rke2_acceptance.inventory.verdicts import DoesNotHold, Undecided
    from rke2_acceptance.session.output.reporting import clean
    from rke2_acceptance.session.run import Run
    from rke2_acceptance.session.starting import operator_name

    run = Run(cluster, target.ledger(config), [], operator_name(config.option.operator))
    try:
        run.ledger.append(Kind.LATCH, state=states[0], by=who, operator=run.operator)
        done = act(run, Locks(cluster, run.asker, {}))
        run.ledger.append(Kind.LATCH, state=states[1], by=who, operator=run.operator, **done)
        still = run.ledger.read().undos if "whole" in done else ()
    except (DoesNotHold, Undecided, LedgerError) as error:
        raise pytest.UsageError(clean(str(error))) from None
    finally:
        run.asker.close()
        run.live.clear()
    config.stash[COMMAND_FAILED] |= bool(still)
    told = [f"{done['what']}; recorded as the decision of {who}"]
    told += [f"the cluster is NOT seen whole: {each}" for each in done.get("now", ())[:6]]
    return clean("\n".join([*told, *(f"{each.key} stays open" for each in still)]))


def _clear(run: Run, flags: Locks) -> dict[str, Any]:
    """The latch is a human's to clear; that all is back is for a look to say."""
    from rke2_acceptance.session.leftovers import seals, unfinished_drills
    from rke2_acceptance.session.leftovers.changed_objects import context_of, undo_edit
    from rke2_acceptance.session.leftovers.objects import may_live

    cluster, drills = run.cluster, unfinished_drills.of_others(run)
    held = flags.content("latch") if "latch" in flags.names() else "it was not set"
    hurt = [node for node in cluster.workers if any(each.target == node.name for each in drills)]
    found, unknown = unfinished_drills.look(cluster, run.asker, hurt, traces=False)
    unknown += [f"run {each.run} is still running" for each in drills if may_live(run, each.run)]
    for drill in drills:
        if (edit := undo_edit(run, drill)) and not edit[1]:
            unknown.append(edit[0])
        if drill.sealing and not found + unknown:
            seals.end(context_of(run, drill))
    flags.clear_latch()
    what = f"the latch is cleared ({held}){_standing(cluster, run.asker, flags)}"
    return {"what": what, "whole": not found + unknown, "now": found + unknown}


def _standing(cluster: Cluster, asker: Asker, flags: Locks) -> str:
    """What of the CLEANUP STOPs is to be said beside it: no option ends one."""
    from rke2_acceptance.inventory.verdicts import Undecided
    from rke2_acceptance.subjects.secrets.cleanup_stop import PREFIX, Event, SharedStop, credentials

    stand, names = [], flags.names()
    for gate in (each.gate for each in credentials(cluster) if f"{PREFIX}{each.gate}" in names):
        try:
            told = SharedStop(cluster, asker, gate).read()
        except Undecided as undecided:
            stand.append(str(undecided))
            continue
        if told and told["state"] == Event.SET:
            stand.append(
                f"the CLEANUP STOP of {gate} stands: only `{COMMAND.gates} --gate={gate}` ends it"
            )
    return "".join(f"; {each}" for each in stand)


def _release(_run: Run, flags: Locks) -> dict[str, Any]:
    held = flags.holder()
    if "lock" not in flags.names():
        return {"what": "there was no lock"}
    flags.release()
    return {"what": f"the lock of {held.get('name')} (run {held.get('run')}) is released"}
