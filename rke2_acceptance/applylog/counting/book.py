"""What the log says today: the record of each gate that still counts.

Identity of a cluster: a SHA-256 over the server CA and the UID of namespace kube-system. A gate's
line carries the one it was decided for, null when there was no cluster yet or none could be read.
An `identity` line says that one was seen.

- The first identity line binds: records with null before it become records of that cluster.
- An identity line with another SHA-256 is a change: everything recorded before it is void for
  good, also if the old identity comes back (a machine that was rolled back is not the machine that
  was judged). Only a line that names the restore drill (`drill: F6-3`) binds anew without voiding.
- Once bound, a record with null was made while the cluster could not be identified. It can only
  make things worse: its FAIL and UNKNOWN supersede, its PASS does not count, for nobody knows of
  which cluster it speaks. A record with another identity than the bound one speaks of none.
- A statement that a drill was done before the log existed never supersedes one that was measured.
- The reset of a restore (its `step` line has `stales`) voids what was recorded before it: the
  cluster that answers afterwards was put together anew.
- A `latch` line with `voids` was written because of what its gate has just seen, before the gate's
  own line, which a killed run never wrote: what the gate said earlier is void.
- While the cluster cannot be identified, or has another identity than the bound one, nothing
  recorded earlier counts. Once the bound one is read again, it counts again.
- What is not about the cluster (`Gate.about_cluster`: the controller's files, the inventory, what
  people state) needs no identity: its record counts with null, through a restore, and while the
  cluster cannot be identified, so that phase B can be asked what is wrong with it. Another cluster
  voids it like all else, unless it was recorded since the old one was last seen: then it was
  looked at for the new one.
- A restore made by hand keeps the identity. It shows in the `identity` lines: every etcd member has
  another name, or every revision is lower. It voids what was measured; once workers have joined,
  not what can never be done again.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rke2_acceptance import gates
from rke2_acceptance.applylog.record import GateRecord, Kind, Line
from rke2_acceptance.applylog.visible import one_line
from rke2_acceptance.inventory.verdicts import Verdict

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.applylog.canonical import JSON

RESTORE: Final = "F6-3"
PLAN: Final = "F0.plan"
APPLY: Final = "F0.apply"
_RECALLABLE: Final = frozenset(gate.id for gate in gates.GATES if gate.recallable)
_ADOPTABLE: Final = frozenset(gate.id for gate in gates.GATES if gate.adoptable)
_PAST: Final = frozenset(
    gate.id
    for gate in gates.GATES
    if gate.recallable or gate.id == "E.1" or (gate.phase is gates.Phase.F6 and not gate.bars)
)


@dataclass(slots=True)
class Book:
    """The log as read: the bound identity, and what counts for it.

    Attributes:
        across: a restore voids nothing: for what was shown on a day, not for what may be built on.
        bound: the identity that the log is bound to; None before any was seen.
        records: by key, what counts.
        void: by key, what counted until another cluster stood in its place, or a restore was made,
            and was not decided since.
        applied: every control plane that a record of this cluster found applied.
        seen: number of the last line that speaks of the bound identity.
        restored: the line with which the last restore's reset began.
        lost: the identity line that says that the bound cluster could not be identified, if it is
            the last one.
        joined: by node, the first line in which a gate of its own held.
        running: workers were registered when the cluster was last seen.
        by_hand: the identity line that showed the last restore made by hand.
        plans: the SHA-256 of the plan that F0.plan judged last, and of the one F0.apply is about.
    """

    across: bool = False
    bound: str | None = None
    records: dict[str, GateRecord] = field(default_factory=dict)
    void: dict[str, GateRecord] = field(default_factory=dict)
    applied: set[str] = field(default_factory=set)
    seen: int = 0
    restored: Line | None = None
    lost: Line | None = None
    joined: dict[str, int] = field(default_factory=dict)
    running: bool = False
    by_hand: Line | None = None
    plans: dict[str, str] = field(default_factory=dict)
    _members: Mapping[str, JSON] = field(default_factory=dict)
    _revisions: Mapping[str, JSON] = field(default_factory=dict)

    def latest(self, identity: str | None) -> dict[str, GateRecord]:
        """By key, the records of the cluster that has this identity now; None if it has none.

        UNAUTHORIZED and BLOCKED say nothing and are never among them.
        """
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
            self.restored, self._members, self._revisions = line, {}, {}
            if not self.across:
                self._forget(_not_of_the_cluster)
        elif line.kind is Kind.LATCH and line.fields.get("voids") is True:
            self._latched(line)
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
            self._forget(self._since_seen)
            self.applied.clear()
            self.joined.clear()
            self.restored = self.by_hand = None
            self.running, self._members, self._revisions = False, {}, {}
        self.bound = found
        self.running = bool(line.fields.get("workers", self.running))
        self._compare(line)

    def _compare(self, line: Line) -> None:
        members, revisions = (_table(line.fields.get(key)) for key in ("members", "revisions"))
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

    def _latched(self, line: Line) -> None:
        gate, of = line.fields.get("gate"), line.fields.get("identity")
        if isinstance(gate, str) and gate in self.records and of in {None, self.bound}:
            self.void[gate] = self.records.pop(gate)

    def _since_seen(self, record: GateRecord) -> bool:
        return _not_of_the_cluster(record) and (record.seq or 0) > self.seen

    def _forget(self, keeps: Callable[[GateRecord], bool]) -> None:
        kept = {key: record for key, record in self.records.items() if keeps(record)}
        self.void |= {key: each for key, each in self.records.items() if key not in kept}
        self.records = kept

    def _record(self, record: GateRecord) -> None:
        if not record.verdict.supersedes or record.identity not in {None, self.bound}:
            return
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
    stated = record.verdict is Verdict.ATTESTED
    return (stated and record.gate in _RECALLABLE) or (
        bool(record.adopted) and record.gate in _ADOPTABLE
    )


def measured(record: GateRecord | None) -> bool:
    """Whether the gate was really tried; release 0.1 logged some that were not as UNKNOWN."""
    if record is None or record.summary.startswith(
        ("skipped without", "the log knows of no restore")
    ):
        return False
    return record.verdict in {Verdict.PASS, Verdict.FAIL, Verdict.UNKNOWN}


def names_in(value: object) -> set[str]:
    """The names in a field that should be a list of them."""
    named = value if isinstance(value, list) else ()
    return {one_line(name) for name in named if isinstance(name, str)}


def _table(value: JSON) -> Mapping[str, JSON]:
    return value if isinstance(value, dict) else {}


def _lower(now: JSON, before: JSON) -> bool:
    return isinstance(now, int) and isinstance(before, int) and now < before
