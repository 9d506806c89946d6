"""What the log says today: the record of each gate that still counts.

A cluster's identity is a SHA-256 over the server CA and the UID of namespace kube-system. A gate's
line carries the one it was decided for: null if there was no cluster yet, or none could be read.
The first `identity` line binds the log, and the records with null before it, to that cluster.

What is not `Gate.about_cluster` needs no identity: it counts with null, through a restore, and
while the cluster cannot be identified, so that phase B can be asked what is wrong with it.
"""

import re
from collections.abc import Callable, Mapping

from rke2_acceptance import gates
from rke2_acceptance.applylog.canonical import JSON
from rke2_acceptance.applylog.record import GateRecord, Kind, Line, names_in, table_in
from rke2_acceptance.inventory.verdicts import Verdict

RESTORE = "F6-3"
PLAN = "F0.plan"
APPLY = "F0.apply"
_RECALLABLE = frozenset(gate.id for gate in gates.GATES if gate.recallable)
_ADOPTABLE = frozenset(gate.id for gate in gates.GATES if gate.adoptable)
_PAST = _RECALLABLE | {"E.1"} | {e.id for e in gates.of_phase(gates.Phase.F6) if not e.bars}


class Book:
    """The bound identity, and what counts for it; `across` restores, what was shown on a day."""

    def __init__(self, *, across: bool = False) -> None:
        self.across = across
        self.bound: str | None = None
        self.records: dict[str, GateRecord] = {}  # by key, what counts
        self.void: dict[str, GateRecord] = {}  # what counted once, and was not decided since
        self.seen = 0  # the last line that speaks of the bound identity
        self.lost: Line | None = None  # the last identity line, if it could name none
        self.plans: dict[str, str] = {}  # by gate, the SHA-256 of the plan that it is about
        self._new_cluster()

    def _new_cluster(self) -> None:
        self.applied: set[str] = set()  # every control plane that a record found applied
        self.joined: dict[str, int] = {}  # by node, the first line in which a gate of its own held
        self.running = False  # workers were registered when it was last seen
        self.restored: Line | None = None  # the reset of the last restore
        self.by_hand: Line | None = None  # the line that showed the last restore made by hand
        self._members: Mapping[str, JSON] = {}
        self._revisions: Mapping[str, JSON] = {}

    def latest(self, identity: str | None) -> dict[str, GateRecord]:
        """By key, the records of the cluster that has this identity now; None if it has none."""
        if self.bound in {None, identity}:
            return self.records
        if identity:
            return {}
        return {key: each for key, each in self.records.items() if _not_of_the_cluster(each)}

    def read(self, line: Line, record: GateRecord | None) -> None:
        """Take the next line in, and what it says of a gate."""
        if line.kind is Kind.IDENTITY:
            self._identified(line)
        elif line.kind is Kind.STEP and line.fields.get("stales") is True:
            # A restore's reset: the cluster that answers afterwards was put together anew.
            self.restored, self._members, self._revisions = line, {}, {}
            if not self.across:
                self._forget(_not_of_the_cluster)
        elif line.kind is Kind.LATCH and line.fields.get("voids") is True:
            # Its gate has just seen something; a killed run never writes the gate's own line.
            gate, of = line.fields.get("gate"), line.fields.get("identity")
            if isinstance(gate, str) and gate in self.records and of in (None, self.bound):
                self.void[gate] = self.records.pop(gate)
        elif record:
            self._record(record)
        if self.bound and line.fields.get("identity") == self.bound:
            self.seen = line.seq

    def _identified(self, line: Line) -> None:
        found = identity_of(line)
        self.lost = line if self.bound and not found else None
        if not found:
            return
        if self.bound not in {None, found} and line.fields.get("drill") != RESTORE:
            # Void for good: a machine that was rolled back is not the machine that was judged.
            # What was looked at since the old cluster was last seen was meant for the new one.
            self._forget(lambda each: _not_of_the_cluster(each) and (each.seq or 0) > self.seen)
            self._new_cluster()
        self.bound = found
        self.running = bool(line.fields.get("workers", self.running))
        self._compare(line)

    def _compare(self, line: Line) -> None:
        """A restore by hand keeps the identity, but renames every member or lowers every revision.

        It voids what was measured; once workers have joined, not what can never be done again.
        """
        members, revisions = (table_in(line.fields.get(key)) for key in ("members", "revisions"))
        renamed = [members.get(node, name) != name for node, name in self._members.items()]
        lower = [_lower(revisions.get(node), was) for node, was in self._revisions.items()]
        if (renamed and all(renamed)) or (lower and all(lower)):
            self.by_hand, self._members = line, {}
            self._forget(
                lambda each: _not_of_the_cluster(each) or (self.running and each.gate in _PAST)
            )
        # The first name stays: the members of a restore get their new ones one after the other.
        self._members = {**members, **self._members}
        self._revisions = revisions or self._revisions

    def _forget(self, keeps: Callable[[GateRecord], bool]) -> None:
        kept = {key: record for key, record in self.records.items() if keeps(record)}
        self.void |= {key: each for key, each in self.records.items() if key not in kept}
        self.records = kept

    def _record(self, record: GateRecord) -> None:
        if not record.verdict.supersedes or record.identity not in {None, self.bound}:
            return
        # Nobody knows of which cluster it speaks: it can only make things worse.
        unidentified = record.identity is None and self.bound and not _not_of_the_cluster(record)
        if unidentified and record.verdict.satisfies:
            return
        if _recalled(record) and measured(self.records.get(record.key)):
            return
        self.void.pop(record.key, None)
        self.records[record.key] = record
        self.applied |= names_in(record.facts.get("applied"))
        if record.node and record.verdict is Verdict.PASS:
            self.joined.setdefault(record.node, record.seq or 0)
            self.running |= record.gate == "D.1"
        if record.gate == PLAN and (found := re.search("[0-9a-f]{64}", str(record.facts))):
            self.plans[PLAN] = found[0]
        elif record.gate == APPLY:
            self.plans[APPLY] = self.plans.get(PLAN, "")


def identity_of(line: Line) -> str | None:
    """What an `identity` line says; None for every other line."""
    found = line.fields.get("identity")
    return found if line.kind is Kind.IDENTITY and isinstance(found, str) else None


def _not_of_the_cluster(record: GateRecord) -> bool:
    return not gates.about_cluster(record.gate)


def _recalled(record: GateRecord) -> bool:
    """A statement that something was done before the log existed."""
    stated = record.verdict is Verdict.ATTESTED and record.gate in _RECALLABLE
    return stated or (bool(record.adopted) and record.gate in _ADOPTABLE)


def measured(record: GateRecord | None) -> bool:
    """Whether the gate was really tried; release 0.1 logged some that were not as UNKNOWN."""
    if record is None or record.verdict not in {Verdict.PASS, Verdict.FAIL, Verdict.UNKNOWN}:
        return False
    return not record.summary.startswith(("skipped without", "the log knows of no restore"))


def _lower(now: JSON, before: JSON) -> bool:
    return isinstance(now, int) and isinstance(before, int) and now < before
