"""Writes the run that ends a roll to the log of a simulated cluster."""

from rke2_acceptance.procedures.rolls.events import EventType, RollEvent
from rke2_acceptance.records.applylog.record import LineKind
from selftests.operations.rolls.report.builders import build_opening


def add_roll(world, kind, names, *, end="completed"):
    """Log a roll in which these nodes have passed, as a run does that copies all of its events."""
    ledger = world.ledger
    start = next(line for line in reversed(ledger.lines) if line.kind is LineKind.RUN_START)
    ledger.begin_run()
    ids = {"procedure": kind, "instance": f"roll-{len(ledger.lines)}"}
    changes = [(name, node, {}) for node in names for name in ("reserved", "node-passed")]
    events = [
        RollEvent(EventType(name), ids["instance"], ledger.now, "Ada", ledger.run, node, data)
        for name, node, data in [
            ("opened", None, build_opening(names, kind)),
            *changes,
            (end, None, {}),
        ]
    ]
    fields = start.fields | ids | {"gates": [], "adopting": [], "roll_step": "after"}
    ledger.append(LineKind.RUN_START, **fields)
    entries = [event.to_json() for event in events]
    ledger.append(LineKind.STEP, step="roll events", state="done", roll_events=entries, **ids)
    ledger.append(LineKind.RUN_END, status=0, **ids)
