"""Advice while a drill is running, and after one was killed or could not be undone."""

from collections.abc import Callable, Iterable
from typing import Final

from rke2_acceptance.cluster.queries.milestones import LOCKING, PREPARATIONS
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GATES, find_gate
from rke2_acceptance.records.applylog.state.drills import SENDING, UNDO_SUFFIX, LeftoverLocks
from rke2_acceptance.records.applylog.state.ended_freeze import has_freeze_ended
from rke2_acceptance.records.applylog.state.refusals import list_clearing_gates
from rke2_acceptance.records.applylog.state.valid_records import was_measured
lazy from rke2_acceptance.procedures.model.gate import Gate
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.gate_status import GateStatus
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

_CLEAR_LATCH_OPTION: Final = "--clear-latch=NAME: what was repaired"


def needs_escalation(gate: Gate, record: GateRecord, log: LogState) -> bool:
    """Return whether this result calls for the lead instead of a command to re-run the gate."""
    if has_freeze_ended(record):
        return False
    if gate.needs_authorization and not gate.is_declared:
        return not (record.is_refusal or _has_only_taken_lock(record, log))
    return gate.attested_with_drill and record.verdict is Verdict.FAIL


def _has_only_taken_lock(drill: GateRecord, log: LogState) -> bool:
    """Return whether the log shows that the drill ended before it sent any change."""
    sent_steps = {
        str(line.fields.get("step"))
        for line in log.lines
        if line.run == drill.run and line.fields.get("gate") == drill.gate
        if line.fields.get("state") == SENDING
    }
    return LOCKING in sent_steps and sent_steps <= PREPARATIONS


def explain_too_late(record: GateRecord, log: LogState) -> str | None:
    """Return why the record's gate can no longer be authorized, or None if it can be run."""
    gate = find_gate(record.gate)
    if gate is None or not gate.needs_authorization:
        return None
    return log.rules.explain_too_late(gate, has_workers=log.current.has_workers)


def has_restore_test(log: LogState) -> bool:
    """Return whether the restore drill has a verdict and, if it passed, the drills after it."""
    records = log.historical.records
    restore = records.get(log.rules.restore_gate or "")
    if restore is None or restore.verdict is not Verdict.PASS:
        return bool(restore and (restore.verdict.satisfies_dependents or was_measured(restore)))
    following = (gate for gate in GATES if gate.drill and restore.gate in gate.depends_on)
    return all(gate.id in records for gate in following)


def list_unfinished_drills(statuses: Iterable[GateStatus], log: LogState) -> list[Gate]:
    """Return the open drills that were killed or failed, or that a restore test did not reach.

    Only drills that an adoption would otherwise attest are returned.
    """
    stale_keys = log.historical.records.keys() - log.current.records.keys()
    return [
        status.gate
        for status in statuses
        if status.gate.drill and status.gate.adoptable
        if not (status.counts_as_done or status.caveat)
        if status.key in stale_keys
        or log.current.find_unfinished_attempt(status.gate.id)
        or _has_failed(log.historical.records.get(status.key))
    ]


def _has_failed(record: GateRecord | None) -> bool:
    """Return whether the gate has run and did not pass, which no adoption overrides."""
    return bool(record and was_measured(record) and not record.verdict.satisfies_dependents)


def describe_repair(record: GateRecord) -> str:
    """Return what has to happen before a gate that has failed is run again."""
    if has_freeze_ended(record):
        return f"find out why {record.key} did not pass; the lead decides when it is done again"
    return f"repair what {record.key} reports"


def needs_repeat(refusal: GateRecord, graph: TaskGraph) -> bool:
    """Return whether only the refused drill itself can check what it has found.

    A cancelled drill has found nothing, and no other gate checks whether an object can be edited.
    """
    return refusal.was_cancelled or refusal.gate == graph.rules.object_edit_gate


def build_clearing_options(refusal: GateRecord, graph: TaskGraph) -> list[str]:
    """Return the options of the run that checks what a refused drill has found."""
    if needs_repeat(refusal, graph):
        return [f"--gate={refusal.gate}", "--authorize=NAME"]
    return [f"--gate={','.join(gate.id for gate in list_clearing_gates(refusal, graph))}"]


def list_due_undos(log: LogState) -> list[GateRecord]:
    """Return the open undos, except those of running drills, which are not due yet."""
    running = {drill.run for drill in log.undo_tracker.running_drills}
    return [undo for undo in log.open_undos if undo.run not in running]


def format_wait_advice(log: LogState) -> str:
    """Return the advice to wait for a running drill, or an empty string if none is running."""
    return "".join(
        f"wait until drill {drill.gate} has ended" for drill in log.undo_tracker.running_drills[:1]
    )


def list_undo_steps(
    undo: GateRecord, log: LogState, format_command: Callable[..., str]
) -> list[str]:
    """Return what a person has to do first, if anything, and the command that settles the undo."""
    drill = undo.gate.removesuffix(UNDO_SUFFIX)
    timer_advice = log.undo_tracker.failed_timers.get(drill, [])
    if undo in log.open_undos_of_users and undo not in log.undo_tracker.failed:
        alarm = log.alarms.find_for_undo(undo)
        key = alarm.key if alarm else drill
        lock_holder = "" if alarm and alarm.run_ended else str(undo.run)
        return [
            *timer_advice,
            f"check what {key} changed, and undo it; the suite cannot do that for you",
            "other drills and rolls are blocked until it passes or the latch is cleared",
            format_command(*build_unlock_options(LeftoverLocks(drill, lock_holder, latch=True))),
        ]
    if undo not in log.undo_tracker.unconfirmed:
        # It set the latch, which no ordinary run clears.
        return [
            *timer_advice,
            f"repair what {drill} left; drills are locked until then",
            format_command(_CLEAR_LATCH_OPTION),
        ]
    # Every run checks the cluster after an unfinished drill, so a short phase is enough.
    graph = log.build_graph()
    phase = graph.recheck_step
    has_drills = any(gate.drill for gate in graph.list_step_gates(phase))
    check = format_command("-m", f"{phase.marker} and not drill" if has_drills else phase.marker)
    if timer_advice:
        return [*timer_advice, check]
    if log.undo_tracker.was_checked(undo):
        return [f"repair what {drill} left, or wait until the node's timer has undone it", check]
    return [check]


def build_unlock_options(leftover: LeftoverLocks) -> list[str]:
    """Return the options that remove the lock and the latch that a drill left on the bastion."""
    # `--release-lock` leaves the lock alone if the reason names another run than its holder.
    release = f"--release-lock=NAME: run {leftover.lock_holder} is dead"
    return [
        *([_CLEAR_LATCH_OPTION] if leftover.latch else []),
        *([release] if leftover.lock_holder else []),
    ]


def describe_leftover(leftover: LeftoverLocks) -> str:
    """Return a message that the cluster has recovered, and what still blocks further drills."""
    if leftover.latch and leftover.lock_holder:
        return "the cluster has recovered; only the drill's lock and latch are left"
    name = "latch" if leftover.latch else "lock"
    return f"the cluster has recovered; only the drill's {name} is left"
