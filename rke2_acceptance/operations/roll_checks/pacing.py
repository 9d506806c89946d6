"""The lock of a `watch` that paces system-upgrade-controller."""

import platform
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.drills.locks import DrillRefusedError, describe_lock_owner
from rke2_acceptance.records.applylog.liveness import may_run_be_alive
lazy from rke2_acceptance.drills.locks import DrillLocks


def lock_for_roll(locks: DrillLocks, roll_id: str, log_folder: Path) -> str | None:
    """Take the lock, and return a note if it was taken over from a dead run of the same roll.

    Raises:
        DrillRefusedError: A run holds the lock that is not known to be dead.
    """
    locks.owner |= {
        "roll": roll_id,
        "gates": ["upgrade watch"],
        "log": str(log_folder.resolve()),
        "log_inode": log_folder.stat().st_ino,
    }
    try:
        locks.lock()
    except DrillRefusedError:
        holder = locks.read_lock_owner()
        if holder.get("roll") != roll_id:
            raise
        if not _is_known_dead(holder):
            raise DrillRefusedError(_describe_other_watch(holder)) from None
        locks.take_over(str(holder["run"]))
        return f"took over the lock of the run {sanitize(str(holder['run']), 80)}, which has died"
    return None


def require_own_lock(locks: DrillLocks) -> None:
    """Fail if someone has released this run's lock, so that two runs never pace together."""
    if locks.read_lock_owner().get("run") != locks.owner["run"]:
        locks.locked = False
        raise CheckFailedError(Finding("this run no longer holds the lock, so it releases nothing"))


def _describe_other_watch(holder: Mapping[str, Any]) -> Finding:
    """Return a finding that names the other `watch` of this roll, and says how to replace it."""
    lock = describe_lock_owner(dict(holder))
    operator, host = (sanitize(str(holder.get(key)), 80) for key in ("operator", "host"))
    return Finding(
        f"a `watch` by {operator} on {host} holds the lock of this roll, and may still be running",
        details=lock.details,
        hint=Fix(
            "if that run is dead or cut off, release its lock; it then releases no further node:\n"
            f'{COMMAND.gates} --release-lock="NAME: reason"'
        ),
        code=lock.code,
    )


def _is_known_dead(holder: Mapping[str, Any]) -> bool:
    """Return whether the kernel of this machine shows that the holder's process has ended.

    Silence proves nothing about a run on another workstation, which may only be cut off. The inode
    tells this machine from another with the same name, such as a container.
    """
    with suppress(KeyError, OSError, TypeError, ValueError):
        folder = Path(holder["log"])
        is_here = (holder["host"], holder["log_inode"]) == (platform.node(), folder.stat().st_ino)
        return is_here and not may_run_be_alive(folder, holder["run"])
    return False
