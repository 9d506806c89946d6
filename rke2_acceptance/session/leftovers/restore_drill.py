"""Undoes a restore drill that never reset etcd, and cleans up after one that was recovered."""

import re
from contextlib import suppress
from functools import partial

from rke2_acceptance.cluster.queries.findings import (
    Hint,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.results import value_or_unknown
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.nodes.restore_guard import (
    DRILL_GUARD_FILE,
    DrillMark,
    RestoreGuards,
)
from rke2_acceptance.components.restore_drill.reset import ClusterResets
from rke2_acceptance.components.restore_drill.seal import (
    RESTORE_GATE,
    ServerSeal,
)
from rke2_acceptance.components.restore_drill.snapshot import Markers, remove_markers
from rke2_acceptance.drills.notes import format_notes, summarize_finding
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.drills.step import build_unit_cleanup_requests
from rke2_acceptance.drills.units import DrillUnits
from rke2_acceptance.records.applylog.state.drills import (
    UnfinishedDrill,
)
from rke2_acceptance.session.leftovers.undo_context import create_undo_context
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.drills.context import DrillContext
lazy from rke2_acceptance.session.run_state import RunState

_UNIT_OF_RUN = re.compile(rf"rke2-(?:undo|drill)-([0-9A-Za-z-]+)-{RESTORE_GATE}[.-]")


def recover_aborted_restore(context: DrillContext, drill: UnfinishedDrill) -> list[str]:
    """Restart the servers on their old databases if that is safe, and return notes about it.

    The markers on the first server decide. No other node is touched unless they show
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
            hint=Hint(
                f"bring {first.name} back online; if it is gone for good, start no other server, "
                "and call the lead, who decides on a rollback"
            ),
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
                lambda: context.wait_until_passes(check, "the servers are healthy", within=limit),
                lambda: seal.remove_guards(recovery, [first, *peers]),
                lambda: remove_markers(context),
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


def _list_run_markers(seal: ServerSeal, node: Node) -> list[str]:
    """Return the names of the marker files that the context's run left on the node."""
    parts = (filename.partition("-") for filename in seal.list_state_files(node))
    return [marker for marker, _, run in parts if run == seal.context.run]


def list_drill_marks(run: RunState) -> list[DrillMark]:
    """Return the restore drill's marks on the servers that answer."""
    marks: list[DrillMark] = []
    for node in run.cluster.control_planes:
        with suppress(InconclusiveError):
            marks += RestoreGuards(run.cluster, run.client).drill_marks(node)
    return marks


def clean_up_restore_drills(run: RunState) -> list[str]:
    """Remove the timers, units, guards, marks and marker ConfigMaps of all restore drills.

    Call this only if the servers are healthy and no drill can be running. It asks the servers, so
    it also covers the drills of other logs. It returns the errors.
    """
    cluster = run.cluster
    guards = RestoreGuards(cluster, run.client)
    try:
        guarded = [
            node for node in cluster.control_planes if guards.has_drop_in(node, DRILL_GUARD_FILE)
        ]
        if not guarded:
            return []
        run_ids = {mark.run for node in guarded for mark in guards.drill_marks(node)}
        # A mark may have been removed by hand, or by a gated restore.
        for node in guarded:
            for unit in DrillUnits(cluster, run.client).leftovers(node):
                run_ids.update(_UNIT_OF_RUN.findall(unit.name))
        remove_ended_reset_units(_create_context(run, run.ledger.run))
        # If only the guard is left, the step `end` of any run removes it.
        for run_id in sorted(run_ids) or [run.ledger.run]:
            context = _create_context(run, run_id)
            ServerSeal(context).remove_guards(Recovery(context), guarded)
        for run_id in Markers(cluster, run.client).runs(cluster.first_control_plane):
            remove_markers(_create_context(run, run_id))
    except (CheckFailedError, InconclusiveError) as error:
        return [str(error)]
    return []


def remove_ended_reset_units(context: DrillContext) -> None:
    """Remove the units that systemd keeps after resets. A running reset is never stopped.

    They are listed, because a gated restore removes everything else that names the drill's run.
    """
    cluster = context.cluster
    first = cluster.first_control_plane
    for unit in ClusterResets(cluster, context.client).ended_units(first):
        for request in build_unit_cleanup_requests(first, unit, cluster.limits.command):
            context.client.send([request])


def _create_context(run: RunState, run_id: str) -> DrillContext:
    """Return a context for the cleanup of a restore drill, which need not be in this log."""
    drill = UnfinishedDrill(run_id, RESTORE_GATE, run.operator, steps=(), run_ended=True)
    return create_undo_context(run, drill)
