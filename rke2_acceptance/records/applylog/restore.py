"""The facts and fields with which the gates of a restore describe it in the log."""

from collections.abc import Iterable
from typing import Final

from rke2_acceptance.records.applylog.record import GateRecord, list_or_empty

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
OUTCOME: Final = "restore_outcome"
"""How the servers say that the restore has ended, if a run of another command has asked them."""
PROGRESS: Final = "progress"
"""The attempt and the state of the nodes, as one step has observed them."""
DRILL_STEP: Final = "drill_step"
"""The next step out of a restore drill that has not finished."""
NORMAL_START_OF: Final = "normal_start_of"
"""The field of a log line that has the frozen run for which the lead has chosen option 1."""


def list_rows(records: Iterable[GateRecord], label: str) -> list[str]:
    """Return the lines that these gates have shown under a label."""
    rows = (row for record in records for row in list_or_empty(record.facts.get(ROWS)))
    return [str(row[-1]) for row in map(list_or_empty, rows) if row[:1] == [label]]
