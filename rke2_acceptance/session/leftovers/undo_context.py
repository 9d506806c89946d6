"""Lets this run finish the undo of a drill that a dead run has begun."""

from datetime import UTC, datetime
from itertools import count

from rke2_acceptance.drills.advice import adapt_log_fields
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import DrillLocks
lazy from rke2_acceptance.records.applylog.state.drills import UnfinishedDrill
lazy from rke2_acceptance.session.run_state import RunState

# The units of the undo must not have the same names as those of the dead run's steps.
_FIRST_STEP_NUMBER = 101


def create_undo_context(run: RunState, drill: UnfinishedDrill) -> DrillContext:
    """Return a context in which this run can finish the undo of a dead run's drill."""
    # This stands for the dead run's authorization. It has expired, so it allows only the undo.
    operator, scope = drill.operator, frozenset({drill.gate})
    authorization = Authorization(
        operator, scope, datetime.now(UTC), window=0.0, cluster="", operator=operator
    )
    return DrillContext(
        cluster=run.cluster,
        run=drill.run,
        gate=drill.gate,
        client=run.client,
        clear_cache=run.client.clear_cache,
        locks=DrillLocks(run.cluster, run.client, {}),
        authorization=authorization,
        log=lambda title, /, **fields: run.log_step(
            title, of=drill.run, **adapt_log_fields(run.cluster, fields)
        ),
        get_pending_signal=lambda: None,
        show_progress=run.live.show_progress,
        record_deviation=lambda _why: None,
        add_note=run.notes.append,
        _step_numbers=count(_FIRST_STEP_NUMBER),
    )
