"""The state of one run against one cluster: its client, its log and its verdicts so far."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cached_property
from typing import Any

from rke2_acceptance.cluster.queries.polling import SharedTimeouts
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.procedures.gates import build_graph, group_nodes_by_role, is_verdict_reusable
from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator
from rke2_acceptance.session.order.prerequisite_cache import PrerequisiteCache
from rke2_acceptance.session.output.live import LiveLine
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.common.findings.attestations import Attestation
lazy from rke2_acceptance.procedures.gates import Gate
lazy from rke2_acceptance.procedures.model.gate import Step
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.records.applylog.ledger import Ledger
lazy from rke2_acceptance.session.arguments.adoption import AdoptedGate
lazy from rke2_acceptance.session.changes.drill_activity import DrillActivity
lazy from rke2_acceptance.session.connect import create_client
lazy from rke2_acceptance.session.outcomes import GateAttempt


@dataclass
class RunState:
    """What the parts of the session share during a run. `Run` adds the steps of the run."""

    cluster: Cluster
    ledger: Ledger
    selected: list[tuple[Gate, Node | None, str]]
    operator: str
    command: str = "pytest"
    left_out: list[str] = field(default_factory=list)
    live: LiveLine = field(default_factory=LiveLine)
    timeouts: SharedTimeouts = field(default_factory=SharedTimeouts)
    verdicts: dict[str, Verdict] = field(default_factory=dict)
    records: list[GateRecord] = field(default_factory=list)
    statements: dict[str, Attestation] = field(default_factory=dict)
    withdrawals: dict[str, Attestation] = field(default_factory=dict)
    adoption: dict[str, AdoptedGate] = field(default_factory=dict)
    used_statements: set[str] = field(default_factory=set)
    notes: list[str] = field(default_factory=list)
    prerequisite_cache: PrerequisiteCache = field(default_factory=PrerequisiteCache)
    printed_note_count: int = 0
    status: int = 0
    failed_on_warnings: bool = False
    current: GateAttempt | None = None
    drill_activity: DrillActivity | None = None
    """What the running drill has done so far, if it is a user's."""
    phase: Step | None = None
    log_error: str | None = None
    failed_undo: GateRecord | None = None
    identity: str | None = None
    identity_error: str | None = None
    _cluster_summary: dict[str, Any] = field(default_factory=dict)
    _verdicts_without_identity: dict[str, Verdict] = field(default_factory=dict)
    _earlier_records: Mapping[str, GateRecord] = field(default_factory=dict)
    _facts: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    applied_before: frozenset[str] = frozenset()
    """The servers recorded as applied earlier, or all once they have joined."""
    _namespaces_swept: bool = False
    failed_drill: GateRecord | None = None
    """The first drill of this run that has started and has not passed."""
    not_due: dict[str, str] = field(default_factory=dict)
    """The earlier verdict and its date for each selected drill that is already done."""

    @property
    def mode(self) -> str:
        """Return `lab` if the inventory is for a rehearsal, or else `real`."""
        return "lab" if self.cluster.rehearsal else "real"

    @property
    def selected_ids(self) -> set[str]:
        """Return the ids of the selected gates."""
        return {gate.id for gate, _, _ in self.selected}

    @cached_property
    def client(self) -> RemoteClient:
        """Return the client for the bastion connection, which is imported on first use."""
        return create_client(self.cluster, self.live)

    def run_on_admin_host(self, command: str) -> str:
        """Run a command on the admin host and return its output, or raise `InconclusiveError`."""
        request = HostCommand(self.cluster.admin_host, command, self.cluster.limits.command)
        result = self.client.refresh([request])[request]
        if not isinstance(result, CommandResult):
            raise InconclusiveError(getattr(result, "reason", "no response"))
        if result.rc != 0:
            raise InconclusiveError(result.stderr_text or f"exited with status {result.rc}")
        return result.text

    def send_log_anchor(self) -> None:
        """Store the last hash of a real cluster's log on the bastion, to make tampering evident."""
        bastion = self.cluster.admin_host
        try:
            # A run without an inventory leaves nothing behind on the cluster.
            if self.mode == "real" and not (self.cluster.discovered or self.cluster.is_api_only):
                now = datetime.now(UTC)
                anchors.store_anchor_on_bastion(self.ledger, now, self.run_on_admin_host)
        except (InconclusiveError, LedgerError) as error:
            self.add_note(f"{bastion} has no copy of the log's last hash: {error}")

    def add_note(self, text: str | None) -> None:
        """Add a note for the operator, unless it is empty or was already added."""
        if text and text not in self.notes:
            self.notes.append(text)

    def write_log(self, kind: LineKind, **fields: Any) -> bool:
        """Append a line to the log, and return whether every line so far was written.

        A failure ends the run and refuses further faults. Later lines are still tried, because an
        undo and a verdict fit into the log's reserve.
        """
        try:
            self.ledger.append(kind, **fields)
        except LedgerError as error:
            self.log_error = self.log_error or str(error)
        return self.log_error is None

    def log_step(self, description: str, /, **fields: Any) -> bool:
        """Append a `step` line, optionally for a `gate`, and return whether that succeeded."""
        if self.drill_activity:
            self.drill_activity.record_step(description)
        return self.write_log(LineKind.STEP, step=description, **{"gate": None} | fields)

    def record_fact(self, name: str, value: Any) -> None:
        """Add a fact to the running gate's log line and report."""
        if self.current is not None:
            self.current.facts[name] = value

    def get_fact(self, key: str, name: str) -> Any:
        """Return a fact from the gate's latest record for this cluster, or None."""
        return self._facts.get(key, {}).get(name)

    @property
    def effective_verdicts(self) -> dict[str, Verdict]:
        """Return the current verdict for each gate key, from the log and from this run."""
        logged = self.ledger.read().current.records
        return self.get_verdicts([*logged, *self._verdicts_without_identity])

    def get_verdicts(self, keys: Iterable[str]) -> dict[str, Verdict]:
        """Return the part of `effective_verdicts` that is about these keys."""
        records = self.ledger.read().current.get_records(self.identity)
        verdicts = {}
        for key in keys:
            record = records.get(key)
            if key in self._verdicts_without_identity:
                verdicts[key] = self._verdicts_without_identity[key]
            elif record and (record.run == self.ledger.run or is_verdict_reusable(record.gate)):
                verdicts[key] = record.verdict
        return verdicts

    @cached_property
    def nodes_by_role(self) -> dict[str, list[str]]:
        """Return the inventory's node names by role."""
        return group_nodes_by_role(self.cluster)

    @cached_property
    def graph(self) -> TaskGraph:
        """Return the tasks of the cluster's procedure."""
        return build_graph(self.cluster)

    def find_skippable_step(self, phase: Step) -> tuple[Step, str] | None:
        """Return an earlier phase for which this one need not wait, and the deviation to log."""
        return self.graph.rules.find_skippable_step(
            phase,
            is_adopted=lambda: self.gate_statuses.is_adopted,
            has_verdict=lambda key: key in self.get_verdicts([key]),
        )

    @property
    def gate_statuses(self) -> StatusEvaluator:
        """Return an evaluator that says which verdicts are no longer valid, and why."""
        return StatusEvaluator(self.ledger.read(), self.graph)

    def is_in_drill(self) -> bool:
        """Return whether the running test is an authorized and admitted drill."""
        return self.current is not None and self.current.drill_admitted
