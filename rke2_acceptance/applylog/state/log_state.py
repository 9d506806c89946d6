"""Derives all state from a log in a single pass, without an inventory."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Self

from rke2_acceptance import gates
from rke2_acceptance.applylog.chain import ChainVerifier, build_broken_log_error, read_head
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.health import compact
from rke2_acceptance.applylog.health.history import HealthHistory
from rke2_acceptance.applylog.private_directory import PrivateDirectory
from rke2_acceptance.applylog.record import (
    GateRecord,
    LineKind,
    LogLine,
    dict_or_empty,
    parse_name_set,
)
from rke2_acceptance.applylog.state import checkpoint, history
from rke2_acceptance.applylog.state.excerpt import LogExcerpt
from rke2_acceptance.applylog.state.rolls import RollHistory
from rke2_acceptance.applylog.state.undos import UndoTracker
from rke2_acceptance.applylog.state.valid_records import ValidRecords
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.procedure.gate import GateScope
from rke2_acceptance.procedure.procedure import ALL_PARTS, TaskGraph
from rke2_acceptance.queries.milestones import BEGIN

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from pathlib import Path

    from rke2_acceptance.applylog.canonical_json import JSON
    from rke2_acceptance.procedure.rules import Rules


@dataclass(frozen=True, slots=True)
class LoggedCluster:
    """The facts about a cluster that decide which gates apply to it.

    Attributes:
        part_names: Its parts, or None if the run did not log them, as earlier releases did not.
        refusals: For each drill that is not safe on it, the reason.
        api_servers: Its API servers, if only some of its servers are.
        is_discovered: Whether the run discovered it instead of reading an inventory.
    """

    part_names: frozenset[str] | None = None
    refusals: Mapping[str, str] = field(default_factory=dict)
    api_servers: tuple[str, ...] = ()
    is_discovered: bool = False

    @classmethod
    def from_fields(cls, fields: Mapping[str, JSON]) -> Self:
        """Read the fields of a `run-start` line, and ignore those that are malformed."""
        parts, refused = fields.get("parts"), dict_or_empty(fields.get("refused"))
        return cls(
            frozenset(parse_name_set(parts)) if isinstance(parts, list) else None,
            {gate: to_single_line(str(reason)) for gate, reason in refused.items()},
            tuple(sorted(parse_name_set(fields.get("api_servers")))),
            fields.get("discovered") is True,
        )

    @property
    def parts(self) -> frozenset[Part]:
        """Return its parts. Without any in the log, every gate applies, as it used to."""
        if self.part_names is None:
            return ALL_PARTS
        return frozenset(part for part in Part if part.value in self.part_names)

    @property
    def has_vip(self) -> bool:
        """Return whether its API endpoint is an address that moves between the servers."""
        return not self.parts.isdisjoint({Part.KEEPALIVED, Part.KUBE_VIP})


class LogState:
    """The state that results from the lines read so far."""

    def __init__(self, excerpt: LogExcerpt | None = None) -> None:
        self.excerpt, self.undo_tracker, self.health = (
            excerpt or LogExcerpt(),
            UndoTracker(),
            HealthHistory(),
        )
        self.current = ValidRecords()  # what later gates may depend on
        self.historical = ValidRecords(across_restores=True)  # what has been demonstrated
        self.latest_records: dict[str, GateRecord] = {}  # by key, whether valid or not
        self.checks: dict[str, GateRecord] = {}
        self.rolls = RollHistory()
        self._cluster: LoggedCluster | None = None

    @classmethod
    def from_lines(cls, lines: Iterable[LogLine]) -> Self:
        """Return the state that results from these lines."""
        log = cls()
        for line in lines:
            log.add_line(line)
        return log

    def add_line(self, line: LogLine) -> None:
        """Update the state with the next line. A compact line counts as the lines it represents."""
        if line.is_from_roll:
            self._add_roll_line(line)
            return
        for check in compact.expand_compact_line(line, self.checks):
            self._add_expanded_line(check)
        self._add_expanded_line(compact.strip_compact_line(line))

    def _add_roll_line(self, line: LogLine) -> None:
        """Add a line of a roll's run, which changes no verdict of the runbook or of health."""
        self.rolls.add_line(line)
        self.excerpt.add_line(line)
        # Any run may find that the cluster has recovered from a killed drill.
        self.undo_tracker.add_line(line, None, self.current.identity)
        if line.kind is LineKind.RUN_START:
            self._update_cluster(LoggedCluster.from_fields(line.fields))

    def _add_expanded_line(self, line: LogLine) -> None:
        """Update the gate results, pending undos and health history from one log line."""
        record = history.parse_gate_record(line)
        self.current.add_line(line, record)
        self.historical.add_line(line, record)
        self.undo_tracker.add_line(line, record, self.current.identity)
        self.excerpt.add_line(line)
        if record:
            self.latest_records[record.key] = record
        elif check := history.parse_check_record(line):
            self.checks[check.key] = check
            self.health.add(check)
        elif line.kind is LineKind.STEP and str(line.fields.get("step")).startswith(BEGIN):
            self.health.drills += 1
        elif line.kind is LineKind.RUN_START:
            self._update_cluster(LoggedCluster.from_fields(line.fields))

    def _update_cluster(self, cluster: LoggedCluster) -> None:
        """Remember the run's cluster, but let no discovery override what an inventory said.

        Discovery cannot know that a cluster was brought up with the runbook.
        """
        if not cluster.is_discovered or self._cluster is None or self._cluster.is_discovered:
            self._cluster = cluster

    @property
    def cluster(self) -> LoggedCluster:
        """Return what the last run logged about the cluster."""
        return self._cluster or LoggedCluster()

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
        nodes = history.get_nodes_by_role(self.lines, self.latest_records)
        if self.cluster.api_servers:
            nodes[GateScope.API_SERVER.value] = list(self.cluster.api_servers)
        parts = self.cluster.parts
        return gates.select_procedure(parts).expand(nodes, parts, self.cluster.refusals)

    @property
    def open_undos(self) -> tuple[GateRecord, ...]:
        """Return the records of all open undos, worst first."""
        return self.undo_tracker.frozen + self.undo_tracker.failed + self.undo_tracker.unconfirmed


class LogReader:
    """Follows a log as it grows: each line is read and checked once."""

    def __init__(self, folder: Path, run: str) -> None:
        self.folder, self.run = folder, run
        self._progress: tuple[ChainVerifier, LogState] | None = None
        self.resumed_at = 0  # the last line that the checkpoint covered, if it was used

    def resume(self) -> bool:
        """Continue from the checkpoint, and return whether there is a valid one."""
        match checkpoint.load_checkpoint(self.folder):
            case (chain, LogState() as log):
                log.excerpt.current_run = self.run
                self._progress, self.resumed_at = (chain, log), chain.last.seq
        return bool(self.resumed_at)

    def save_checkpoint(self) -> None:
        """Let later health runs and `status` start from the present end of the log."""
        with suppress(LedgerError):
            self.read()
            assert self._progress is not None
            checkpoint.save_checkpoint(self.folder, *self._progress)

    def read_from_checkpoint(self) -> LogState | None:
        """Return the log's state using the checkpoint, or None if a full verification is needed."""
        with suppress(LedgerError, OSError):
            if self.resume():
                log = self.read()
                assert self._progress is not None
                self._progress[0].verify_head(read_head(self.folder))
                return None if self._progress[0].problems else log
        return None

    def read(self) -> LogState:
        """Read any new lines and return the log's current state.

        Raises:
            LedgerError: The log cannot be read, or its chain is broken.
        """
        chain, log = self._progress or (ChainVerifier(), LogState(LogExcerpt(current_run=self.run)))
        # If a signal interrupts the reading, the half-updated state must not be reused.
        self._progress = None
        chain.read_new_lines(self.folder, log.add_line)
        if chain.problems:
            if self.run:
                # Health runs must not go on trusting a part of the log that is known to be broken.
                PrivateDirectory(self.folder).remove(checkpoint.CHECKPOINT_FILE)
            raise build_broken_log_error(self.folder, "line {}: {}".format(*chain.problems[0]))
        self._progress = chain, log
        return log
