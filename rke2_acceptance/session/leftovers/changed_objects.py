"""What a dead run left cordoned or edited is brought back first of all, by that run's own undo."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import partial
from itertools import count
from typing import TYPE_CHECKING

from rke2_acceptance.components.argocd.drift_edit import EDIT_STEP, ConfigMapEdit
from rke2_acceptance.components.workers.cordon import check_node_schedulable
from rke2_acceptance.components.workers.drain_drill import build_uncordon_step, build_uncordon_undo
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.drills.step import build_unit_cleanup_requests, format_step_unit_glob
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, format_findings
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.session.leftovers.objects import may_be_running

if TYPE_CHECKING:
    from rke2_acceptance.applylog.state.unfinished_drills import UnfinishedDrill
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.session.run import Run

# Its steps must not have the names of those that the dead run made.
_FIRST_STEP_NUMBER = 101


def undo_worker_drill(context: DrillContext, node: Node, *, drained: bool) -> list[str]:
    """Remove the steps of the context's run, uncordon its worker, and take its timer away.

    That undo was authorized and armed together with the fault. Without a timer that still waits,
    or before the run may have `drained`, a cordon is somebody else's. It never fails: the notes
    tell what was done, or could not be; there are none if nothing was left.
    """
    undo, units = (
        build_uncordon_undo(node, context.cluster, context.run, context.gate),
        context.units,
    )
    what, places = f"{context.gate} of run {context.run}", (undo.node, node)
    try:
        there = [
            each
            for at in places
            for each in context.retry_once(partial(units.leftovers.refresh, at))
        ]
        timer = context.retry_once(lambda: units.undo_units.refresh(undo.node, undo.unit))
    except InconclusiveError as undecided:
        return format_notes(f"nobody knows what {what} left", undecided)
    left = any(f"-{context.run}-" in each.name for each in there)
    left, armed = context.or_placeholder(lambda: (left, timer.armed), (True, True))
    if not left:
        return []
    recovery = Recovery(context)
    with context.recovering(undo.after):
        for place in places:
            recovery.attempt(partial(_remove_steps, context, place))
        if armed and drained:
            recovery.attempt(partial(_uncordon, recovery, node))
        if armed and not recovery.errors:
            recovery.attempt(partial(context.disarm, undo))
    if recovery.errors:
        return format_notes(f"{what} is NOT undone", *recovery.errors)
    uncordoned = f"{node.name} is uncordoned, and " if armed and drained else ""
    return [f"{what} is undone now: {uncordoned}its units are removed"]


def _remove_steps(context: DrillContext, node: Node) -> None:
    pattern = format_step_unit_glob(context.run, context.gate)
    context.log("remove its steps", state="sending", host=node.name, units=pattern)
    for removing in build_unit_cleanup_requests(node, pattern, context.cluster.limits.command):
        context.client.refresh([removing])
    context.require(partial(context.check_no_step_units, node))
    context.log("remove its steps", state="done", host=node.name)


def _uncordon(recovery: Recovery, node: Node) -> None:
    context, cluster = recovery.context, recovery.context.cluster
    recovery.change_all([build_uncordon_step(node, cluster)])
    context.wait_until_passes(
        lambda: check_node_schedulable(Nodes(cluster, context.client).node_object(node), node),
        f"{node.name} takes pods again",
        within=cluster.limits.kubectl,
    )


def undo_object_edit(run: Run, drill: UnfinishedDrill) -> tuple[str, bool] | None:
    """Take back a dead run's edit of an object; what was found, and whether nothing is left of it.

    It never fails. None if there was none, or the run may be alive: that is left alone.
    """
    lines = (line.fields for line in drill.steps if line.fields.get("step") == EDIT_STEP)
    edits = [edit for fields in lines if (edit := ConfigMapEdit.from_log_fields(fields))]
    if drill.recovered or not edits or may_be_running(run, drill.run):
        return None
    what = f"{drill.gate} of run {drill.run}"
    try:
        return f"{what}: {edits[-1].revert(create_undo_context(run, drill))}", True
    except InconclusiveError as undecided:
        left = Finding(f"{what}: its edit may be there still", hint=edits[-1].manual_revert_hint)
        return format_findings([left, str(undecided)]), False


def create_undo_context(run: Run, drill: UnfinishedDrill) -> DrillContext:
    """For this run to finish the undo of a dead one's drill."""
    # The dead run's own one, which covers its undo and nothing that is to begin.
    who, scope = drill.operator, frozenset({drill.gate})
    given = Authorization(who, scope, datetime.now(UTC), window=0.0, cluster="", operator=who)
    return DrillContext(
        cluster=run.cluster,
        run=drill.run,
        gate=drill.gate,
        client=run.client,
        clear_cache=run.client.clear_cache,
        locks=DrillLocks(run.cluster, run.client, {}),
        authorization=given,
        log=partial(run.log_step, of=drill.run),
        get_pending_signal=lambda: None,
        show_progress=run.live.show_progress,
        record_deviation=lambda _why: None,
        add_note=run.notes.append,
        _step_numbers=count(_FIRST_STEP_NUMBER),
    )
