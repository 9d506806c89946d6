"""Connects a restore with the cluster's roll: a rollback starts from it, and a reset ends it."""

from contextlib import suppress

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent, RollKind
from rke2_acceptance.procedures.rolls.store import RollConflictError, RollStore
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.procedures.rolls.state import Roll


def find_latest_upgrade(ctx: RestoreContext) -> Roll | None:
    """Return the latest upgrade, from the cluster or, if its host is lost, from the log."""
    rolls: list[Roll | None] = [roll for _, roll in ctx.run.read_log().rolls.list_opened()]
    with suppress(InconclusiveError):
        rolls.append(_open_store(ctx).read())
    return next((roll for roll in reversed(rolls) if roll and roll.kind is RollKind.UPGRADE), None)


def end_open_roll(ctx: RestoreContext) -> None:
    """Abandon an open roll, whose record of the nodes the reset has made untrue.

    A failure must not delay the restore, so it is a warning, and the next step tries again.
    """
    try:
        store = _open_store(ctx)
        roll = store.read()
        if roll and roll.is_open:
            data = {"reason": f"etcd was restored (restore {ctx.attempt.id})"}
            event = RollEvent(
                EventType.ABANDONED, roll.id, ctx.now, ctx.run.operator, ctx.run.run_id, None, data
            )
            events = ctx.run.read_log().rolls.list_new_events(store.append(event).events)
            entries = [entry.to_json() for entry in events]
            ctx.log_step("roll events", roll_events=entries)
            ctx.show("note", [f"The restore has ended the roll {roll.id}."])
    except (InconclusiveError, RollConflictError) as error:
        ctx.warn(f"an open roll, if there is one, could not be ended yet: {error}")
    else:
        ctx.attempt.has_ended_roll = True


def _open_store(ctx: RestoreContext) -> RollStore:
    """Return the store of the roll, which does not wait for the nodes that are declared off."""
    return RollStore(ctx.cluster, ctx.run.client, skipped=ctx.attempt.off)
