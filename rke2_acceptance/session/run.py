"""The state of one run against one cluster: its client, its log and its verdicts so far."""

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
    "STOP: etcd was restored outside this log. Find out why, then re-run from phase B."
)


@dataclass
class Run:
    """The state of a run that executes gates or checks."""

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
    """The control-plane nodes recorded as applied earlier, or all once phase C has passed."""
    _namespaces_swept: bool = False

    def __post_init__(self) -> None:
        self.liveness, self.recorder = RunLock(self.ledger.folder, self.ledger.run), Recorder(self)

    @property
    def mode(self) -> str:
        """Return `lab` if the inventory is for a rehearsal, or else `real`."""
        return "lab" if self.cluster.rehearsal else "real"

    @cached_property
    def client(self) -> RemoteClient:
        """Return the client for the bastion connection, which is imported on first use."""
        from rke2_acceptance.session.connect import create_client

        return create_client(self.cluster, self.live)

    def send_log_anchor(self) -> None:
        """Store the last hash of a real cluster's log on the bastion, to make tampering evident."""
        bastion = self.cluster.bastion.name

        def send(command: str) -> None:
            request = HostCommand(bastion, command, self.cluster.limits.command)
            result = self.client.refresh([request])[request]
            if not isinstance(result, CommandResult):
                raise InconclusiveError("no response")
            if result.rc != 0:
                raise InconclusiveError(result.stderr_text or f"exited with status {result.rc}")

        try:
            if self.mode == "real":
                anchors.store_anchor_on_bastion(self.ledger, datetime.now(UTC), send)
        except (InconclusiveError, LedgerError) as error:
            self.add_note(f"{bastion} has no copy of the log's last hash: {error}")

    def add_note(self, text: str | None) -> None:
        """Add a note for the operator, unless it is empty or was already added."""
        if text and text not in self.notes:
            self.notes.append(text)

    def unlock(self) -> None:
        """Release the drill lock if this run holds it."""
        self.add_note(self.drills.release_lock())

    def close(self) -> None:
        """Release the lock and close the bastion connection, if there are any."""
        self.unlock()
        if "client" in self.__dict__:
            self.client.close()
        self.liveness.release()
        self.live.clear()

    def write_log(self, kind: LineKind, **fields: Any) -> bool:
        """Append a line to the log, and return whether that succeeded. A failure ends the run."""
        if self.log_error:
            return False
        try:
            self.ledger.append(kind, **fields)
        except LedgerError as error:
            self.log_error = str(error)
        return self.log_error is None

    def log_step(self, description: str, /, **fields: Any) -> bool:
        """Append a `step` line, optionally for a `gate`, and return whether that succeeded."""
        return self.write_log(LineKind.STEP, step=description, **{"gate": None} | fields)

    def record_fact(self, name: str, value: Any) -> None:
        """Add a fact to the running gate's log line and report."""
        if self.current is not None:
            self.current.facts[name] = value

    def begin_phase(self, phase: Phase) -> None:
        """Send the queries of the phase's selected gates in one batch, and identify the cluster.

        The first phase of a run also cleans up after dead runs.
        """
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
        namespace_requests = (
            () if self._namespaces_swept else objects.list_namespace_requests(phase, self.cluster)
        )
        self.client.send([*requests, *namespace_requests])
        if namespace_requests:
            self._namespaces_swept = True
            if objects.remove_leftover_namespaces(self):
                self.client.clear_cache()
                self.client.send(list(requests))
        if first:
            self.send_log_anchor()
        self.identify_cluster()
        if deviation := blocked.describe_order_deviation(self, phase):
            self.write_log(LineKind.DEVIATION, gate=phase.value, deviation=deviation)
            self.add_note(f"deviation: {deviation}")
        self.client.pop_evidence()
        self.live.clear()

    def identify_cluster(self) -> None:
        """Read the cluster's identity, so that records of another cluster do not count.

        Any control-plane node can provide it. The first is queried in the phase's batch, and the
        others only if that fails.
        """
        previous_identity, self.identity, self.identity_error = self.identity, None, None
        observer = Identity(self.cluster, self.client)
        for node in self.cluster.control_planes:
            try:
                self.identity = observer.cluster_id(node)
                self.identity_error = None
                break
            except InconclusiveError as error:
                self.identity_error = self.identity_error or str(error)
        node_summary = observer.get_node_summary() if self.identity else {}
        summary = {name: value for name, value in node_summary.items() if name != "revisions"}
        if (
            self.identity != previous_identity
            or self.identity_error
            or summary != self._cluster_summary
        ):
            self._verdicts_without_identity.clear()
            self.write_log(
                LineKind.IDENTITY,
                identity=self.identity,
                reason=self.identity_error,
                **node_summary,
            )
        self._cluster_summary, current = summary, self.ledger.read().current
        if current.manual_restore_line and current.manual_restore_line.run == self.ledger.run:
            self.add_note(_UNLOGGED_RESTORE_MESSAGE)
        self._earlier_records = records = dict(current.get_records(self.identity))
        self._facts = {key: record.facts for key, record in records.items()}
        applied = current.applied_servers if current.identity in {None, self.identity} else ()
        quorum = history.is_phase_satisfied(Phase.C, records, self.nodes_by_role)
        self.applied_before = frozenset(
            self.nodes_by_role[Role.CONTROL_PLANE] if quorum else applied
        )

    def require_statement(self) -> Attestation:
        """Return the running gate's attestation from this or an earlier run, and record it.

        Raises:
            InconclusiveError: There is no attestation.
        """
        assert self.current is not None
        gate = self.current.gate
        statement = self.statements.get(gate.id) or attesting.get_recorded_statement(
            self._earlier_records.get(gate.id)
        )
        if adopted := self.adoption.get(gate.id):
            statement, self.current.facts["adopted"] = adopted.statement, adopted.details
        elif gate.id not in self.statements and (details := self.get_fact(gate.id, "adopted")):
            self.current.facts["adopted"] = details
        if statement is None:
            raise attesting.missing_statement_error(gate)
        self.current.attested = True
        self.current.facts[ATTESTATION_FACT] = statement.to_log_fields()
        return statement

    def is_attested_instead_of_run(self, gate: Gate) -> bool:
        """Return whether the gate is attested as done before this log began, and is not run."""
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
            self.effective_verdicts.get(gate_id) is Verdict.ATTESTED for gate_id in gate.depends_on
        )

    def get_fact(self, key: str, name: str) -> Any:
        """Return a fact from the gate's latest record for this cluster, or None."""
        return self._facts.get(key, {}).get(name)

    @property
    def effective_verdicts(self) -> dict[str, Verdict]:
        """Return the current verdict for each gate key, from the log and from this run."""
        logged = {
            key: record.verdict
            for key, record in self.ledger.read().current.get_records(self.identity).items()
            if is_verdict_reusable(record.gate) or record.run == self.ledger.run
        }
        return logged | self._verdicts_without_identity

    @cached_property
    def nodes_by_role(self) -> dict[str, list[str]]:
        """Return the inventory's node names by role."""
        return group_nodes_by_role(self.cluster)

    @property
    def gate_statuses(self) -> StatusEvaluator:
        """Return an evaluator that says which verdicts are no longer valid, and why."""
        return StatusEvaluator(self.ledger.read(), self.nodes_by_role)

    def is_in_drill(self) -> bool:
        """Return whether the running test is an authorized and admitted drill."""
        return self.current is not None and self.current.drill_admitted

    def finish_gate(self, attempt: GateAttempt) -> GateRecord:
        """Decide the gate's verdict, write it to the log, and return the record."""
        record = self.recorder.record(attempt)
        self.verdicts[attempt.key] = record.verdict
        if record.verdict.supersedes_earlier and not attempt.gate.is_custom:
            self._facts[attempt.key] = record.facts
            if self.identity is None:
                # The rest of this phase may rely on this verdict, but no later run may.
                self._verdicts_without_identity[attempt.key] = record.verdict
        self.current = None
        return record

    def record_failed_undo(self, drill_record: GateRecord, error: UndoFailedError) -> GateRecord:
        """Log a failed undo as a separate record after that of its drill, and return it."""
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
        totals = {verdict.value: counts[verdict] for verdict in Verdict if counts[verdict]}
        self.recorder.write_end(status=status, verdicts=totals)
        if self.phase is not None or self.identity:
            self.send_log_anchor()
