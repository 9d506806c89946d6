"""Writes the apply log of one cluster, which is append-only, hash-chained and unbuffered.

No file or lock is held between two lines: each append opens the log, locks it, reads its tail,
writes and syncs. Several runs can therefore write to one log, and a run that is killed at any
moment leaves a log that verifies. Anything that prevents writing or trusting the log raises
`LedgerError`.

The lock has a timeout, because a hanging recovery is worse than a missing line.
"""

import errno
import fcntl
import fnmatch
import hashlib
import os
import re
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Self

from rke2_acceptance.procedures.rolls.events import RollEvent
from rke2_acceptance.records.applylog.anchors import read_report_anchors
from rke2_acceptance.records.applylog.canonical_json import JSON
from rke2_acceptance.records.applylog.chain import (
    HEAD_FILE,
    LINE_TOO_LONG_MESSAGE,
    LOG_FILE,
    MAX_LINE_BYTES,
    ChainVerifier,
    build_broken_log_error,
    is_last_line,
    read_head,
    read_log_lines,
)
from rke2_acceptance.records.applylog.errors import (
    NO_SPACE_ERRNOS,
    LedgerError,
    RecordError,
    translate_os_errors,
)
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory, write_all
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, LineKind, LogHead, LogLine
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR
from rke2_acceptance.records.applylog.state import checkpoint, history
from rke2_acceptance.records.applylog.state.log_state import LogReader, LogState

LOCK_FILE = "apply-log.lock"

_LINES_PER_CHECKPOINT = 4_000
"""A long read saves its progress this often, so that a signal or a deadline does not waste it."""

RESERVE_FILE = "apply-log.reserve"
RESERVE_BYTES = 256 * 1024

_GIT_FILES = {
    ".gitattributes": (
        "# These files are hashed, so Git must not convert their line endings.\n* -text\n"
    ),
    # These belong to one workstation. The page is not among them, because it has an anchor.
    ".gitignore": f"{checkpoint.CHECKPOINT_FILE}\n{RESERVE_FILE}\n*.lock\nrestore/\n",
}
# On a full disk, only the current verdict, a recovery and the run's end may use the reserve.
_RESERVE_KINDS = {LineKind.GATE, LineKind.CHECK, LineKind.STEP, LineKind.LATCH, LineKind.RUN_END}
_DISK_ADVICE: dict[int | None, str] = {
    **dict.fromkeys(NO_SPACE_ERRNOS, "Free disk space there"),
    errno.EIO: "Check that disk, or copy the directory to another one and name it with --reports",
    errno.EROFS: (
        "Make that file system writable, or copy the directory to another one and name it "
        "with --reports"
    ),
}


class _AppendLock:
    """Excludes other processes and other threads while one line is written."""

    def __init__(self, folder: PrivateDirectory, timeout: float) -> None:
        self._folder, self._timeout, self._thread_lock = folder, timeout, threading.Lock()

    @contextmanager
    def acquire(self) -> Iterator[None]:
        """Hold the lock, or raise a `LedgerError` that names its holder on a timeout."""
        deadline = time.monotonic() + self._timeout
        if not self._thread_lock.acquire(timeout=self._timeout):
            raise self._build_timeout_error(str(os.getpid()))
        try:
            with self._folder.open_file(LOCK_FILE) as handle:
                while not _try_lock(handle):
                    if time.monotonic() >= deadline:
                        raise self._build_timeout_error(_find_holder_pid(handle))
                    time.sleep(0.002)
                yield
        finally:
            self._thread_lock.release()

    def _build_timeout_error(self, pid: str | None) -> LedgerError:
        """Return the error for a timeout while another process has the apply log locked."""
        path = self._folder.path / LOCK_FILE
        holder, command = (f"process {pid}", f"ps u -p {pid}") if pid else ("a run", f"lsof {path}")
        return LedgerError(
            f"{holder} has locked the apply log ({path}, timed out after {self._timeout:g} s). "
            f"Is it stopped or hung? Check with: {command}"
        )


def _try_lock(handle: int) -> bool:
    """Try to lock the file exclusively without blocking, and return whether it worked."""
    with suppress(BlockingIOError):
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _find_holder_pid(handle: int) -> str | None:
    """Return the id of the process that has locked the file, or None if /proc does not show it."""
    with suppress(OSError):
        table = Path("/proc/locks").read_text(encoding="ascii", errors="replace")
        if row := re.search(rf": FLOCK .* (\d+) \w+:\w+:{os.fstat(handle).st_ino} ", table):
            return row[1]
    return None


class Ledger(LogReader):
    """The log in `<reports>/<cluster>`, opened for one run. Create it with `Ledger.open`."""

    def __init__(self, folder: Path, run: str, lock_timeout: float) -> None:
        super().__init__(folder, run)
        self.path, self._files = folder / LOG_FILE, PrivateDirectory(folder)
        self.notes: tuple[str, ...] = ()  # permissions fixed and files moved while opening
        self._lock = _AppendLock(self._files, lock_timeout)
        self._partial_lines: list[dict[str, JSON]] = []
        self._labels: dict[str, str] = {}

    @classmethod
    def open(
        cls,
        reports: Path,
        cluster: str,
        *,
        run: str | None = None,
        lock_timeout: float = 5.0,
        always_scan: bool = True,
    ) -> Self:
        """Open the log of a cluster for a new run, verify it, and update its checkpoint.

        Without `always_scan`, the directory, which grows with every report, is searched for stale
        files and wrong permissions only if there is no valid checkpoint.
        """
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}", cluster):
            allowed = "letters, digits, `.`, `_` and `-` only, and not a `.` first"
            raise LedgerError(f"cluster name {cluster!r} is not a valid directory name: {allowed}")
        ledger = cls(reports / cluster, run or _generate_timestamp_id(3), lock_timeout)
        ledger._progress = ledger._load_checkpoint()
        ledger._prepare(scan=always_scan or not ledger.resumed_at)
        ledger._update_checkpoint()
        return ledger

    def _update_checkpoint(self) -> None:
        """Read the log and save its state, before any caller can have changed that state."""
        saved_at = self.resumed_at

        def save_periodically(chain: ChainVerifier, log: LogState) -> None:
            nonlocal saved_at
            if chain.last.seq - saved_at >= _LINES_PER_CHECKPOINT:
                checkpoint.save_checkpoint(self.folder, chain, log)
                saved_at = chain.last.seq

        chain, log = self._read_new_lines(save_periodically)
        # The report of a killed run is built from a checkpoint that precedes the run.
        if not history.list_unreported_runs(self.folder, log.lines, saved_at):
            checkpoint.save_checkpoint(self.folder, chain, log)

    def _prepare(self, *, scan: bool) -> None:
        """Create the directory and the reserve, and clean up after killed runs."""
        permission_notes = self._files.prepare(scan=scan)
        try:
            with self._files.open_file(LOG_FILE) as handle:
                if _read_tail(handle)[1]:
                    # A log that will be refused is evidence, so it is verified before any cut.
                    self._read_new_lines()
            with self._lock.acquire():
                names = self._files.list_names() if scan else []
                # Earlier releases reserved the name of each report with an empty file.
                for pattern in (".*.tmp", ".*.html.reserved"):
                    for temporary in fnmatch.filter(names, pattern):
                        self._files.remove(temporary)
                with self._files.open_file(LOG_FILE) as handle:
                    _, size = self._repair_tail(handle)
                # If reports exist, an empty log has been wiped. Starting a new one would hide that.
                if not size and (report_anchors := read_report_anchors(self.folder)[0]):
                    raise build_broken_log_error(
                        self.folder, f"it is empty, but {report_anchors[0].source} was made from it"
                    )
                self._files.reserve_space(RESERVE_FILE, RESERVE_BYTES)
                for name, content in _GIT_FILES.items():
                    if not os.path.lexists(self.folder / name):
                        self._files.replace(name, content.encode())
        except OSError as error:
            raise self._build_write_error(error) from None
        self.notes = (
            *permission_notes,
            *(f"{partial_line['file']} was moved aside" for partial_line in self._partial_lines),
        )

    @property
    def head(self) -> LogHead:
        """Return the number and hash of the last line, whichever run wrote it."""
        with translate_os_errors("read", self.folder / HEAD_FILE):
            return read_head(self.folder) or EMPTY_HEAD

    def lines(self) -> Iterator[LogLine]:
        """Return an iterator over the lines of all runs, oldest first."""
        return read_log_lines(self.folder)

    def label_lines(self, *, procedure: str, instance: str | None = None) -> None:
        """Mark all later lines as part of a roll, so that they count for nothing else.

        Args:
            procedure: The kind of the roll, or its subcommand while the kind is not known.
            instance: The id of the roll, once it is known.
        """
        self._labels = {"procedure": procedure} | ({"instance": instance} if instance else {})

    def append_roll_events(self, events: Iterable[RollEvent]) -> None:
        """Log those events of a roll that this log lacks, whichever workstation caused them."""
        if new_events := self.read().rolls.list_new_events(events):
            entries = [event.to_json() for event in new_events]
            self.append(LineKind.STEP, step="roll events", state="done", roll_events=entries)

    def append(self, kind: LineKind, /, **fields: JSON) -> LogLine:
        """Redact and append one line, which is on disk when this returns.

        On a full disk, a verdict is written into the reserved space and the error is raised
        afterwards. Steps, latches and the run's end use that space without an error, so that a full
        disk never delays a recovery.
        """
        if "torn" in fields:
            raise ValueError("a line's fields cannot be named torn")
        redacted = REDACTOR.redact_fields(fields)
        try:
            with self._lock.acquire():
                return self._append(kind, redacted)
        except OSError as error:
            raise self._build_write_error(error) from None

    def append_computed(
        self, kind: LineKind, compute: Callable[[LogState], Mapping[str, JSON]]
    ) -> LogLine:
        """Write a line whose fields depend on the log. No other run can write in between."""
        self.read()
        try:
            with self._lock.acquire():
                return self._append(kind, REDACTOR.redact_fields(compute(self.read())))
        except OSError as error:
            raise self._build_write_error(error) from None

    def _append(self, kind: LineKind, fields: dict[str, JSON]) -> LogLine:
        """Write a line. On a full disk, some kinds of line may use the reserved space."""
        disk_error, fields = None, {**fields, **self._labels}
        try:
            self._files.reserve_space(RESERVE_FILE, RESERVE_BYTES)
        except OSError as error:
            if kind not in _RESERVE_KINDS:
                raise
            disk_error = error
        try:
            line = self._write(kind, fields)
        except OSError as error:
            if not (
                kind in _RESERVE_KINDS
                and error.errno in NO_SPACE_ERRNOS
                and self._files.release_space(RESERVE_FILE)
            ):
                raise
            disk_error, line = error, self._write(kind, fields)
        if disk_error and kind in {LineKind.GATE, LineKind.CHECK}:
            raise self._build_write_error(disk_error, f"line {line.seq} went into the reserve")
        return line

    def _write(self, kind: LineKind, fields: dict[str, JSON]) -> LogLine:
        """Chain a line to the last one, write and sync it, and update the head file."""
        with self._files.open_file(LOG_FILE) as handle:
            head, end = self._repair_tail(handle)
            if self._partial_lines:
                fields = {**fields, "torn": list(self._partial_lines)}
            line = LogLine.from_previous(
                head, at=datetime.now(UTC), run=self.run, kind=kind, fields=fields
            )
            if len(raw := line.encode() + b"\n") > MAX_LINE_BYTES:
                raise LedgerError(
                    f"{self.path}: a {kind} line cannot be written: {LINE_TOO_LONG_MESSAGE}"
                )
            try:
                os.lseek(handle, end, os.SEEK_SET)
                write_all(handle, raw)
                os.fsync(handle)
                self._files.replace(HEAD_FILE, line.head.encode())
            except OSError:
                os.ftruncate(handle, end)
                raise
        self._partial_lines.clear()
        return line

    def _repair_tail(self, handle: int) -> tuple[LogHead, int]:
        """Make the log's tail and the head file agree after a kill. A broken log is not changed.

        Return the head of the last complete line and the offset at which that line ends.
        """
        tail, partial_line, end = _read_tail(handle)
        if max(len(tail), len(partial_line)) > MAX_LINE_BYTES:
            raise build_broken_log_error(self.folder, f"its last line: {LINE_TOO_LONG_MESSAGE}")
        if partial_line and is_last_line(self.folder, partial_line):
            os.pwrite(handle, b"\n", end + len(partial_line))
            return self._repair_tail(handle)
        try:
            line = LogLine.decode(tail) if tail else None
        except RecordError as error:
            raise build_broken_log_error(self.folder, f"its last line: {error}") from None
        last, head = line.head if line else EMPTY_HEAD, read_head(self.folder) or EMPTY_HEAD
        if line and head == LogHead(line.seq - 1, line.prev):
            self._files.replace(HEAD_FILE, last.encode())
        elif head != last:
            reason = f"it ends with line {last.seq}, but the head file names line {head.seq}"
            raise build_broken_log_error(self.folder, reason)
        if partial_line:
            name, digest = (
                f"apply-log.torn-{_generate_timestamp_id(2)}",
                hashlib.sha256(partial_line).hexdigest(),
            )
            self._files.replace(name, partial_line)
            os.ftruncate(handle, end)
            os.fsync(handle)
            self._partial_lines.append({"file": name, "bytes": len(partial_line), "sha256": digest})
        return last, end

    def _build_write_error(
        self,
        error: OSError,
        consequence: str = "the line was not recorded, the lines before it are safe",
    ) -> LedgerError:
        """Return the error for a failed write to the apply log, with advice on disk errors."""
        message = f"{self.path} cannot be written: {error.strerror or error}"
        advice = _DISK_ADVICE.get(error.errno)
        return LedgerError(
            f"{message}; {consequence}. {advice}, then run again" if advice else message
        )


def _generate_timestamp_id(random_bytes: int) -> str:
    """Return a new ID made of the current UTC time and a random hexadecimal suffix."""
    return f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{secrets.token_hex(random_bytes)}"


def _read_tail(handle: int) -> tuple[bytes, bytes, int]:
    """Return the last complete line, the partial line after it, and the offset of the latter."""
    start = size = os.fstat(handle).st_size
    data, window = b"", 64 * 1024
    while (
        start and data.count(b"\n") < 2 and len(data) <= MAX_LINE_BYTES * (1 + (b"\n" in data[:-1]))
    ):
        start, window = max(0, size - window), 2 * window
        data = os.pread(handle, size - start, start)
    complete_lines, _, partial_line = data.rpartition(b"\n")
    return complete_lines.rpartition(b"\n")[2], partial_line, size - len(partial_line)
