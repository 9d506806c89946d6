"""One run against one cluster: what it asks with, what it records, what stands so far."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog import anchors
from rke2_acceptance.applylog.alive import Life
from rke2_acceptance.applylog.counting import history
from rke2_acceptance.applylog.counting.standing import Counting
from rke2_acceptance.applylog.describe import STATEMENT
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.record import GateRecord, Kind
from rke2_acceptance.asking.requests import HostCommand, Output
from rke2_acceptance.asking.waits import Patience
from rke2_acceptance.gates import Phase, carries
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.inventory.verdicts import Undecided, Verdict
from rke2_acceptance.session.batch import asked_ahead
from rke2_acceptance.session.health.recorder import Recorder
from rke2_acceptance.session.leftovers import objects, other_runs, unfinished_drills
from rke2_acceptance.session.order import attesting, blocked
from rke2_acceptance.session.order.prerequisites import by_role
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.records import record_of_undo
from rke2_acceptance.subjects.nodes.identity import Identity, asked_first

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.applylog.ledger import Ledger
    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.drills.recovery import UndoFailed
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.inventory.statements import Statement
    from rke2_acceptance.reach.asker import RemoteAsker
    from rke2_acceptance.session.arguments.adoption import Adopted
    from rke2_acceptance.session.changes.drills import Drilling
    from rke2_acceptance.session.outcomes import Attempt

_BY_HAND = "STOP: etcd was restored outside this log. Find out why, then ask again from phase B."


@dataclass
class Run:
    """State of a run in which gates are decided."""

    cluster: Cluster
    ledger: Ledger
    selected: list[tuple[Gate, Node | None, str]]
    operator: str
    command: str = "pytest"
    live: LiveLine = field(default_factory=LiveLine)
    patience: Patience = field(default_factory=Patience)
    verdicts: dict[str, Verdict] = field(default_factory=dict)
    records: list[GateRecord] = field(default_factory=list)
    stated: dict[str, Statement] = field(default_factory=dict)
    adoption: dict[str, Adopted] = field(default_factory=dict)
    kept: set[str] = field(default_factory=set)
    drilling: Drilling = field(init=False)
    life: Life = field(init=False)
    recorder: Recorder = field(init=False)
    notes: list[str] = field(default_factory=list)
    told: int = 0
    status: int = 0
    failed_on_warnings: bool = False
    current: Attempt | None = None
    phase: Phase | None = None
    broken_log: str | None = None
    failed_undo: GateRecord | None = None
    identity: str | None = None
    no_identity: str | None = None
    _census: dict[str, Any] = field(default_factory=dict)
    _unidentified: dict[str, Verdict] = field(default_factory=dict)
    _earlier: Mapping[str, GateRecord] = field(default_factory=dict)
    _facts: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    applied_before: frozenset[str] = frozenset()
    """Control planes recorded as applied earlier; all of them once phase C passed."""
    _swept: bool = False

    def __post_init__(self) -> None:
        self.life, self.recorder = Life(self.ledger.folder, self.ledger.run), Recorder(self)

    @property
    def mode(self) -> str:
        """`lab` for a rehearsal's inventory, else `real`."""
        return "lab" if self.cluster.rehearsal else "real"

    @cached_property
    def asker(self) -> RemoteAsker:
        """The one bastion connection; importing it is left until something is asked."""
        from rke2_acceptance.session.connect import connect

        return connect(self.cluster, self.live)

    def anchor(self) -> None:
        """Keep a real log's head on the bastion, where the log's writer cannot change it."""
        bastion = self.cluster.bastion.name

        def send(command: str) -> None:
            request = HostCommand(bastion, command, self.cluster.limits.command)
            answer = self.asker.refresh([request])[request]
            if not isinstance(answer, Output):
                raise Undecided("no answer")
            if answer.rc != 0:
                raise Undecided(answer.complaint or f"exit {answer.rc}")

        try:
            if self.mode == "real":
                anchors.send(self.ledger, datetime.now(UTC), send)
        except (Undecided, LedgerError) as error:
            self.note(f"{bastion} has no copy of the log's last hash: {error}")

    def note(self, text: str | None) -> None:
        """Tell the operator, once."""
        if text and text not in self.notes:
            self.notes.append(text)

    def unlock(self) -> None:
        """Release the lock, if this run has it."""
        self.note(self.drilling.end())

    def close(self) -> None:
        """Release the lock and close the bastion connection, if there are any."""
        self.unlock()
        if "asker" in self.__dict__:
            self.asker.close()
        self.life.end()
        self.live.clear()

    def write(self, kind: Kind, **fields: Any) -> bool:
        """Append a line; a log that cannot be written ends the run, whatever else happens."""
        if self.broken_log:
            return False
        try:
            self.ledger.append(kind, **fields)
        except LedgerError as error:
            self.broken_log = str(error)
        return self.broken_log is None

    def step(self, what: str, /, **fields: Any) -> bool:
        """Append a `step` line, of no gate unless one is named."""
        return self.write(Kind.STEP, step=what, **{"gate": None} | fields)

    def record(self, name: str, value: Any) -> None:
        """Put a fact into the running gate's line and report."""
        if self.current is not None:
            self.current.facts[name] = value

    def begin_phase(self, phase: Phase) -> None:
        """Ask everything the phase's selected gates need, at once, and see which cluster it is."""
        first, self.phase = self.phase is None, phase
        self.patience.renew()
        self.asker.forget()
        if first:
            unfinished_drills.tell(self)
            objects.sweep_secrets(self)
        requests: dict[Request, None] = dict.fromkeys(asked_first(self.cluster))
        for gate, node, _ in self.selected:
            if gate.phase is phase:
                requests |= dict.fromkeys(asked_ahead(gate, node, self.cluster))
        sweeps = () if self._swept else objects.namespace_requests(phase, self.cluster)
        self.asker.ask([*requests, *sweeps])
        if sweeps:
            self._swept = True
            if objects.sweep_namespaces(self):
                self.asker.forget()
                self.asker.ask(list(requests))
        if first:
            self.anchor()
        self.identify()
        if why := blocked.deviation(self, phase):
            self.write(Kind.DEVIATION, gate=phase.value, deviation=why)
            self.note(f"deviation: {why}")
        self.asker.used()
        self.live.clear()

    def identify(self) -> None:
        """Bind the run to the cluster it sees; what was recorded of another one does not count.

        Any control plane can tell: the first one is asked with the batch, the others only when it
        could not be asked.
        """
        before, self.identity, self.no_identity = self.identity, None, None
        observer = Identity(self.cluster, self.asker)
        for node in self.cluster.control_planes:
            try:
                self.identity = observer.of_cluster(node)
                self.no_identity = None
                break
            except Undecided as error:
                self.no_identity = self.no_identity or str(error)
        seen = observer.census() if self.identity else {}
        census = {name: each for name, each in seen.items() if name != "revisions"}
        if self.identity != before or self.no_identity or census != self._census:
            self._unidentified.clear()
            self.write(Kind.IDENTITY, identity=self.identity, reason=self.no_identity, **seen)
        self._census, book = census, self.ledger.read().now
        if book.by_hand and book.by_hand.run == self.ledger.run:
            self.note(_BY_HAND)
        self._earlier = records = dict(book.latest(self.identity))
        self._facts = {key: record.facts for key, record in records.items()}
        applied = book.applied if book.bound in {None, self.identity} else ()
        quorum = history.passed(Phase.C, records, self.nodes)
        self.applied_before = frozenset(self.nodes[Role.CONTROL_PLANE] if quorum else applied)

    def statement(self) -> Statement:
        """What a named human states of the running gate, now or earlier; else undecided."""
        assert self.current is not None
        gate = self.current.gate
        found = self.stated.get(gate.id) or attesting.earlier(self._earlier.get(gate.id))
        if adopted := self.adoption.get(gate.id):
            found, self.current.facts["adopted"] = adopted.statement, adopted.details
        elif gate.id not in self.stated and (details := self.fact(gate.id, "adopted")):
            self.current.facts["adopted"] = details
        if found is None:
            raise attesting.missing(gate)
        self.current.attested = True
        self.current.facts[STATEMENT] = found.fields()
        return found

    def recalls(self, gate: Gate) -> bool:
        """Whether it was done before this log existed, is stated so, and is not done now."""
        if gate.id in self.adoption:
            return gate.adoptable
        if not gate.recallable or self.drilling.means(gate):
            return False
        if not (gate.id in self.stated or attesting.earlier(self._earlier.get(gate.id))):
            return False
        return gate.drill or all(self.standing.get(each) is Verdict.ATTESTED for each in gate.after)

    def fact(self, key: str, name: str) -> Any:
        """What the last record of that gate, of this cluster, says; None if it says nothing."""
        return self._facts.get(key, {}).get(name)

    @property
    def standing(self) -> dict[str, Verdict]:
        """What the log and this run say of each gate now."""
        logged = {
            key: record.verdict
            for key, record in self.ledger.read().now.latest(self.identity).items()
            if carries(record.gate) or record.run == self.ledger.run
        }
        return logged | self._unidentified

    @cached_property
    def nodes(self) -> dict[str, list[str]]:
        """The inventory's node names by role."""
        return by_role(self.cluster)

    @property
    def counting(self) -> Counting:
        """Says which of those verdicts no longer count, and why."""
        return Counting(self.ledger.read(), self.nodes)

    def in_drill(self) -> bool:
        """Whether what runs now is a drill, authorized and admitted."""
        return self.current is not None and self.current.admitted

    def finish(self, attempt: Attempt) -> GateRecord:
        """Decide the gate, once, and write its line."""
        record = self.recorder.record(attempt)
        self.verdicts[attempt.key] = record.verdict
        if record.verdict.supersedes and not attempt.gate.own:
            self._facts[attempt.key] = record.facts
            if self.identity is None:
                # No later run may build on it; the rest of this phase may.
                self._unidentified[attempt.key] = record.verdict
        self.current = None
        return record

    def finish_undo(self, decided: GateRecord, failed: UndoFailed) -> GateRecord:
        """A failed undo is a line of its own, beside its drill's."""
        record = record_of_undo(decided, failed)
        self.records.append(record)
        self.write(Kind.GATE, identity=self.identity, **record.fields())
        return record

    def close_log(self, status: int) -> None:
        """Record how the run ended."""
        self.status = status
        self.notes += attesting.not_used(sorted(self.stated.keys() - self.kept), self.verdicts)
        if "asker" in self.__dict__:
            self.notes += [*other_runs.describe_remote_drill(self), *self.asker.noise()]
        counts = Counter(map(str, self.verdicts.values()))
        found = {each.value: counts[each] for each in Verdict if counts[each]}
        self.recorder.write_end(status=status, verdicts=found)
        if self.phase is not None or self.identity:
            self.anchor()
