"""Advice while a drill is running, and after one was killed or could not be undone."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.counting.undos import UNDO
from rke2_acceptance.gates import Phase

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.applylog.counting.undos import LeftoverLocks
    from rke2_acceptance.applylog.record import GateRecord

_CLEAR_LATCH: Final = "--clear-latch=NAME: what was repaired"


def open_undos(log: Log) -> list[GateRecord]:
    """Return the open undos, except those of running drills, which are not due yet."""
    running = {drill.run for drill in log.owed.running_drills}
    return [undo for undo in log.undos if undo.run not in running]


def wait_for_drill(log: Log) -> str:
    """Return the advice to wait for a running drill, or an empty string if none is running."""
    return "".join(
        f"wait until drill {drill.gate} has ended" for drill in log.owed.running_drills[:1]
    )


def undo_steps(undo: GateRecord, log: Log, command: Callable[..., str]) -> list[str]:
    """Return what a person has to do first, if anything, and the command that settles the undo."""
    drill = undo.gate.removesuffix(UNDO)
    if undo not in log.owed.untold:
        # It set the latch, which no ordinary run clears.
        return [
            f"repair what {drill} left; drills are locked until then",
            command(_CLEAR_LATCH),
        ]
    # Every run checks the cluster after an unfinished drill, and phase B is the shortest.
    check = command("-m", Phase.B.marker)
    if log.owed.was_checked(undo):
        return [f"repair what {drill} left, or wait until the node's timer has undone it", check]
    return [check]


def unlock_options(leftover: LeftoverLocks) -> list[str]:
    """Return the options that remove the lock and the latch that a drill left on the bastion."""
    # `--release-lock` leaves the lock alone if the reason names another run than its holder.
    release = f"--release-lock=NAME: run {leftover.lock_of} is dead"
    return [*([_CLEAR_LATCH] if leftover.latch else []), *([release] if leftover.lock_of else [])]


def describe_leftover(leftover: LeftoverLocks) -> str:
    """Say that the cluster has recovered, and what still blocks further drills."""
    if leftover.latch and leftover.lock_of:
        return "the cluster has recovered; only the drill's lock and latch are left"
    name = "latch" if leftover.latch else "lock"
    return f"the cluster has recovered; only the drill's {name} is left"
