"""Reverts the cordons and object edits that a dead run left, using that run's undo."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import partial
from itertools import count
from typing import TYPE_CHECKING

from rke2_acceptance.components.argocd.drift_edit import EDIT_STEP, ConfigMapEdit
from rke2_acceptance.components.workers.cordon import check_node_schedulable
from rke2_acceptance.components.workers.drain_drill import build_uncordon_step, build_uncordon_undo
from rke2_acceptance.drills.advice import adapt_log_fields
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
    from rke2_acceptance.session.run_state import RunState

# The units of the undo must not have the same names as those of the dead run's steps.
_FIRST_STEP_NUMBER = 101


def undo_worker_drill(context: DrillContext, node: Node, *, drained: bool) -> list[str]:
    """Remove a dead run's steps, uncordon its worker, and disarm its undo timer.

    This undo was authorized and armed together with the fault. The node is uncordoned only if the
    timer is still waiting and the run may have `drained` it. Otherwise someone else cordoned it.

    It never raises. The returned notes say what was done or what failed, and there are none if
    nothing was left behind.
    """
    undo, units = (
        build_uncordon_undo(node, context.cluster, context.run, context.gate),
        context.units,
    )
    drill_name, nodes = f"{context.gate} of run {context.run}", (undo.node, node)
    try:
        leftovers = [
            unit
            for host in nodes
            for unit in context.retry_once(partial(units.leftovers.refresh, host))
        ]
        timer = context.retry_once(lambda: units.undo_units.refresh(undo.node, undo.unit))
    except InconclusiveError as error:
        return format_notes(f"could not determine what {drill_name} left behind", error)
    has_leftovers = any(f"-{context.run}-" in unit.name for unit in leftovers)
    has_leftovers, armed = context.or_placeholder(
        lambda: (has_leftovers, timer.armed), (True, True)
    )
    if not has_leftovers:
        return []
    recovery = Recovery(context)
    with context.recovering(undo.after):
        for host in nodes:
            recovery.attempt(partial(_remove_steps, context, host))
        if armed and drained:
            recovery.attempt(partial(_uncordon, recovery, node))
        if armed and not recovery.errors:
            recovery.attempt(partial(context.disarm, undo))
    if recovery.errors:
        return format_notes(f"the undo of {drill_name} FAILED", *recovery.errors)
    uncordoned = f"{node.name} was uncordoned, and " if armed and drained else ""
    return [f"{drill_name} has been undone: {uncordoned}its units were removed"]


def _remove_steps(context: DrillContext, node: Node) -> None:
    """Remove the step units of the context's run from a node, and verify that they are gone."""
    pattern = format_step_unit_glob(context.run, context.gate)
    context.log("remove its steps", state="sending", host=node.name, units=pattern)
    for request in build_unit_cleanup_requests(node, pattern, context.cluster.limits.command):
        context.client.refresh([request])
    context.require(partial(context.check_no_step_units, node))
    context.log("remove its steps", state="done", host=node.name)


def _uncordon(recovery: Recovery, node: Node) -> None:
    """Uncordon the node, and wait until it is schedulable."""
    context, cluster = recovery.context, recovery.context.cluster
    recovery.change_all([build_uncordon_step(node, cluster)])
    context.wait_until_passes(
        lambda: check_node_schedulable(Nodes(cluster, context.client).node_object(node), node),
        f"{node.name} is schedulable again",
        within=cluster.limits.kubectl,
    )


def undo_object_edit(run: RunState, drill: UnfinishedDrill) -> tuple[str, bool] | None:
    """Revert a dead run's edit of an object, and return a message and whether that succeeded.

    It never raises. It returns None if there was no edit or the run may still be alive.
    """
    lines = (line.fields for line in drill.steps if line.fields.get("step") == EDIT_STEP)
    edits = [edit for fields in lines if (edit := ConfigMapEdit.from_log_fields(fields))]
    if drill.recovered or not edits or may_be_running(run, drill.run):
        return None
    drill_name = f"{drill.gate} of run {drill.run}"
    try:
        return f"{drill_name}: {edits[-1].revert(create_undo_context(run, drill))}", True
    except InconclusiveError as error:
        finding = Finding(
            f"{drill_name}: its edit may not have been reverted", hint=edits[-1].manual_revert_hint
        )
        return format_findings([finding, str(error)]), False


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
