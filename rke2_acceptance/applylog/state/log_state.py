"""A log read once, for everything that is to be known of it."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Self

from rke2_acceptance.applylog.chain import ChainVerifier, build_broken_log_error, read_head
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.health import compact
from rke2_acceptance.applylog.health.history import HealthHistory
from rke2_acceptance.applylog.private_directory import PrivateDirectory
from rke2_acceptance.applylog.record import GateRecord, LineKind, LogLine
from rke2_acceptance.applylog.state import checkpoint, history
from rke2_acceptance.applylog.state.excerpt import LogExcerpt
from rke2_acceptance.applylog.state.undos import UndoTracker
from rke2_acceptance.applylog.state.valid_records import ValidRecords
from rke2_acceptance.queries.milestones import BEGIN


class LogState:
    """What the lines taken so far say."""

    def __init__(self, excerpt: LogExcerpt | None = None) -> None:
        self.excerpt, self.undo_tracker, self.health = (
            excerpt or LogExcerpt(),
            UndoTracker(),
            HealthHistory(),
        )
        self.current = ValidRecords()  # for what may be built on
        self.historical = ValidRecords(across_restores=True)  # for what was shown on a day
        self.latest_records: dict[str, GateRecord] = {}  # by key the last, whether it counts or not
        self.checks: dict[str, GateRecord] = {}

    @classmethod
    def from_lines(cls, lines: Iterable[LogLine]) -> Self:
        """Read these lines."""
        log = cls()
        for line in lines:
            log.add_line(line)
        return log

    def add_line(self, line: LogLine) -> None:
        """Take the next line in. A compact one counts as the lines that it stands for."""
        for check in compact.expand_compact_line(line, self.checks):
            self._add_expanded_line(check)
        self._add_expanded_line(compact.strip_compact_line(line))

    def _add_expanded_line(self, line: LogLine) -> None:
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

    @property
    def lines(self) -> list[LogLine]:
        """Those of the excerpt."""
        return self.excerpt.lines

    @property
    def open_undos(self) -> tuple[GateRecord, ...]:
        """Every open one, worst first."""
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
        """Return what the log says, or None if only a full verification can tell."""
        with suppress(LedgerError, OSError):
            if self.resume():
                log = self.read()
                assert self._progress is not None
                self._progress[0].verify_head(read_head(self.folder))
                return None if self._progress[0].problems else log
        return None

    def read(self) -> LogState:
        """What it says now; a `LedgerError` if it cannot be read, or its chain is broken."""
        chain, log = self._progress or (ChainVerifier(), LogState(LogExcerpt(current_run=self.run)))
        # After a signal in mid-line nothing half taken in is gone on with.
        self._progress = None
        chain.read_new_lines(self.folder, log.add_line)
        if chain.problems:
            if self.run:
                # Health runs must not go on trusting a part of the log that is known to be broken.
                PrivateDirectory(self.folder).remove(checkpoint.CHECKPOINT_FILE)
            raise build_broken_log_error(self.folder, "line {}: {}".format(*chain.problems[0]))
        self._progress = chain, log
        return log
