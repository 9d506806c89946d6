"""A restore whose run is dead: its servers are started again, unless its reset began."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.restore.seal import ServerSeal
from rke2_acceptance.drills.notes import format_notes, split_into_findings, summarize_finding
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.results import value_or_unknown

if TYPE_CHECKING:
    from rke2_acceptance.applylog.state.unfinished_drills import UnfinishedDrill
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Node


def recover_aborted_restore(context: DrillContext, drill: UnfinishedDrill) -> list[str]:
    """The first control plane decides; no peer is touched without its word. The notes of it."""
    cluster, seal = context.cluster, ServerSeal(context)
    first, *peers = cluster.control_planes
    what = f"{drill.gate} of run {drill.run}"
    try:
        marks = _list_run_markers(seal, first)
        if not marks:
            return [f"{what}: {first.name} has no mark of it, so nothing is started"]
        if marks != ["spare"]:
            return [f"{what} is FROZEN: its reset began on {first.name}; touch nothing"]
        seal.start_on_old_database(first, reset_sent=drill.is_frozen)
    except InconclusiveError as error:
        unknown = f"{what}: whether its reset began is unknown, so the peers stay as they are"
        # Advice that fits a gate is wrong here.
        return format_notes(
            unknown,
            *map(summarize_finding, split_into_findings(error)),
            hint=f"bring {first.name} back",
        )
    context.log("no reset began", state="done", host=first.name, freed=True)
    recovery = Recovery(context)
    # One that cannot be asked may be sealed.
    peers = [each for each in peers if value_or_unknown(partial(_list_run_markers, seal, each))]
    with context.recovering(cluster.limits.undo_outage):
        seal.start_all_on_old_databases(recovery, peers)
        if not recovery.errors:
            look, limit = (
                partial(check_control_plane_health, cluster, context.client),
                cluster.limits.api_port_open,
            )
            recovery.attempt(
                lambda: context.wait_until_passes(
                    look, "the control planes are back", within=limit
                ),
                lambda: seal.remove_guards(recovery, [first, *peers]),
            )
    if recovery.errors:
        return format_notes(
            f"{what}: no reset began, but not every server is back", recovery.errors[0]
        )
    return [f"{what}: no reset began: every server is started again, on its own database"]


def remove_restore_guards(context: DrillContext) -> None:
    """People have made the cluster whole: timers, marks and guard go."""
    seal = ServerSeal(context)
    nodes = [each for each in context.cluster.control_planes if _list_run_markers(seal, each)]
    seal.remove_guards(Recovery(context), nodes)


def _list_run_markers(seal: ServerSeal, node: Node) -> list[str]:
    found = (each.partition("-") for each in seal.list_state_files(node))
    return [mark for mark, _, run in found if run == seal.context.run]
