"""A restore whose run is dead: its servers are started again, unless its reset began."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import known
from rke2_acceptance.drills.notes import in_short, noted, parts
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.control_plane.health import unhealthy
from rke2_acceptance.subjects.restore.seal import Seal

if TYPE_CHECKING:
    from rke2_acceptance.applylog.counting.unfinished import Unfinished
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Node


def free(context: DrillContext, drill: Unfinished) -> list[str]:
    """The first control plane decides; no peer is touched without its word. The notes of it."""
    cluster, seal = context.cluster, Seal(context)
    first, *peers = cluster.control_planes
    what = f"{drill.gate} of run {drill.run}"
    try:
        marks = _marks(seal, first)
        if not marks:
            return [f"{what}: {first.name} has no mark of it, so nothing is started"]
        if marks != ["spare"]:
            return [f"{what} is FROZEN: its reset began on {first.name}; touch nothing"]
        seal.free(first, sent=drill.froze)
    except Undecided as error:
        unknown = f"{what}: whether its reset began is unknown, so the peers stay as they are"
        # Advice that fits a gate is wrong here.
        return noted(unknown, *map(in_short, parts(error)), look=f"bring {first.name} back")
    context.log("no reset began", state="done", host=first.name, freed=True)
    recovery = Recovery(context)
    # One that cannot be asked may be sealed.
    peers = [each for each in peers if known(partial(_marks, seal, each))]
    with context.recovery(cluster.limits.undo_outage):
        seal.free_all(recovery, peers)
        if not recovery.troubles:
            look, limit = partial(unhealthy, cluster, context.asker), cluster.limits.api_port_open
            recovery.attempt(
                lambda: context.until_clear(look, "the control planes are back", within=limit),
                lambda: seal.end(recovery, [first, *peers]),
            )
    if recovery.troubles:
        return noted(f"{what}: no reset began, but not every server is back", recovery.troubles[0])
    return [f"{what}: no reset began: every server is started again, on its own database"]


def end(context: DrillContext) -> None:
    """People have made the cluster whole: timers, marks and guard go."""
    seal = Seal(context)
    nodes = [each for each in context.cluster.control_planes if _marks(seal, each)]
    seal.end(Recovery(context), nodes)


def _marks(seal: Seal, node: Node) -> list[str]:
    found = (each.partition("-") for each in seal.marks(node))
    return [mark for mark, _, run in found if run == seal.context.run]
