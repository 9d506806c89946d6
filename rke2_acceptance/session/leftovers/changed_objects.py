"""What a dead run left cordoned or edited is brought back first of all, by that run's own undo."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import partial
from itertools import count
from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import Finding, message
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import Locks
from rke2_acceptance.drills.notes import noted
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.drills.step import removals, step_units
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.session.leftovers.objects import may_live
from rke2_acceptance.subjects.argocd.drift_edit import MAKE, Edit
from rke2_acceptance.subjects.workers.cordon import schedulable
from rke2_acceptance.subjects.workers.drain_drill import uncordoning, undo_of

if TYPE_CHECKING:
    from rke2_acceptance.applylog.counting.unfinished import Unfinished
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.session.run import Run

# Its steps must not have the names of those that the dead run made.
_FIRST = 101


def undo_on_worker(context: DrillContext, node: Node, *, drained: bool) -> list[str]:
    """Remove the steps of the context's run, uncordon its worker, and take its timer away.

    That undo was authorized and armed together with the fault. Without a timer that still waits,
    or before the run may have `drained`, a cordon is somebody else's. It never fails: the notes
    tell what was done, or could not be; there are none if nothing was left.
    """
    undo, units = undo_of(node, context.cluster, context.run, context.gate), context.units
    what, places = f"{context.gate} of run {context.run}", (undo.node, node)
    try:
        there = [each for at in places for each in context.seen(partial(units.leftovers.again, at))]
        timer = context.seen(lambda: units.undo.again(undo.node, undo.unit))
    except Undecided as undecided:
        return noted(f"nobody knows what {what} left", undecided)
    left = any(f"-{context.run}-" in each.name for each in there)
    left, armed = context.learn(lambda: (left, timer.armed), (True, True))
    if not left:
        return []
    recovery = Recovery(context)
    with context.recovery(undo.after):
        for place in places:
            recovery.attempt(partial(_remove_steps, context, place))
        if armed and drained:
            recovery.attempt(partial(_uncordon, recovery, node))
        if armed and not recovery.troubles:
            recovery.attempt(partial(context.disarm, undo))
    if recovery.troubles:
        return noted(f"{what} is NOT undone", *recovery.troubles)
    uncordoned = f"{node.name} is uncordoned, and " if armed and drained else ""
    return [f"{what} is undone now: {uncordoned}its units are removed"]


def _remove_steps(context: DrillContext, node: Node) -> None:
    pattern = step_units(context.run, context.gate)
    context.log("remove its steps", state="sending", host=node.name, units=pattern)
    for removing in removals(node, pattern, context.cluster.limits.command):
        context.asker.refresh([removing])
    context.require(partial(context.steps_left, node))
    context.log("remove its steps", state="done", host=node.name)


def _uncordon(recovery: Recovery, node: Node) -> None:
    context, cluster = recovery.context, recovery.context.cluster
    recovery.change_all([uncordoning(node, cluster)])
    context.until_clear(
        lambda: schedulable(Nodes(cluster, context.asker).one(node), node),
        f"{node.name} takes pods again",
        within=cluster.limits.kubectl,
    )


def undo_edit(run: Run, drill: Unfinished) -> tuple[str, bool] | None:
    """Take back a dead run's edit of an object; what was found, and whether nothing is left of it.

    It never fails. None if there was none, or the run may be alive: that is left alone.
    """
    lines = (line.fields for line in drill.steps if line.fields.get("step") == MAKE)
    edits = [edit for fields in lines if (edit := Edit.told(fields))]
    if drill.recovered or not edits or may_live(run, drill.run):
        return None
    what = f"{drill.gate} of run {drill.run}"
    try:
        return f"{what}: {edits[-1].take_back(context_of(run, drill))}", True
    except Undecided as undecided:
        left = Finding(f"{what}: its edit may be there still", look=edits[-1].by_hand)
        return message([left, str(undecided)]), False


def context_of(run: Run, drill: Unfinished) -> DrillContext:
    """For this run to finish the undo of a dead one's drill."""
    # The dead run's own one, which covers its undo and nothing that is to begin.
    who, scope = drill.operator, frozenset({drill.gate})
    given = Authorization(who, scope, datetime.now(UTC), window=0.0, cluster="", operator=who)
    return DrillContext(
        cluster=run.cluster,
        run=drill.run,
        gate=drill.gate,
        asker=run.asker,
        forget=run.asker.forget,
        flags=Locks(run.cluster, run.asker, {}),
        authorization=given,
        log=partial(run.step, of=drill.run),
        pending=lambda: None,
        say=run.live.say,
        deviate=lambda _why: None,
        note=run.notes.append,
        _numbers=count(_FIRST),
    )
