"""What a dead run left cordoned or edited is brought back first of all, by that run's own undo."""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import count
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.dry_run import Paper
from rke2_acceptance.drills.locks import Locks
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.session.leftovers.objects import may_live
from rke2_acceptance.subjects.argocd.drift_edit import MAKE, ConfigMap, Edit
from rke2_acceptance.subjects.workers.drain_drill import undo_of
from rke2_acceptance.subjects.workers.leftovers import mend

if TYPE_CHECKING:
    from rke2_acceptance.applylog.counting.unfinished import Unfinished
    from rke2_acceptance.drills.plan import PaperAsker
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.session.run import Run

# Its steps must not have the names of those that the dead run made.
_FIRST = 101
_DRAIN, _DRIFT = "W-1", "G.9"


def undo_dead(run: Run, drill: Unfinished, node: Node) -> str | None:
    """Undo a dead run's drill on a worker; what was done, or None if nothing had to be.

    It never fails: what could not be asked or undone is told as that. A run that may be alive is
    left alone.
    """
    if drill.recovered or may_live(run, drill.run):
        return None
    context = context_of(run, drill)
    undo = undo_of(node, run.cluster, drill.run, drill.gate)
    what = f"{drill.gate} of run {drill.run}"
    try:
        there = [
            *context.seen(lambda: context.units.leftovers.again(undo.node)),
            *context.seen(lambda: context.units.leftovers.again(node)),
        ]
        left = [unit for unit in there if f"-{drill.run}-" in unit.name]
        armed = context.seen(lambda: context.units.undo.again(undo.node, undo.unit)).armed
    except Undecided as undecided:
        return f"what {what} left could not be asked: {undecided}"
    if not left:
        return None
    troubles = mend(context, node, armed=armed, drained=drill.drained)
    if troubles:
        return f"{what} is not undone: {'; '.join(map(str, troubles))}"
    names = ", ".join(unit.name for unit in left)
    undone = f"{node.name} is uncordoned, and " if armed and drill.drained else ""
    return f"{what} is undone now: {undone}{names} removed"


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
        return f"{what}: its edit may be there still: {undecided}; {edits[-1].by_hand}", False


def draft(cluster: Cluster, asker: PaperAsker) -> None:
    """Plan it for the drills that drain and edit: what a dead run of them may have left."""
    for node in cluster.workers[:1]:
        context = Paper(cluster, asker, _DRAIN)
        undo = undo_of(node, cluster, context.run, context.gate)
        context.units.leftovers(undo.node)
        context.units.leftovers(node)
        context.units.undo(undo.node, undo.unit)
        mend(context, node, armed=True, drained=True)
    asker.forget()
    Edit.of(ConfigMap.on_paper()).take_back(Paper(cluster, asker, _DRIFT))


def context_of(run: Run, drill: Unfinished) -> DrillContext:
    """For this run to finish the undo of a dead one's drill."""

    def log(what: str, /, **fields: Any) -> bool:
        return run.write(Kind.STEP, gate=None, step=what, of=drill.run, **fields)

    return DrillContext(
        cluster=run.cluster,
        run=drill.run,
        gate=drill.gate,
        asker=run.asker,
        forget=run.asker.forget,
        flags=Locks(run.cluster, run.asker, {}),
        authorization=_given(drill),
        log=log,
        pending=lambda: None,
        say=run.live.say,
        deviate=lambda _why: None,
        note=run.notes.append,
        _numbers=count(_FIRST),
    )


def _given(drill: Unfinished) -> Authorization:
    """The dead run's own one, which covers its undo and nothing that is to begin."""
    who, scope = drill.operator, frozenset({drill.gate})
    return Authorization(who, scope, datetime.now(UTC), window=0.0, cluster="", operator=who)
