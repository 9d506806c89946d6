"""`--clear-latch` and `--release-lock`: a named human's decision, recorded; no gate is decided."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.session.arguments.choice import HOW
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Asker
    from rke2_acceptance.drills.locks import Locks
    from rke2_acceptance.inventory.cluster import Cluster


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
    act: Callable[[Cluster, Asker, Locks], str],
    who: str,
    states: tuple[str, str],
) -> str:
    from rke2_acceptance.applylog.errors import LedgerError
    from rke2_acceptance.applylog.ledger import Ledger
    from rke2_acceptance.applylog.record import Kind
    from rke2_acceptance.drills.locks import Locks
    from rke2_acceptance.inventory.verdicts import Undecided
    from rke2_acceptance.session.connect import connect
    from rke2_acceptance.session.output.live import LiveLine
    from rke2_acceptance.session.starting import operator_name

    asker = connect(cluster, LiveLine())
    try:
        ledger = Ledger.open(Path(config.option.reports), cluster.name)
        operator = operator_name(config.option.operator)
        ledger.append(Kind.LATCH, state=states[0], by=who, operator=operator)
        done = act(cluster, asker, Locks(cluster, asker, {}))
        ledger.append(Kind.LATCH, state=states[1], by=who, operator=operator, what=done)
    except (Undecided, LedgerError) as error:
        raise pytest.UsageError(str(error)) from None
    finally:
        asker.close()
    return f"{done}; recorded as the decision of {who}"


def _clear(cluster: Cluster, asker: Asker, flags: Locks) -> str:
    from rke2_acceptance.subjects.restore.freeze import unlatch

    held = flags.content("latch") if "latch" in flags.names() else "it was not set"
    unlatch(cluster, asker)
    flags.clear_latch()
    return f"the latch is cleared ({held}){_standing(cluster, asker, flags)}"


def _standing(cluster: Cluster, asker: Asker, flags: Locks) -> str:
    """What of the CLEANUP STOPs is to be said beside it: no option ends one."""
    from rke2_acceptance.inventory.verdicts import Undecided
    from rke2_acceptance.subjects.secrets.cleanup_judge import Event, credentials
    from rke2_acceptance.subjects.secrets.cleanup_stop import PREFIX, SharedStop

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


def _release(_cluster: Cluster, _asker: Asker, flags: Locks) -> str:
    held = flags.holder()
    if "lock" not in flags.names():
        return "there was no lock"
    flags.release()
    return f"the lock of {held.get('name')} (run {held.get('run')}) is released"
