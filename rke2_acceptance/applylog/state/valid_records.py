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
from rke2_acceptance.applylog.canonical_json import JSON
from rke2_acceptance.applylog.record import (
    GateRecord,
    LineKind,
    LogLine,
    dict_or_empty,
    parse_name_set,
)
from rke2_acceptance.inventory.verdicts import Verdict

RESTORE_GATE = "F6-3"
PLAN_GATE = "F0.plan"
APPLY_GATE = "F0.apply"
_RETROACTIVE_GATES = frozenset(gate.id for gate in gates.GATES if gate.attestable_retroactively)
_ADOPTABLE_GATES = frozenset(gate.id for gate in gates.GATES if gate.adoptable)
_UNREPEATABLE_GATES = (
    _RETROACTIVE_GATES
    | {"E.1"}
    | {e.id for e in gates.list_phase_gates(gates.Phase.F6) if not e.blocks_next_phase}
)


class ValidRecords:
    """The bound identity, and what counts for it; `across_restores` restores, what was shown on a day."""

    def __init__(self, *, across_restores: bool = False) -> None:
        self.across_restores = across_restores
        self.identity: str | None = None
        self.records: dict[str, GateRecord] = {}  # by key, what counts
        self.invalidated: dict[str, GateRecord] = {}  # what counted once, and was not decided since
        self.last_identified_seq = 0  # the last line that speaks of the bound identity
        self.unidentified_line: LogLine | None = (
            None  # the last identity line, if it could name none
        )
        self.plan_digests: dict[str, str] = {}  # by gate, the SHA-256 of the plan that it is about
        self._reset_cluster_state()

    def _reset_cluster_state(self) -> None:
        self.applied_servers: set[str] = set()  # every control plane that a record found applied
        self.join_seqs: dict[
            str, int
        ] = {}  # by node, the first line in which a gate of its own held
        self.has_workers = False  # workers were registered when it was last seen
        self.restore_line: LogLine | None = None  # the reset of the last restore
        self.manual_restore_line: LogLine | None = (
            None  # the line that showed the last restore made by hand
        )
        self._members: Mapping[str, JSON] = {}
        self._revisions: Mapping[str, JSON] = {}

    def get_records(self, identity: str | None) -> dict[str, GateRecord]:
        """By key, the records of the cluster that has this identity now; None if it has none."""
        if self.identity in {None, identity}:
            return self.records
        if identity:
            return {}
        return {key: each for key, each in self.records.items() if _is_cluster_independent(each)}

    def add_line(self, line: LogLine, record: GateRecord | None) -> None:
        """Take the next line in, and what it says of a gate."""
        if line.kind is LineKind.IDENTITY:
            self._update_identity(line)
        elif line.kind is LineKind.STEP and line.fields.get("stales") is True:
            # A restore's reset: the cluster that answers afterwards was put together anew.
            self.restore_line, self._members, self._revisions = line, {}, {}
            if not self.across_restores:
                self._invalidate_records(_is_cluster_independent)
        elif line.kind is LineKind.LATCH and line.fields.get("voids") is True:
            # Its gate has just seen something; a killed run never writes the gate's own line.
            gate, of = line.fields.get("gate"), line.fields.get("identity")
            if isinstance(gate, str) and gate in self.records and of in (None, self.identity):
                self.invalidated[gate] = self.records.pop(gate)
        elif record:
            self._add_record(record)
        if self.identity and line.fields.get("identity") == self.identity:
            self.last_identified_seq = line.seq

    def _update_identity(self, line: LogLine) -> None:
        found = get_line_identity(line)
        self.unidentified_line = line if self.identity and not found else None
        if not found:
            return
        if self.identity not in {None, found} and line.fields.get("drill") != RESTORE_GATE:
            # Void for good: a machine that was rolled back is not the machine that was judged.
            # What was looked at since the old cluster was last seen was meant for the new one.
            self._invalidate_records(
                lambda each: (
                    _is_cluster_independent(each) and (each.seq or 0) > self.last_identified_seq
                )
            )
            self._reset_cluster_state()
        self.identity = found
        self.has_workers = bool(line.fields.get("workers", self.has_workers))
        self._detect_manual_restore(line)

    def _detect_manual_restore(self, line: LogLine) -> None:
        """A restore by hand keeps the identity, but renames every member or lowers every revision.

        It voids what was measured; once workers have joined, not what can never be done again.
        """
        members, revisions = (
            dict_or_empty(line.fields.get(key)) for key in ("members", "revisions")
        )
        renamed = [members.get(node, name) != name for node, name in self._members.items()]
        lower = [_has_decreased(revisions.get(node), was) for node, was in self._revisions.items()]
        if (renamed and all(renamed)) or (lower and all(lower)):
            self.manual_restore_line, self._members = line, {}
            self._invalidate_records(
                lambda each: (
                    _is_cluster_independent(each)
                    or (self.has_workers and each.gate in _UNREPEATABLE_GATES)
                )
            )
        # The first name stays: the members of a restore get their new ones one after the other.
        self._members = {**members, **self._members}
        self._revisions = revisions or self._revisions

    def _invalidate_records(self, should_keep: Callable[[GateRecord], bool]) -> None:
        kept = {key: record for key, record in self.records.items() if should_keep(record)}
        self.invalidated |= {key: each for key, each in self.records.items() if key not in kept}
        self.records = kept

    def _add_record(self, record: GateRecord) -> None:
        if not record.verdict.supersedes_earlier or record.identity not in {None, self.identity}:
            return
        # Nobody knows of which cluster it speaks: it can only make things worse.
        unidentified = (
            record.identity is None and self.identity and not _is_cluster_independent(record)
        )
        if unidentified and record.verdict.satisfies_dependents:
            return
        if _is_retroactive_attestation(record) and was_measured(self.records.get(record.key)):
            return
        self.invalidated.pop(record.key, None)
        self.records[record.key] = record
        self.applied_servers |= parse_name_set(record.facts.get("applied"))
        if record.node and record.verdict is Verdict.PASS:
            self.join_seqs.setdefault(record.node, record.seq or 0)
            self.has_workers |= record.gate == "D.1"
        if record.gate == PLAN_GATE and (found := re.search("[0-9a-f]{64}", str(record.facts))):
            self.plan_digests[PLAN_GATE] = found[0]
        elif record.gate == APPLY_GATE:
            self.plan_digests[APPLY_GATE] = self.plan_digests.get(PLAN_GATE, "")


def get_line_identity(line: LogLine) -> str | None:
    """What an `identity` line says; None for every other line."""
    found = line.fields.get("identity")
    return found if line.kind is LineKind.IDENTITY and isinstance(found, str) else None


def _is_cluster_independent(record: GateRecord) -> bool:
    return not gates.is_about_cluster(record.gate)


def _is_retroactive_attestation(record: GateRecord) -> bool:
    """A statement that something was done before the log existed."""
    stated = record.verdict is Verdict.ATTESTED and record.gate in _RETROACTIVE_GATES
    return stated or (bool(record.adopted) and record.gate in _ADOPTABLE_GATES)


def was_measured(record: GateRecord | None) -> bool:
    """Whether the gate was really tried; release 0.1 logged some that were not as UNKNOWN."""
    if record is None or record.verdict not in {Verdict.PASS, Verdict.FAIL, Verdict.UNKNOWN}:
        return False
    return not record.summary.startswith(("skipped without", "the log knows of no restore"))


def _has_decreased(current: JSON, previous: JSON) -> bool:
    return isinstance(current, int) and isinstance(previous, int) and current < previous
