"""Restarts the servers after a restore whose run died, unless the etcd reset had started."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.restore.seal import ServerSeal
from rke2_acceptance.drills.notes import format_notes, summarize_finding
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import split_into_findings
from rke2_acceptance.queries.results import value_or_unknown

if TYPE_CHECKING:
    from rke2_acceptance.applylog.state.unfinished_drills import UnfinishedDrill
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Node


def recover_aborted_restore(context: DrillContext, drill: UnfinishedDrill) -> list[str]:
    """Restart the servers on their old databases if that is safe, and return notes about it.

    The markers on the first control-plane node decide. No other node is touched unless they show
    that the reset did not start.
    """
    cluster, seal = context.cluster, ServerSeal(context)
    first, *peers = cluster.control_planes
    drill_name = f"{drill.gate} of run {drill.run}"
    try:
        markers = _list_run_markers(seal, first)
        if not markers:
            return [f"{drill_name}: {first.name} has no marker from it, so nothing was started"]
        if markers != ["spare"]:
            return [f"{drill_name} is FROZEN: its reset started on {first.name}; touch nothing"]
        seal.start_on_old_database(first, reset_sent=drill.is_frozen)
    except InconclusiveError as error:
        headline = (
            f"{drill_name}: it is unknown whether its reset started, so the other servers were "
            f"not touched"
        )
        # The findings' usual hints would be wrong in the middle of a restore.
        return format_notes(
            headline,
            *map(summarize_finding, split_into_findings(error)),
            hint=f"bring {first.name} back online",
        )
    context.log("no reset began", state="done", host=first.name, freed=True)
    recovery = Recovery(context)
    # A server that cannot be queried may be sealed, so it is included.
    peers = [peer for peer in peers if value_or_unknown(partial(_list_run_markers, seal, peer))]
    with context.recovering(cluster.limits.undo_outage):
        seal.start_all_on_old_databases(recovery, peers)
        if not recovery.errors:
            check, limit = (
                partial(check_control_plane_health, cluster, context.client),
                cluster.limits.api_port_open,
            )
            recovery.attempt(
                lambda: context.wait_until_passes(
                    check, "the control-plane nodes are healthy", within=limit
                ),
                lambda: seal.remove_guards(recovery, [first, *peers]),
            )
    if recovery.errors:
        return format_notes(
            f"{drill_name}: the reset had not started, but not every server has recovered",
            recovery.errors[0],
        )
    return [
        (
            f"{drill_name}: the reset had not started, so every server was restarted on its old "
            f"database"
        )
    ]


def remove_restore_guards(context: DrillContext) -> None:
    """Remove a restore's timers, markers and guard after the cluster was recovered manually."""
    seal = ServerSeal(context)
    nodes = [node for node in context.cluster.control_planes if _list_run_markers(seal, node)]
    seal.remove_guards(Recovery(context), nodes)


def _list_run_markers(seal: ServerSeal, node: Node) -> list[str]:
    """Return the names of the marker files that the context's run left on the node."""
    parts = (filename.partition("-") for filename in seal.list_state_files(node))
    return [marker for marker, _, run in parts if run == seal.context.run]
