"""Notes about other runs: those that were killed, and those that are running a drill."""

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime

from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.common.messages.times import parse_utc
from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.components.nodes.path_lookup import LookupClient
from rke2_acceptance.components.nodes.restore_guard import (
    DRILL_GUARD_FILE,
    FOLLOW_THE_RESTORE,
    RestoreGuards,
)
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.records.applylog.record import LineKind, list_or_empty
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.applylog.state.drills import RunningDrill, find_running_drills
from rke2_acceptance.session.leftovers.objects import may_be_running
lazy from rke2_acceptance.session.run_state import RunState


def describe_local_runs(run: RunState) -> Iterator[str]:
    """Yield a note for each drill that is running, and for each run that was killed.

    A killed run is reported once, by the first run that starts after its last line.
    """
    lines = run.ledger.read().lines
    last_start = max((line.seq for line in lines if line.kind is LineKind.RUN_START), default=0)
    for earlier in history.list_unfinished_runs(lines):
        if earlier.lines[-1].seq >= last_start and not may_be_running(run, earlier.id):
            operator = earlier.start and earlier.start.fields.get("operator")
            yield f"run {earlier.id} by {operator} was killed before it finished"
    for drill in find_running_drills(run.ledger.folder, run.ledger.run):
        yield f"{drill}: leave it alone, and expect the failures that it causes"


def find_remote_drill(run: RunState) -> RunningDrill | None:
    """Return the drill of a run that writes to another log and holds the lock on the bastion.

    This costs one command on the bastion. The lock names every drill that its run is authorized
    for, and no node. Nothing proves that the run is alive, so a lock stops counting once it is
    older than two authorization windows: one to begin a drill in, and one to recover from it.
    """
    try:
        owner = DrillLocks(run.cluster, run.client, {}).read_lock_owner()
    except InconclusiveError, ValueError, TypeError:
        return None
    if (locked_at := parse_utc(owner.get("at"))) is None:
        return None
    age = datetime.now(UTC) - locked_at
    holder = str(owner.get("run"))
    local = may_be_running(run, holder) or any(
        line.run == holder for line in run.ledger.read().lines
    )
    if local or age.total_seconds() > 2 * run.cluster.limits.authorization_window:
        return None
    gates = " or ".join(map(str, list_or_empty(owner.get("gates"))))
    return RunningDrill(gates, (), f"{owner.get('operator')} on {owner.get('host')}", holder)


def _has_seen_restore_drill(run: RunState) -> bool:
    """Return whether what this run has already read of a server shows the restore drill's guard."""
    guards = RestoreGuards(run.cluster, LookupClient(run.client, may_send=False))
    for node in run.cluster.control_planes:
        with suppress(InconclusiveError):
            if guards.has_drop_in(node, DRILL_GUARD_FILE):
                return True
    return False


def has_guard_of_other_drill(run: RunState, *, had_guard: bool) -> bool:
    """Return whether a server has the guard of another run's restore drill.

    The first server, which keeps its guard longest, is asked only if there is a reason: the log
    has seen a guard, no API answers, or the selected gates could pass during a FREEZE.
    """
    restore_gate = run.graph.rules.restore_gate
    gates = [gate for gate, _, _ in run.selected]
    if restore_gate not in run.graph.positions or any(gate.id == restore_gate for gate in gates):
        return False
    if not (run.identity or run.identity_error):
        return False  # RKE2 has never started, or the servers were rolled back.
    if _has_seen_restore_drill(run):
        return True
    if not (had_guard or run.identity_error) and all(gate.about_cluster for gate in gates):
        return False
    first = run.cluster.first_control_plane
    try:
        # This result is cached, so a server that is unreachable does not time out again.
        Identity(run.cluster, run.client).authority_digest(first)
        return RestoreGuards(run.cluster, run.client).has_drop_in(first, DRILL_GUARD_FILE)
    except InconclusiveError:
        return had_guard


def describe_remote_drill(run: RunState) -> Iterator[str]:
    """Yield a note if a run on another workstation may be causing this run's failures."""
    failed = not {Verdict.FAIL, Verdict.UNKNOWN}.isdisjoint(run.verdicts.values())
    if not failed or run.cluster.is_api_only:
        return
    is_restoring = _has_seen_restore_drill(run)
    # The steps of a restore, and a log that has the drill, say more than this note.
    is_restore_step = any(key.startswith("restore.") for key in run.verdicts)
    if is_restoring and not (is_restore_step or run.ledger.read().open_undos):
        yield f"a restore drill has not finished, so this may be a FREEZE: {FOLLOW_THE_RESTORE}"
    # Without any answer the bastion may be unreachable, and trying again would only time out.
    if (run.identity or is_restoring) and (drill := find_remote_drill(run)):
        host = "the bastion" if run.cluster.bastion else run.cluster.admin_host
        yield f"according to the lock on {host}, {drill}: it may be causing these failures"
