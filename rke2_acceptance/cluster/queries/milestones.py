"""The titles of the drill steps that show a reader of the log how far a drill got.

The values are stored in apply logs and compared when a log is read, so they must not change.
"""

from typing import Final

LOCKING: Final = "take the lock"
"""The first step of every drill."""

REFRESHING: Final = "refresh the Application"
"""The step that makes Argo CD compare an Application with Git now, instead of minutes later."""

PREPARATIONS: Final = frozenset({LOCKING, REFRESHING})
"""The changes that disrupt nothing. A drill that has sent no others has not begun."""

HEALTH_BEFORE: Final = "health before"
"""The step whose state `failed` keeps a drill from starting on an unhealthy cluster."""

BEGIN: Final = "begin"
"""The step that records which node a drill is going to disrupt."""

RUNNING_TEST: Final = "run the drill's test"
"""The step that raises the alarm of a user's drill. Its state is `done` if the alarm has ended."""

LEFT_BEHIND: Final = "left_behind"
"""That step's field with the changes for which the alarm lasts until the run's next drill."""

ARMING: Final = "arm the undo"
"""The step that sets a drill's undo timer on a node."""

DISARMING: Final = "disarm the undo"
"""The step whose state `done` confirms that the undo timer is gone."""

FAULT_CONFIRMED: Final = "the fault is proved"
"""The step that records the evidence that a drill's fault has occurred."""

DRAINING: Final = "start the drain"
"""The step from which a cordon on the target node is attributed to this drill."""

GUARDING: Final = "install the guard"
"""The first change that a restore makes on a server."""

RESET: Final = "reset"
"""The step of a restore after which nothing may be started."""

RECOVERED: Final = "recovery"
"""The step whose state `done` ends a drill, because the cluster has recovered."""

RESTORED: Final = "the restore has ended"
"""The step whose state `done` ends a restore, which leaves the cluster in a different state."""

SETTLED: Final = "what became of it is known"
"""The step whose state `done` ends a change that has no undo.

Stored logs have this text, so only the reports reword it.
"""

INSPECTED_AFTERWARDS: Final = "after an unfinished drill"
"""The step in which a later run inspects an interrupted drill. It is `done` if all is in order."""
