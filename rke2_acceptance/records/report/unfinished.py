"""Names the work that has begun and not ended, for the page and for `log dod`."""

from collections.abc import Iterator

from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.rolls import format_roll_title


def describe_unfinished_work(log: LogState) -> Iterator[str]:
    """Yield a sentence for each restore, roll or attempt at a drill that has not ended."""
    if log.open_restore:
        yield f"Restore {log.open_restore} has not ended."
    if roll := log.rolls.find_open():
        yield f"The {format_roll_title(roll)} has not ended."
    if leftover := log.undo_tracker.leftover_locks:
        yield f"Drills are locked, because {leftover.gate} was not finished."
    if log.has_only_rolls:
        return
    for gate in log.build_graph().gates:
        is_unfinished = gate.drill and log.current.find_unfinished_attempt(gate.id)
        if is_unfinished and log.rules.can_still_run(gate, has_workers=log.current.has_workers):
            yield f"The latest attempt at {gate.id} has not finished."
