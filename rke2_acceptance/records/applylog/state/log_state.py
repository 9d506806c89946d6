"""Derives all state from a log in a single pass, keeping only the lines that still matter."""

import json
import sys
from collections import deque
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, field
from itertools import takewhile
from operator import attrgetter
from pathlib import Path

from rke2_acceptance.cluster.queries.milestones import (
    BEGIN,
    INSPECTED_AFTERWARDS,
    LOCKING,
    PREPARATIONS,
)
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.gate import GateScope
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.anchors import Verification, verify_log
from rke2_acceptance.records.applylog.chain import ChainVerifier, build_broken_log_error
from rke2_acceptance.records.applylog.declarations import (
    DECLARED_FIELD,
    get_code_digest,
    parse_declarations,
)
from rke2_acceptance.records.applylog.health import compact
from rke2_acceptance.records.applylog.health.compact import is_compact
from rke2_acceptance.records.applylog.health.history import HealthHistory, update_open_results
from rke2_acceptance.records.applylog.record import (
    ACCEPTED_FIELD,
    ACCEPTED_LINES_FIELD,
    Acceptance,
    GateRecord,
    LineKind,
    LogHead,
    LogLine,
    Statement,
    list_or_empty,
)
from rke2_acceptance.records.applylog.restore import OPEN_RESTORE
from rke2_acceptance.records.applylog.state import checkpoint, history
from rke2_acceptance.records.applylog.state.done_date import ProgressTracker
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from rke2_acceptance.records.applylog.state.drills import (
    SENDING,
    SUCCESS_OUTCOMES,
    UNDO_SUFFIX,
    UndoTracker,
    parse_steps,
)
from rke2_acceptance.records.applylog.state.ended_freeze import end_freeze
from rke2_acceptance.records.applylog.state.logged_cluster import LoggedCluster
from rke2_acceptance.records.applylog.state.plain_drills import AlarmTracker
from rke2_acceptance.records.applylog.state.restores import RestoreHistory
from rke2_acceptance.records.applylog.state.rolls import RollHistory
from rke2_acceptance.records.applylog.state.valid_records import ValidRecords
lazy from rke2_acceptance.procedures.model.declarations import Declarations
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.procedures.model.rules import Rules
lazy from rke2_acceptance.records.applylog.canonical_json import JSON
lazy from rke2_acceptance.records.applylog.state.decisions import DecisionTracker

MAX_RECENT_LINES = 4_000  # ten times as many as the whole runbook writes
_DECISION_KINDS = frozenset({LineKind.LATCH, LineKind.NOTE, LineKind.WITHDRAWAL})
_RunLines = tuple[list[LogLine], list[LogLine]]  # a run's start and end, and its other lines


@dataclass(slots=True)
class LogExcerpt:
    """The newest lines of a log and the older ones that still matter, without their evidence.

    `ValidRecords` keeps the evidence of the current verdicts. The older lines that are kept are the
    first line, every latch, acceptance and note, each gate's last line for each verdict and
    deviation, the last restore, and the steps of runs that were killed, had a failed step or
    cleaned up after another run. Of the scheduled runs in which nothing changed, only the latest is
    kept.
    """

    max_recent_lines: int | None = MAX_RECENT_LINES  # None keeps every line.
    current_run: str | None = None  # the run whose lines are all kept
    pinned_run: str | None = None  # a run that is kept even if nothing changed in it
    truncated: bool = False  # whether lines were left out
    _recent: deque[LogLine] = field(default_factory=deque)
    _unchanged: list[LogLine] = field(default_factory=list)
    _unsettled_runs: dict[str, _RunLines] = field(default_factory=dict)
    _retained: dict[object, _RunLines] = field(default_factory=dict)

    def add_line(self, line: LogLine) -> None:
        """Add the next line of the log, and archive the oldest ones if there are too many."""
        fields = {sys.intern(key): value for key, value in line.fields.items() if key != "evidence"}
        if line.kind is LineKind.CHECK:
            fields.pop("facts", None)
        self._recent.append(LogLine(line.seq, line.at, line.run, line.kind, "", line.hash, fields))
        if is_compact(line) and line.run != self.pinned_run:
            self._replace_unchanged_run(line.run)
        # The checks that a compact line stands for are about to be set aside with it.
        if line.kind is LineKind.CHECK:
            return
        while (
            self.max_recent_lines
            and len(self._recent) > self.max_recent_lines
            and self._recent[0].run != self.current_run
        ):
            self.truncated = True
            self._archive_line(self._recent.popleft())

    @property
    def lines(self) -> list[LogLine]:
        """Return all retained lines, oldest first."""
        parts = [*self._retained.values(), *self._unsettled_runs.values()]
        older = {line.seq: line for ends, rest in parts for line in (*ends, *rest)}
        lines = [*older.values(), *self._recent, *self._unchanged]
        return sorted(lines, key=attrgetter("seq"))

    def list_lines_after(self, seq: int) -> list[LogLine]:
        """Return the recent lines that follow the line with this number, newest first."""
        return list(takewhile(lambda line: line.seq > seq, reversed(self._recent)))

    def _replace_unchanged_run(self, run: str) -> None:
        """Make this the one unchanged run that stays, so that such runs displace no others."""
        tail: list[LogLine] = []
        while self._recent and not (
            tail and (tail[-1].run, tail[-1].kind) == (run, LineKind.RUN_START)
        ):
            tail.append(self._recent.pop())
        self._unchanged = [line for line in reversed(tail) if line.run == run]
        self._recent.extend(line for line in reversed(tail) if line.run != run)
        self._unsettled_runs.pop(run, None)

    def _archive_line(self, line: LogLine) -> None:
        """Retain a line that is no longer recent if it still matters, and otherwise drop it."""
        (ends, steps), get_field = (
            self._unsettled_runs.setdefault(line.run, ([], [])),
            line.fields.get,
        )
        gate = gates.find_gate(str(get_field("gate"))) if line.kind is LineKind.GATE else None
        needs_full_history = gate is not None and gate.keeps_history
        is_decision = line.kind in _DECISION_KINDS or ACCEPTED_LINES_FIELD in line.fields
        if line.seq == 1 or is_decision or needs_full_history:
            self._retained[line.seq] = ends, [line]
        elif line.kind in {LineKind.GATE, LineKind.CHECK, LineKind.DEVIATION}:
            outcome = get_field("verdict") or get_field("deviation")
            self._retained[f"{get_field('gate')} {get_field('node')} {outcome}"] = ends, [line]
        if line.kind is LineKind.STEP:
            steps.append(line)
            if "clocks" in line.fields:
                self._retained["restore"] = ends, steps
        elif line.kind in {LineKind.RUN_START, LineKind.RUN_END}:
            ends.append(line)
            if line.kind is LineKind.RUN_END and _ended_cleanly(steps):
                del self._unsettled_runs[line.run]


def _ended_cleanly(steps: list[LogLine]) -> bool:
    """Return whether all of a run's steps succeeded and none was about another run.

    A drill that only took the lock was cut short, and the advice for it depends on that.
    """
    sent = [line.fields for line in steps if line.fields.get("state") == SENDING]
    locked = {str(fields.get("gate")) for fields in sent if fields.get("step") == LOCKING}
    changes = (fields for fields in sent if str(fields.get("step")) not in PREPARATIONS)
    if locked - {str(fields.get("gate")) for fields in changes}:
        return False
    all_from_this_run = all(line.fields.get("of", line.run) == line.run for line in steps)
    return all_from_this_run and all(
        step.outcome in SUCCESS_OUTCOMES for step in parse_steps(steps)
    )


class LogState:
    """The state that results from the lines read so far."""

    def __init__(self, excerpt: LogExcerpt | None = None) -> None:
        self.excerpt, self.undo_tracker, self.health = (
            excerpt or LogExcerpt(),
            UndoTracker(),
            HealthHistory(),
        )
        self.alarms = AlarmTracker()
        self.decisions = DecisionTracker()
        self.failed_digests: dict[str, JSON] = {}  # by key, the code that failed and has not passed
        self.current = ValidRecords()  # what later gates may depend on
        self.historical = ValidRecords(across_restores=True)  # what has been demonstrated
        self.latest_records: dict[str, GateRecord] = {}  # by key, whether valid or not
        self.last_verdict_seq = 0  # the last line in which a gate's verdict replaced earlier ones
        self.checks: dict[str, GateRecord] = {}
        self.open_checks: dict[str, list[GateRecord]] = {}  # failures that no later run has cleared
        self.rolls = RollHistory()
        self.restores = RestoreHistory()
        self.progress = ProgressTracker()
        self.open_restore = ""  # the id of the gated restore that has not ended
        self.written_inventory: Path | None = None  # what `init` wrote; only `status` sets it
        self.reports_options: list[str] | None = None  # how `status` has found this log
        self._cluster: LoggedCluster | None = None
        self._declared = "{}"  # the latest declarations, as JSON so that a checkpoint can hold them

    def add_line(self, line: LogLine) -> None:
        """Update the state with the next line. A compact line counts as the lines it represents."""
        if line.kind is LineKind.RUN_START:
            self._update_done_date()
        if line.kind is LineKind.RUN_START and DECLARED_FIELD in line.fields:
            declared = json.dumps(line.fields[DECLARED_FIELD])
            if declared != self._declared and parse_declarations(declared) is not None:
                self._declared = declared
                self.decisions.add_declarations(self.declarations, line.seq)
                with gates.override_declarations(self.declarations):
                    self.current.apply_changed_declarations()
                    self.historical.apply_changed_declarations()
        gates.use_logged_declarations(self.declarations)
        self.decisions.add_line(line)
        # A roll may be the first to learn from the servers that a restore has ended.
        if line.is_from_roll and OPEN_RESTORE not in line.fields:
            self._add_roll_line(line)
            return
        for check in compact.expand_compact_line(line, self.checks):
            self._add_expanded_line(check)
        self._add_expanded_line(compact.strip_compact_line(line))
        if line.seq == self.current.first_seen_seq:
            self.rolls.replace_cluster(self.current.identity)

    def _update_done_date(self) -> None:
        """Record the date if the runs so far have met the Definition of Done for the first time."""
        if self.progress.progressed_at and self.historical.records and not self.historical.done_at:
            # All commands share the checkpoint, so the date must depend only on the log.
            with gates.override_declarations(self.declarations):
                done = compute_done_progress(self)
            self.historical.done_at = done.first_met_at
            self.progress.awaited_ids = frozenset(
                proof.gate
                for proof in done.unsatisfied
                if proof.lacks_own_pass and gates.find_gate(proof.gate)
            )
        self.progress.progressed_at = None

    def _add_roll_line(self, line: LogLine) -> None:
        """Add a line of a roll's run, which changes no verdict of the runbook or of health."""
        self.rolls.add_line(line)
        self.current.add_roll_line(line)
        self.excerpt.add_line(line)
        # Any run may find that the cluster has recovered from a killed drill.
        self._track_undos(line, None)
        self.progress.add_line(line, None)
        if line.kind is LineKind.RUN_START:
            self._begin_run(line)

    def _add_expanded_line(self, line: LogLine) -> None:
        """Update the gate results, pending undos and health history from one log line."""
        record = history.parse_gate_record(line)
        self.progress.add_line(line, record)
        if record and record.verdict.supersedes_earlier:
            self.last_verdict_seq = line.seq
        if record and find_run_kind([record.gate]):
            # The gates of a restore count only for the run that they are in.
            record = None
        if line.kind is LineKind.STEP:
            self.rolls.add_events(line)
            self.open_restore = str(line.fields.get(OPEN_RESTORE, self.open_restore))
        self.restores.add_line(line)
        # All commands share the checkpoint, so what survives a restore must depend only on the log.
        may_be_restore = line.kind in {LineKind.STEP, LineKind.IDENTITY}
        with gates.override_declarations(self.declarations) if may_be_restore else nullcontext():
            self.current.add_line(line, record)
            self.historical.add_line(line, record)
        self._track_undos(line, record)
        self.alarms.add_line(line)
        self.excerpt.add_line(line)
        if record:
            self.latest_records[record.key] = record
            if record.measured_verdict is Verdict.FAIL:
                self.failed_digests[record.key] = get_code_digest(record)
            elif record.verdict is Verdict.PASS:
                self.failed_digests.pop(record.key, None)
        elif check := history.parse_check_record(line):
            if (kind := find_run_kind([check.key])) and not kind.needs_cluster:
                # It says nothing about the cluster, and would stay open long after the first start.
                return
            self.checks[check.key] = check
            self.open_checks[check.key] = update_open_results(
                self.open_checks.get(check.key, []), check
            )
            self.health.add(check)
        elif line.kind is LineKind.STEP and str(line.fields.get("step")).startswith(BEGIN):
            self.health.drills += 1
        elif line.kind is LineKind.DEVIATION and ACCEPTED_FIELD in line.fields:
            self._apply_acceptance(line)
        elif line.kind is LineKind.WITHDRAWAL:
            self._withdraw_acceptance(line)
        elif line.kind is LineKind.RUN_START:
            self._begin_run(line)

    def _track_undos(self, line: LogLine, record: GateRecord | None) -> None:
        """Update the open undos, and the record of a restore drill whose FREEZE the line ends."""
        is_check = line.kind is LineKind.LATCH or line.fields.get("step") == INSPECTED_AFTERWARDS
        frozen = self.undo_tracker.frozen if is_check else ()
        self.undo_tracker.add_line(line, record, self.current.identity)
        if not frozen or self.undo_tracker.frozen:
            return
        key = frozen[0].gate.removesuffix(UNDO_SUFFIX)
        for records in (self.current.records, self.historical.records, self.latest_records):
            if key in records and records[key].run == frozen[0].run:
                records[key] = end_freeze(records[key], line)

    def _apply_acceptance(self, line: LogLine) -> None:
        """Mark the records that the line names as ACCEPTED, unless they have been replaced."""
        line_numbers = list_or_empty(line.fields.get(ACCEPTED_LINES_FIELD))
        for records in (self.current.records, self.historical.records, self.latest_records):
            for key, record in records.items():
                if record.seq in line_numbers:
                    verdict = record.measured_verdict
                    acceptance = Acceptance.from_json(line.fields[ACCEPTED_FIELD], verdict)
                    records[key] = record.with_acceptance(acceptance)

    def _withdraw_acceptance(self, line: LogLine) -> None:
        """Give the gate that the line names its FAIL or UNKNOWN back, wherever it is accepted."""
        withdrawal = Statement.from_line(line)
        node = line.fields.get("node")
        key = f"{withdrawal.gate}[{node}]" if node else withdrawal.gate
        places = [self.latest_records]
        for valid in (self.current, self.historical):
            if key in valid.displaced and valid.displaced[key].acceptance:
                # A lost connection hides no failure.
                valid.records[key] = valid.displaced.pop(key)
            places += (valid.records, valid.invalidated)
        for records in places:
            if key in records and records[key].acceptance:
                records[key] = records[key].without_acceptance(withdrawal)

    def _begin_run(self, line: LogLine) -> None:
        """Update what is known about the cluster from a run's first line."""
        self._update_cluster(LoggedCluster.from_fields(line.fields))
        if not line.fields.get("discovered"):
            self.progress.begin_run(line, (self._cluster, self._declared, line.fields.get("nodes")))

    def _update_cluster(self, cluster: LoggedCluster) -> None:
        """Remember the run's cluster, but let no discovery override what an inventory said.

        Discovery cannot know that a cluster was brought up with the runbook, and without SSH it
        cannot see the parts that run on the hosts.
        """
        known = self._cluster
        if known and cluster.is_api_only and not known.is_api_only:
            return
        if not cluster.is_discovered or known is None or known.is_discovered:
            self._cluster = cluster

    @property
    def cluster(self) -> LoggedCluster:
        """Return what the last run logged about the cluster."""
        return self._cluster or LoggedCluster()

    @property
    def declarations(self) -> Declarations:
        """Return the user's phases, gates and claims, as the last run of gates recorded them."""
        declarations = parse_declarations(self._declared)
        assert declarations is not None
        return declarations

    @property
    def has_unknown_runbook(self) -> bool:
        """Return whether the cluster has only a user's runbook, which no run has logged yet."""
        has_only_own = self.cluster.has_own_gates and not self.rules.requires_built_in_gates
        return has_only_own and not self.declarations.gates

    @property
    def has_only_rolls(self) -> bool:
        """Return whether the log has rolls and no gate of the runbook, which is then not due."""
        return bool(self.rolls.runs) and not self.latest_records

    @property
    def lines(self) -> list[LogLine]:
        """Return the lines that are kept in memory, oldest first."""
        return self.excerpt.lines

    @property
    def rules(self) -> Rules:
        """Return the rules of the cluster's procedure."""
        return gates.select_procedure(self.cluster.parts).rules

    def build_graph(self) -> TaskGraph:
        """Return the cluster's tasks, according to what the last run logged about it."""
        # Another cluster's log may have been read since this one.
        gates.use_logged_declarations(self.declarations)
        nodes = history.get_nodes_by_role(self.lines, self.latest_records)
        if self.cluster.api_servers:
            nodes[GateScope.API_SERVER.value] = list(self.cluster.api_servers)
        parts = self.cluster.parts
        return gates.select_procedure(parts).expand(nodes, parts, self.cluster.refusals)

    @property
    def open_undos(self) -> tuple[GateRecord, ...]:
        """Return the records of all open undos, worst first."""
        tracker = self.undo_tracker
        # The record of a failed undo says more than the alarm of the same drill.
        failed = {undo.gate for undo in tracker.failed}
        alarms = tuple(undo for undo in self.alarms.undos if undo.gate not in failed)
        return tracker.frozen + tracker.failed + alarms + tracker.unconfirmed

    @property
    def open_undos_of_users(self) -> tuple[GateRecord, ...]:
        """Return the open undos of users' drills, including those that an older release logged."""
        return tuple(
            undo
            for undo in self.open_undos
            if not gates.is_built_in(undo.gate.removesuffix(UNDO_SUFFIX))
        )


class LogReader:
    """Follows a log as it grows, from its checkpoint if that is valid. It writes nothing."""

    def __init__(self, folder: Path, run: str) -> None:
        self.folder = folder
        self.run = run
        self.resumed_at = 0  # the last line that the checkpoint covered, if it was used
        self._progress: tuple[ChainVerifier, LogState] | None = None

    def read(self) -> LogState:
        """Read any new lines and return the log's current state.

        Raises:
            LedgerError: The log cannot be read, or its chain is broken.
        """
        _, log = self._read_new_lines()
        return log

    def verify(self) -> tuple[LogState, Verification]:
        """Return the log's state, and the result of verifying its chain, head file and anchors."""
        chain, log = self._load_checkpoint()
        return log, verify_log(self.folder, on_line=log.add_line, chain=chain)

    def contains(self, head: LogHead) -> bool:
        """Return whether the log has a line with this number and hash."""
        chain, _ = self._read_new_lines()
        return chain.contains(head)

    def _load_checkpoint(self) -> tuple[ChainVerifier, LogState]:
        """Return the chain and the state at the checkpoint, or else at the start of the log."""
        match checkpoint.load_checkpoint(self.folder):
            case (chain, LogState() as log):
                gates.use_logged_declarations(log.declarations)
            case _:
                chain = ChainVerifier()
                log = LogState()
        log.excerpt.current_run = self.run
        self.resumed_at = chain.last.seq
        return chain, log

    def _read_new_lines(
        self, after_line: Callable[[ChainVerifier, LogState], None] = lambda *_: None
    ) -> tuple[ChainVerifier, LogState]:
        """Return the chain and the state at the end of the log, or raise at its first problem."""

        def require_intact_chain() -> None:
            if chain.problems:
                raise build_broken_log_error(self.folder, "line {}: {}".format(*chain.problems[0]))

        def add_line(line: LogLine) -> None:
            require_intact_chain()
            log.add_line(line)
            after_line(chain, log)

        chain, log = self._progress or self._load_checkpoint()
        # If a signal interrupts the reading, the half-updated state must not be reused.
        self._progress = None
        chain.read_new_lines(self.folder, add_line)
        require_intact_chain()
        self._progress = chain, log
        return chain, log
