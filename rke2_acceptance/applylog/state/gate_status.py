"""The status of each gate: whether later gates may depend on it, and whether it counts as done.

The two differ after a restore. Its reset invalidates all earlier results, so nothing may depend on
them. Phases B and C still count as done, because the runbook does not repeat them after the
restore. Every gate that comes later in the runbook must pass after the last restore.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from rke2_acceptance import gates
from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.record import GateRecord, LogLine, dict_or_empty, parse_name_set
from rke2_acceptance.applylog.state import history
from rke2_acceptance.applylog.state.log_state import LogState
from rke2_acceptance.applylog.state.valid_records import APPLY_GATE, PLAN_GATE, RESTORE_GATE
from rke2_acceptance.gates import Gate
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.text import format_first_names
from rke2_acceptance.inventory.verdicts import Verdict

_DRIFT_GATE = "G.9"
# This gate records how many resources Argo CD manages. With none, the drift check is deferred.
_APPLICATION_GATE = "G.6"
_GATE_POSITIONS = {gate.id: index for index, gate in enumerate(gates.GATES)}


@dataclass(frozen=True, slots=True)
class GateStatus:
    """The status of one gate. A per-node gate has one status for each node."""

    gate: Gate
    node: str | None
    record: GateRecord | None = None  # its latest record
    invalid_reason: str | None = None  # why the record does not count
    counts_as_done: bool = False  # whether it is evidence for the Definition of Done
    failed_prerequisite: GateRecord | None = None  # a prerequisite that has failed since
    misses_new_nodes: bool = False  # whether nodes have joined that it did not check
    caveat: str | None = None  # why it is not evidence, although it unblocks later gates

    @property
    def key(self) -> str:
        """Return the gate's id, followed by the node if there is one: `C.1` or `C.3[rke-cp01]`."""
        return self.gate.id if self.node is None else f"{self.gate.id}[{self.node}]"

    @property
    def is_satisfied(self) -> bool:
        """Return whether the gate has a valid verdict that later gates may depend on."""
        return (
            self.record is not None
            and self.record.verdict.satisfies_dependents
            and not self.invalid_reason
        )


def list_gate_statuses(log: LogState) -> list[GateStatus]:
    """Return the status of every gate according to the log, in the runbook's order."""
    nodes = history.get_nodes_by_role(log.lines, log.latest_records)
    keys = (key for gate in gates.GATES for key in history.list_gate_keys(gate, nodes) or [gate.id])
    return list(map(StatusEvaluator(log, nodes).get_status, keys))


class StatusEvaluator:
    """Decides whether logged verdicts still count, for gate ordering and for every report."""

    def __init__(self, log: LogState, nodes: Mapping[str, Sequence[str]]) -> None:
        self._nodes, self.has_workers = nodes, log.current.has_workers
        self._current, self._historical, self._latest_records = (
            log.current,
            log.historical,
            log.latest_records,
        )
        current_nodes = {None, *(name for names in nodes.values() for name in names)}
        failing = [
            record
            for record in log.current.records.values()
            if not record.verdict.satisfies_dependents
        ]
        failing = [
            record
            for record in failing
            if record.gate in _GATE_POSITIONS and record.node in current_nodes
        ]
        failing.sort(key=lambda record: (_GATE_POSITIONS[record.gate], record.seq))
        self._unsatisfied_records = {
            (record.gate, record.verdict): record for record in failing
        }.values()

    @property
    def is_adopted(self) -> bool:
        """Return whether the cluster was adopted with `--adopt`."""
        return any(record.adopted for record in self._historical.records.values())

    def can_block(self, gate: Gate) -> bool:
        """Return whether the gate can block others. Phase 0 cannot once workers have joined."""
        return not (self.has_workers and gate.phase is gates.Phase.ZERO)

    def get_status(self, key: str) -> GateStatus:
        """Return the status of the gate with that key."""
        name, _, rest = key.partition("[")
        gate, node = gates.get_gate(name), rest.removesuffix("]") or None
        record = self._historical.records.get(key)
        if record is None:
            latest = self._latest_records.get(key)
            return GateStatus(
                gate, node, latest, self._explain_ignored_record(latest) if latest else None
            )
        satisfied = record.verdict.satisfies_dependents
        if invalid_reason := self._find_invalid_reason(gate, record):
            return GateStatus(gate, node, record, invalid_reason)
        if key not in self._current.records:
            counts_as_done = _GATE_POSITIONS[gate.id] < _GATE_POSITIONS[RESTORE_GATE]
            reason = self._explain_predates_restore(counts_as_done)
            return GateStatus(gate, node, record, reason, satisfied and counts_as_done)
        if satisfied and (prerequisite := self._find_failed_prerequisite(gate, record)):
            stale = f"it needs {prerequisite.key}, which is {prerequisite.verdict} now"
            return GateStatus(gate, node, record, stale, failed_prerequisite=prerequisite)
        if satisfied and (new_nodes := self._list_uncovered_nodes(gate, record)):
            reason = (
                f"does not count: {format_first_names(new_nodes, 3)} joined later; run it again"
            )
            return GateStatus(gate, node, record, reason, misses_new_nodes=True)
        caveat = _find_caveat(record)
        return GateStatus(gate, node, record, None, satisfied and not caveat, caveat=caveat)

    def list_coverage_gaps(self, gate: Gate) -> list[GateStatus]:
        """Return the gate's transitive prerequisites that must cover every node but do not."""
        prerequisites = gates.get_transitive_prerequisites(gate.id) & self._current.records.keys()
        statuses = (
            self.get_status(gate_id) for gate_id in gates.COVERED_ROLES if gate_id in prerequisites
        )
        return [
            status
            for status in statuses
            if status.misses_new_nodes
            or (status.record and not status.record.verdict.satisfies_dependents)
        ]

    def list_gates_to_repeat(self, phase: gates.Phase) -> list[Gate]:
        """Return the earlier gates that must now run on the nodes that this phase accepts.

        Nothing is due until the phase's own read-only gates pass: a node that has not joined
        properly is reported by them, and repeating more gates would only report it twice.
        """
        earlier = map(self.get_status, gates.REPEATED_GATES_BY_PHASE.get(phase, ()))
        due = [
            status.gate
            for status in earlier
            if status.misses_new_nodes or self._predates_worker_join(status)
        ]
        read_only = (
            gate for gate in gates.list_phase_gates(phase) if not (gate.drill or gate.creates)
        )
        keys = (key for gate in read_only for key in history.list_gate_keys(gate, self._nodes))
        return due if due and all(self.get_status(key).is_satisfied for key in keys) else []

    def _predates_worker_join(self, status: GateStatus) -> bool:
        """Return whether a worker joined after a pass that does not list the nodes it checked.

        Release 0.1 did not record them for E.6.
        """
        record, role = status.record, gates.COVERED_ROLES[status.gate.id]
        if not (record and status.is_satisfied and role is gates.GateScope.WORKER):
            return False
        joined = (self._current.join_seqs.get(name, 0) for name in self._nodes.get(role.value, ()))
        return "covered" not in record.facts and max(joined, default=0) > (record.seq or 0)

    def _find_failed_prerequisite(self, gate: Gate, record: GateRecord) -> GateRecord | None:
        """Return the record of a prerequisite that has failed since this record, or None.

        A direct prerequisite counts if it is FAIL or UNKNOWN, and an indirect one only if it is
        FAIL.
        """
        for failing in self._unsatisfied_records:
            other = gates.get_gate(failing.gate)
            # P1 to P4 apply only to the drills in the same run.
            is_per_run = other.phase is gates.Phase.F6 and not other.verdict_reusable
            if (failing.seq or 0) < (record.seq or 0) or is_per_run or not self.can_block(other):
                continue
            direct_ids = {prerequisite.id for prerequisite in gates.list_prerequisites(gate)}
            if other.id in (
                gates.get_transitive_prerequisites(gate.id)
                if failing.verdict is Verdict.FAIL
                else direct_ids
            ):
                return failing
        return None

    def _list_uncovered_nodes(self, gate: Gate, record: GateRecord) -> list[str]:
        """Return the nodes that the gate must cover now but did not cover when it ran."""
        role, current = gates.COVERED_ROLES.get(gate.id), self._current
        if role is None:
            return []
        covered = parse_name_set(record.facts.get("covered", record.facts.get("applied")))
        names = self._nodes.get(role.value, ())
        if covered:
            return sorted(
                (current.join_seqs.keys() | current.applied_servers).intersection(names) - covered
            )
        late = [name for name in names if current.join_seqs.get(name, 0) > (record.seq or 0)]
        return late if gate.phase.position > gates.Phase.D.position else []

    def _find_invalid_reason(self, gate: Gate, record: GateRecord) -> str | None:
        """Return why the record is invalid regardless of its prerequisites, or else None."""
        verdict = record.verdict
        if verdict.satisfies_dependents and not gate.is_satisfied_by(
            verdict, adopted=bool(record.adopted)
        ):
            action = "attested" if verdict is Verdict.ATTESTED else "deferred"
            return f"does not count: this gate cannot be {action}; run it"
        unidentified = self._current.unidentified_line
        counted = verdict.satisfies_dependents and gate.about_cluster
        if unidentified and counted and (record.seq or 0) < unidentified.seq:
            return (
                f"does not count: the run of {_format_line_time(unidentified)} could not "
                f"identify the "
                f"cluster"
            )
        if verdict is Verdict.DEFERRED and record.identity is None and self._current.identity:
            return f"due now, the cluster exists: {COMMAND.gates} --gate={gate.id}"
        if verdict is Verdict.DEFERRED and gate.id == _DRIFT_GATE:
            return self._explain_drift_check_due(record)
        attested_plan, checked_plan = (
            self._current.plan_digests.get(gate_id, "") for gate_id in (APPLY_GATE, PLAN_GATE)
        )
        if (
            gate.id == APPLY_GATE
            and verdict.satisfies_dependents
            and attested_plan
            and attested_plan != checked_plan
        ):
            return (
                f"does not count: attested for plan {attested_plan[:12]}, {PLAN_GATE} checked "
                f"{checked_plan[:12]}"
            )
        return None

    def _explain_drift_check_due(self, record: GateRecord) -> str | None:
        """Return a message if Argo CD has gained resources since the drift check was deferred."""
        later = self._historical.records.get(_APPLICATION_GATE)
        if later is None or (later.seq or 0) < (record.seq or 0):
            return None
        # The fact is a number only if there are resources. Otherwise it is a text.
        managed = dict_or_empty(later.facts.get("application")).get("resources")
        due = isinstance(managed, int) and managed > 0
        return f"due now, Argo CD manages resources ({managed})" if due else None

    def _explain_ignored_record(self, record: GateRecord) -> str | None:
        """Return why a record does not count, or None if the gate did not run at all."""
        if not record.verdict.supersedes_earlier:
            return None
        if record.key in self._historical.invalidated and (
            restore_line := self._historical.manual_restore_line
        ):
            return (
                f"does not count: etcd was restored by hand (detected "
                f"{_format_line_time(restore_line)})"
            )
        if record.key in self._historical.invalidated:
            return "does not count: another cluster runs here now"
        return "does not count: its run could not identify the cluster"

    def _explain_predates_restore(self, counts_as_done: bool) -> str:
        """Return a note that a gate's result is older than the last etcd restore."""
        assert self._current.restore_line is not None
        older = f"older than the restore of {_format_line_time(self._current.restore_line)}"
        return f"{older}; run it again to be sure" if counts_as_done else f"does not count: {older}"


def _find_caveat(record: GateRecord) -> str | None:
    """Return why an adopted record is not evidence for the Definition of Done, or None."""
    if record.adopted and record.verdict is Verdict.DEFERRED:
        return "not done"
    stopped = record.adopted.get("stopped", "killall")
    if stopped == "killall" or record.gate == RESTORE_GATE:
        return None
    if stopped == "unit":
        return "outage not proved: `systemctl stop` alone leaves etcd and the API running"
    return "outage not proved: the attestation does not say how the server was stopped"


def _format_line_time(line: LogLine) -> str:
    """Format the time of a log line in UTC, to the minute."""
    return f"{parse_timestamp(line.at):%Y-%m-%d %H:%M}Z"
