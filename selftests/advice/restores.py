"""Writes the runs of a gated restore to the log of a simulated cluster."""

from dataclasses import replace

from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.restore import OPEN_RESTORE, OUTCOME, PROGRESS, RESTORE_ID
from selftests.records.applylog.log_builder import build_record

RESTORE_OUTCOMES = (
    "is finished",
    "keeps the data",
    "is abandoned",
    "is finished elsewhere",
    "stays open",
)


def begin_restore(world, *, keeps_data=False):
    """Log a `restore before` that has passed."""
    restore_id = f"restore-{len(world.ledger.lines)}"
    world.restore = {"id": restore_id, "keeps_data": keeps_data}
    _add_run(world, "before.approval", {OPEN_RESTORE: restore_id})


def abandon_restore(world):
    """Log that the restore was given up before its reset."""
    _add_run(world, "abandon.action", {OPEN_RESTORE: ""}, is_over=True)
    world.restore = None


def finish_restore(world, *, is_elsewhere=False):
    """Reset etcd, and log the steps that do so or only the end that the servers report."""
    if is_elsewhere:
        world.ledger.begin_run()
        fields = {OPEN_RESTORE: "", OUTCOME: "restored"}
        world.ledger.append(LineKind.STEP, step="the restore has ended", state="done", **fields)
    else:
        _add_run(world, "next.action", {RESTORE_ID: world.restore["id"]})
        _add_run(world, "after.complete", {OPEN_RESTORE: ""}, is_over=True)
    world.has_restored_snapshot |= not world.restore["keeps_data"]
    world.restore = None
    world.restore_etcd()


def _add_run(world, gate, step_fields, *, is_over=False):
    """Log a run of one gate of a restore, which also records one step."""
    ledger = world.ledger
    starts = (line for line in reversed(ledger.lines) if line.kind is LineKind.RUN_START)
    # With the fields of a roll's run, this one would belong to that roll.
    start = next(line for line in starts if "roll_step" not in line.fields)
    progress = {"attempt": world.restore, "is_over": is_over}
    record = build_record(f"restore.{gate}", facts={PROGRESS: progress})
    ledger.begin_run()
    ledger.append(LineKind.RUN_START, **{**start.fields, "gates": [record.gate], "adopting": []})
    ledger.append(LineKind.STEP, step="restore", state="done", **step_fields)
    ledger.append(LineKind.GATE, **replace(record, started=ledger.now).to_fields())
    ledger.append(LineKind.RUN_END, status=0)
