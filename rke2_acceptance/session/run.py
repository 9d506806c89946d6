"""One run against one cluster: what it asks with, what it records, what stands so far."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog import anchors
from rke2_acceptance.applylog.describe import ATTESTATION_FACT
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.liveness import RunLock
from rke2_acceptance.applylog.record import GateRecord, LineKind
from rke2_acceptance.applylog.state import history
from rke2_acceptance.applylog.state.gate_status import StatusEvaluator
from rke2_acceptance.components.nodes.identity import Identity, build_identity_requests
from rke2_acceptance.gates import Phase, is_verdict_reusable
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.polling import SharedTimeouts
from rke2_acceptance.queries.requests import CommandResult, HostCommand
from rke2_acceptance.session.batch import list_prefetch_requests
from rke2_acceptance.session.health.recorder import Recorder
from rke2_acceptance.session.leftovers import objects, other_runs, unfinished_drills
from rke2_acceptance.session.order import attesting, blocked
from rke2_acceptance.session.order.prerequisites import group_nodes_by_role
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.records import build_undo_record

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.applylog.ledger import Ledger
    from rke2_acceptance.drills.recovery import UndoFailedError
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import Request
    from rke2_acceptance.session.arguments.adoption import AdoptedGate
    from rke2_acceptance.session.changes.drills import DrillManager
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.transport.remote_client import RemoteClient

_UNLOGGED_RESTORE_MESSAGE = (
    "STOP: etcd was restored outside this log. Find out why, then ask again from phase B."
)


@dataclass
class Run:
    """State of a run in which gates are decided."""

    cluster: Cluster
    ledger: Ledger
    selected: list[tuple[Gate, Node | None, str]]
    operator: str
    command: str = "pytest"
    live: LiveLine = field(default_factory=LiveLine)
    timeouts: SharedTimeouts = field(default_factory=SharedTimeouts)
    verdicts: dict[str, Verdict] = field(default_factory=dict)
    records: list[GateRecord] = field(default_factory=list)
    statements: dict[str, Attestation] = field(default_factory=dict)
    adoption: dict[str, AdoptedGate] = field(default_factory=dict)
    used_statements: set[str] = field(default_factory=set)
    drills: DrillManager = field(init=False)
    liveness: RunLock = field(init=False)
    recorder: Recorder = field(init=False)
    notes: list[str] = field(default_factory=list)
    printed_note_count: int = 0
    status: int = 0
    failed_on_warnings: bool = False
    current: GateAttempt | None = None
    phase: Phase | None = None
    log_error: str | None = None
    failed_undo: GateRecord | None = None
    identity: str | None = None
    identity_error: str | None = None
    _cluster_summary: dict[str, Any] = field(default_factory=dict)
    _verdicts_without_identity: dict[str, Verdict] = field(default_factory=dict)
    _earlier_records: Mapping[str, GateRecord] = field(default_factory=dict)
    _facts: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    applied_before: frozenset[str] = frozenset()
    """Control planes recorded as applied earlier; all of them once phase C passed."""
    _namespaces_swept: bool = False

    def __post_init__(self) -> None:
        self.liveness, self.recorder = RunLock(self.ledger.folder, self.ledger.run), Recorder(self)

    @property
    def mode(self) -> str:
        """`lab` for a rehearsal's inventory, else `real`."""
        return "lab" if self.cluster.rehearsal else "real"

    @cached_property
    def client(self) -> RemoteClient:
        """The one bastion connection; importing it is left until something is asked."""
        from rke2_acceptance.session.connect import create_client

        return create_client(self.cluster, self.live)

    def send_log_anchor(self) -> None:
        """Keep a real log's head on the bastion, where the log's writer cannot change it."""
        bastion = self.cluster.bastion.name

        def send(command: str) -> None:
            request = HostCommand(bastion, command, self.cluster.limits.command)
            answer = self.client.refresh([request])[request]
            if not isinstance(answer, CommandResult):
                raise InconclusiveError("no answer")
            if answer.rc != 0:
                raise InconclusiveError(answer.stderr_text or f"exit {answer.rc}")

        try:
            if self.mode == "real":
                anchors.store_anchor_on_bastion(self.ledger, datetime.now(UTC), send)
        except (InconclusiveError, LedgerError) as error:
            self.add_note(f"{bastion} has no copy of the log's last hash: {error}")

    def add_note(self, text: str | None) -> None:
        """Tell the operator, once."""
        if text and text not in self.notes:
            self.notes.append(text)

    def unlock(self) -> None:
        """Release the lock, if this run has it."""
        self.add_note(self.drills.release_lock())

    def close(self) -> None:
        """Release the lock and close the bastion connection, if there are any."""
        self.unlock()
        if "client" in self.__dict__:
            self.client.close()
        self.liveness.release()
        self.live.clear()

    def write_log(self, kind: LineKind, **fields: Any) -> bool:
        """Append a line; a log that cannot be written ends the run, whatever else happens."""
        if self.log_error:
            return False
        try:
            self.ledger.append(kind, **fields)
        except LedgerError as error:
            self.log_error = str(error)
        return self.log_error is None

    def log_step(self, description: str, /, **fields: Any) -> bool:
        """Append a `step` line, of no gate unless one is named."""
        return self.write_log(LineKind.STEP, step=description, **{"gate": None} | fields)

    def record_fact(self, name: str, value: Any) -> None:
        """Put a fact into the running gate's line and report."""
        if self.current is not None:
            self.current.facts[name] = value

    def begin_phase(self, phase: Phase) -> None:
        """Ask everything the phase's selected gates need, at once, and see which cluster it is."""
        first, self.phase = self.phase is None, phase
        self.timeouts.reset()
        self.client.clear_cache()
        if first:
            unfinished_drills.recover_unfinished_drills(self)
            objects.remove_leftover_secrets(self)
        requests: dict[Request, None] = dict.fromkeys(build_identity_requests(self.cluster))
        for gate, node, _ in self.selected:
            if gate.phase is phase:
                requests |= dict.fromkeys(list_prefetch_requests(gate, node, self.cluster))
        sweeps = (
            () if self._namespaces_swept else objects.list_namespace_requests(phase, self.cluster)
        )
        self.client.send([*requests, *sweeps])
        if sweeps:
            self._namespaces_swept = True
            if objects.remove_leftover_namespaces(self):
                self.client.clear_cache()
                self.client.send(list(requests))
        if first:
            self.send_log_anchor()
        self.identify_cluster()
        if why := blocked.describe_order_deviation(self, phase):
            self.write_log(LineKind.DEVIATION, gate=phase.value, deviation=why)
            self.add_note(f"deviation: {why}")
        self.client.pop_evidence()
        self.live.clear()

    def identify_cluster(self) -> None:
        """Bind the run to the cluster it sees; what was recorded of another one does not count.

        Any control plane can tell: the first one is asked with the batch, the others only when it
        could not be asked.
        """
        before, self.identity, self.identity_error = self.identity, None, None
        observer = Identity(self.cluster, self.client)
        for node in self.cluster.control_planes:
            try:
                self.identity = observer.cluster_id(node)
                self.identity_error = None
                break
            except InconclusiveError as error:
                self.identity_error = self.identity_error or str(error)
        seen = observer.get_node_summary() if self.identity else {}
        census = {name: each for name, each in seen.items() if name != "revisions"}
        if self.identity != before or self.identity_error or census != self._cluster_summary:
            self._verdicts_without_identity.clear()
            self.write_log(
                LineKind.IDENTITY, identity=self.identity, reason=self.identity_error, **seen
            )
        self._cluster_summary, book = census, self.ledger.read().current
        if book.manual_restore_line and book.manual_restore_line.run == self.ledger.run:
            self.add_note(_UNLOGGED_RESTORE_MESSAGE)
        self._earlier_records = records = dict(book.get_records(self.identity))
        self._facts = {key: record.facts for key, record in records.items()}
        applied = book.applied_servers if book.identity in {None, self.identity} else ()
        quorum = history.is_phase_satisfied(Phase.C, records, self.nodes_by_role)
        self.applied_before = frozenset(
            self.nodes_by_role[Role.CONTROL_PLANE] if quorum else applied
        )

    def require_statement(self) -> Attestation:
        """What a named human states of the running gate, now or earlier; else undecided."""
        assert self.current is not None
        gate = self.current.gate
        found = self.statements.get(gate.id) or attesting.get_recorded_statement(
            self._earlier_records.get(gate.id)
        )
        if adopted := self.adoption.get(gate.id):
            found, self.current.facts["adopted"] = adopted.statement, adopted.details
        elif gate.id not in self.statements and (details := self.get_fact(gate.id, "adopted")):
            self.current.facts["adopted"] = details
        if found is None:
            raise attesting.missing_statement_error(gate)
        self.current.attested = True
        self.current.facts[ATTESTATION_FACT] = found.to_log_fields()
        return found

    def is_attested_instead_of_run(self, gate: Gate) -> bool:
        """Whether it was done before this log existed, is stated so, and is not done now."""
        if gate.id in self.adoption:
            return gate.adoptable
        if not gate.attestable_retroactively or self.drills.is_in_scope(gate):
            return False
        if not (
            gate.id in self.statements
            or attesting.get_recorded_statement(self._earlier_records.get(gate.id))
        ):
            return False
        return gate.drill or all(
            self.effective_verdicts.get(each) is Verdict.ATTESTED for each in gate.depends_on
        )

    def get_fact(self, key: str, name: str) -> Any:
        """What the last record of that gate, of this cluster, says; None if it says nothing."""
        return self._facts.get(key, {}).get(name)

    @property
    def effective_verdicts(self) -> dict[str, Verdict]:
        """What the log and this run say of each gate now."""
        logged = {
            key: record.verdict
            for key, record in self.ledger.read().current.get_records(self.identity).items()
            if is_verdict_reusable(record.gate) or record.run == self.ledger.run
        }
        return logged | self._verdicts_without_identity

    @cached_property
    def nodes_by_role(self) -> dict[str, list[str]]:
        """The inventory's node names by role."""
        return group_nodes_by_role(self.cluster)

    @property
    def gate_statuses(self) -> StatusEvaluator:
        """Says which of those verdicts no longer count, and why."""
        return StatusEvaluator(self.ledger.read(), self.nodes_by_role)

    def is_in_drill(self) -> bool:
        """Whether what runs now is a drill, authorized and admitted."""
        return self.current is not None and self.current.drill_admitted

    def finish_gate(self, attempt: GateAttempt) -> GateRecord:
        """Decide the gate, once, and write its line."""
        record = self.recorder.record(attempt)
        self.verdicts[attempt.key] = record.verdict
        if record.verdict.supersedes_earlier and not attempt.gate.is_custom:
            self._facts[attempt.key] = record.facts
            if self.identity is None:
                # No later run may build on it; the rest of this phase may.
                self._verdicts_without_identity[attempt.key] = record.verdict
        self.current = None
        return record

    def record_failed_undo(self, drill_record: GateRecord, error: UndoFailedError) -> GateRecord:
        """A failed undo is a line of its own, beside its drill's."""
        record = build_undo_record(drill_record, error)
        self.records.append(record)
        self.write_log(LineKind.GATE, identity=self.identity, **record.to_fields())
        return record

    def close_log(self, status: int) -> None:
        """Record how the run ended."""
        self.status = status
        self.notes += attesting.describe_unused_statements(
            sorted(self.statements.keys() - self.used_statements), self.verdicts
        )
        if "client" in self.__dict__:
            self.notes += [
                *other_runs.describe_remote_drill(self),
                *self.client.list_login_noise_warnings(),
            ]
        counts = Counter(map(str, self.verdicts.values()))
        found = {each.value: counts[each] for each in Verdict if counts[each]}
        self.recorder.write_end(status=status, verdicts=found)
        if self.phase is not None or self.identity:
            self.send_log_anchor()
