"""The facts and fields with which the gates of a restore describe it in the log."""

from typing import Final

ACCEPTED: Final = "accepted"
"""Who has accepted the gate's FAIL or UNKNOWN, and why."""
HEADLINE: Final = "headline"
"""The first sentence of the step's result."""
ROWS: Final = "rows"
"""Pairs of a label and a line for the step's result."""
COMMANDS: Final = "commands"
"""The commands that the operator may run."""
RESTORE_ID: Final = "restore"
"""The field of the `step` line which records that the reset of this restore has begun."""
OPEN_RESTORE: Final = "open_restore"
"""The field of a `step` line with the id of the restore that has opened, or "" if it has ended."""
PROGRESS: Final = "progress"
"""The attempt and the state of the nodes, as one step has observed them."""
