"""Where each gate of the table stands: what may be built on now, and what was shown on a day.

The two differ by the restore. Its reset voids what was found before: nothing may be built on that.
That phases B and C were accepted on their day stays shown, for the runbook does not ask for them
again after it; whatever comes later in its order has to be shown after the last restore.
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
_APPLICATION_GATE = (
    "G.6"  # records how much Argo CD manages: while nothing, the drift check is put off
)
_GATE_POSITIONS = {gate.id: place for place, gate in enumerate(gates.GATES)}


@dataclass(frozen=True, slots=True)
class GateStatus:
    """One gate, for one node where it is decided per node."""

    gate: Gate
    node: str | None
    record: GateRecord | None = None  # what was said of it last
    invalid_reason: str | None = None  # why the record does not count
    counts_as_done: bool = False  # it is evidence of the Definition of Done
    failed_prerequisite: GateRecord | None = None  # what it stands on and is red since
    misses_new_nodes: bool = False  # nodes have joined that it was not asked of
    caveat: str | None = None  # why it is no evidence, though it satisfies the order

    @property
    def key(self) -> str:
        """`C.1`, or `C.3[rke-cp01]`."""
        return self.gate.id if self.node is None else f"{self.gate.id}[{self.node}]"

    @property
    def is_satisfied(self) -> bool:
        """Whether the gate is satisfied now."""
        return (
            self.record is not None
            and self.record.verdict.satisfies_dependents
            and not self.invalid_reason
        )


def list_gate_statuses(log: LogState) -> list[GateStatus]:
    """Every gate of the table, in the runbook's order, as the log has it."""
    nodes = history.get_nodes_by_role(log.lines, log.latest_records)
    keys = (key for gate in gates.GATES for key in history.list_gate_keys(gate, nodes) or [gate.id])
    return list(map(StatusEvaluator(log, nodes).get_status, keys))


class StatusEvaluator:
    """What counts of a verdict: barrier, status, Definition of Done and pages all ask here."""

    def __init__(self, log: LogState, nodes: Mapping[str, Sequence[str]]) -> None:
        self._nodes, self.has_workers = nodes, log.current.has_workers
        self._current, self._historical, self._latest_records = (
            log.current,
            log.historical,
            log.latest_records,
        )
        known = {None, *(name for names in nodes.values() for name in names)}
        red = [
            each for each in log.current.records.values() if not each.verdict.satisfies_dependents
        ]
        red = [each for each in red if each.gate in _GATE_POSITIONS and each.node in known]
        red.sort(key=lambda each: (_GATE_POSITIONS[each.gate], each.seq))
        self._unsatisfied_records = {(each.gate, each.verdict): each for each in red}.values()

    @property
    def is_adopted(self) -> bool:
        """Whether the cluster was taken over with `--adopt`."""
        return any(each.adopted for each in self._historical.records.values())

    def can_block(self, gate: Gate) -> bool:
        """Whether anything waits for it: once workers have joined, phase 0 is only shown."""
        return not (self.has_workers and gate.phase is gates.Phase.ZERO)

    def get_status(self, key: str) -> GateStatus:
        """Where the gate of that key stands."""
        name, _, rest = key.partition("[")
        gate, node = gates.get_gate(name), rest.removesuffix("]") or None
        record = self._historical.records.get(key)
        if record is None:
            said = self._latest_records.get(key)
            return GateStatus(
                gate, node, said, self._explain_ignored_record(said) if said else None
            )
        satisfied = record.verdict.satisfies_dependents
        if unfit := self._find_invalid_reason(gate, record):
            return GateStatus(gate, node, record, unfit)
        if key not in self._current.records:
            evidence = _GATE_POSITIONS[gate.id] < _GATE_POSITIONS[RESTORE_GATE]
            remark = self._explain_predates_restore(evidence)
            return GateStatus(gate, node, record, remark, satisfied and evidence)
        if satisfied and (red := self._find_failed_prerequisite(gate, record)):
            stale = f"it needs {red.key}, which is {red.verdict} now"
            return GateStatus(gate, node, record, stale, failed_prerequisite=red)
        if satisfied and (more := self._list_uncovered_nodes(gate, record)):
            remark = f"does not count: {format_first_names(more, 3)} joined later; run it again"
            return GateStatus(gate, node, record, remark, misses_new_nodes=True)
        caveat = _find_caveat(record)
        return GateStatus(gate, node, record, None, satisfied and not caveat, caveat=caveat)

    def list_coverage_gaps(self, gate: Gate) -> list[GateStatus]:
        """What it stands on, however far down, that is about every node and not known of each."""
        below = gates.get_transitive_prerequisites(gate.id) & self._current.records.keys()
        found = (self.get_status(each) for each in gates.COVERED_ROLES if each in below)
        return [
            e
            for e in found
            if e.misses_new_nodes or (e.record and not e.record.verdict.satisfies_dependents)
        ]

    def list_gates_to_repeat(self, phase: gates.Phase) -> list[Gate]:
        """Return the earlier gates that must now run on the nodes that this phase accepts.

        Nothing is due until the phase's own read-only gates pass: a node that has not joined
        properly is reported by them, and repeating more gates would only report it twice.
        """
        earlier = map(self.get_status, gates.REPEATED_GATES_BY_PHASE.get(phase, ()))
        due = [
            each.gate
            for each in earlier
            if each.misses_new_nodes or self._predates_worker_join(each)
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
        """What it stands on and is red since; from further below only what is known not to hold."""
        for red in self._unsatisfied_records:
            other = gates.get_gate(red.gate)
            # P1 to P4 are about the drills of their own run.
            momentary = other.phase is gates.Phase.F6 and not other.verdict_reusable
            if (red.seq or 0) < (record.seq or 0) or momentary or not self.can_block(other):
                continue
            near = {each.id for each in gates.list_prerequisites(gate)}
            if other.id in (
                gates.get_transitive_prerequisites(gate.id) if red.verdict is Verdict.FAIL else near
            ):
                return red
        return None

    def _list_uncovered_nodes(self, gate: Gate, record: GateRecord) -> list[str]:
        """The nodes that its claim is about by now, and was not then."""
        role, book = gates.COVERED_ROLES.get(gate.id), self._current
        if role is None:
            return []
        covered = parse_name_set(record.facts.get("covered", record.facts.get("applied")))
        names = self._nodes.get(role.value, ())
        if covered:
            return sorted(
                (book.join_seqs.keys() | book.applied_servers).intersection(names) - covered
            )
        late = [name for name in names if book.join_seqs.get(name, 0) > (record.seq or 0)]
        return late if gate.phase.position > gates.Phase.D.position else []

    def _find_invalid_reason(self, gate: Gate, record: GateRecord) -> str | None:
        """Why the record is no evidence, whatever came after it."""
        verdict = record.verdict
        if verdict.satisfies_dependents and not gate.is_satisfied_by(
            verdict, adopted=bool(record.adopted)
        ):
            given = "stated" if verdict is Verdict.ATTESTED else "deferred"
            return f"does not count: this gate cannot be {given}; run it"
        lost = self._current.unidentified_line
        counted = verdict.satisfies_dependents and gate.about_cluster
        if lost and counted and (record.seq or 0) < lost.seq:
            return (
                f"does not count: the run of {_format_line_time(lost)} could not identify the "
                f"cluster"
            )
        if verdict is Verdict.DEFERRED and record.identity is None and self._current.identity:
            return f"due now, the cluster exists: {COMMAND.gates} --gate={gate.id}"
        if verdict is Verdict.DEFERRED and gate.id == _DRIFT_GATE:
            return self._explain_drift_check_due(record)
        stated, judged = (
            self._current.plan_digests.get(each, "") for each in (APPLY_GATE, PLAN_GATE)
        )
        if gate.id == APPLY_GATE and verdict.satisfies_dependents and stated and stated != judged:
            return f"does not count: stated for plan {stated[:12]}, {PLAN_GATE} saw {judged[:12]}"
        return None

    def _explain_drift_check_due(self, record: GateRecord) -> str | None:
        """Why the drift check is due: something was found since that can drift."""
        later = self._historical.records.get(_APPLICATION_GATE)
        if later is None or (later.seq or 0) < (record.seq or 0):
            return None
        # A number only where there are some; of none it is told in words.
        managed = dict_or_empty(later.facts.get("application")).get("resources")
        due = isinstance(managed, int) and managed > 0
        return f"due now, Argo CD manages resources ({managed})" if due else None

    def _explain_ignored_record(self, record: GateRecord) -> str | None:
        """Why a record that was made does not count; a gate that did not run says so itself."""
        if not record.verdict.supersedes_earlier:
            return None
        if record.key in self._historical.invalidated and (
            seen := self._historical.manual_restore_line
        ):
            return (
                f"does not count: somebody restored etcd by hand (seen {_format_line_time(seen)})"
            )
        if record.key in self._historical.invalidated:
            return "does not count: another cluster runs here now"
        return "does not count: its run could not identify the cluster"

    def _explain_predates_restore(self, counts_as_done: bool) -> str:
        assert self._current.restore_line is not None
        older = f"older than the restore of {_format_line_time(self._current.restore_line)}"
        return f"{older}; run it again to be sure" if counts_as_done else f"does not count: {older}"


def _find_caveat(record: GateRecord) -> str | None:
    if record.adopted and record.verdict is Verdict.DEFERRED:
        return "not done"
    stopped = record.adopted.get("stopped", "killall")
    if stopped == "killall" or record.gate == RESTORE_GATE:
        return None
    if stopped == "unit":
        return "outage not proved: `systemctl stop` alone leaves etcd and the API running"
    return "outage not proved: the statement does not say how the server was stopped"


def _format_line_time(line: LogLine) -> str:
    return f"{parse_timestamp(line.at):%Y-%m-%d %H:%M}Z"
