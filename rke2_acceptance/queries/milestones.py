"""The steps of a drill by which a reader of the log knows how far it came."""

from __future__ import annotations

from typing import Final

LOCKING: Final = "take the lock"
"""The first step of every drill."""

BEGIN: Final = "begin"
"""The step that tells which node a drill is going to hurt."""

DRAINING: Final = "start the drain"
"""The step from which on a cordon of the target is this drill's own."""

GUARDING: Final = "install the guard"
"""The first change of a restore on a control plane."""

RESET: Final = "reset"
"""The step of a restore after which nothing may be started."""

RECOVERED: Final = "recovery"
"""The step whose state `done` ends a drill: the cluster is as it was."""

RESTORED: Final = "the restore has ended"
"""The same for a restore, which ends with another cluster than it began with."""

SETTLED: Final = "what became of it is known"
"""The same for a change that nothing undoes."""

INSPECTED_AFTERWARDS: Final = "after an unfinished drill"
"""What a later run saw of one that a dead run left; `done` if all is as it should be."""
