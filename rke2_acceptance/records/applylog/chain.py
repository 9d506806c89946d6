"""Reads the apply log without modifying it, and reports the lines at which its chain breaks."""

import hashlib
import os
import shlex
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.records.applylog.errors import LedgerError, RecordError, translate_os_errors
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
from rke2_acceptance.records.applylog.progress import ReadProgress
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, LogHead, LogLine

LOG_FILE = "apply-log.jsonl"
HEAD_FILE = "apply-log.head"
MAX_LINE_BYTES = 64 << 20
LINE_TOO_LONG_MESSAGE = f"it is longer than {MAX_LINE_BYTES >> 20} MiB"
_MAX_PROBLEMS = 20
_RECENT_HASH_COUNT = 8
_HASH_BYTES = hashlib.sha256().digest_size
_BLOCK_BYTES = 1 << 20


def _read_raw_lines(
    folder: Path, offset: int = 0, *, show_progress: bool = True
) -> Iterator[bytes]:
    """Yield the log's lines as bytes from an offset, stopping after one that is too long."""
    with (
        translate_os_errors("read", folder / LOG_FILE),
        suppress(FileNotFoundError),
        PrivateDirectory(folder).open_reader(LOG_FILE) as log,
    ):
        log.seek(offset)
        progress = ReadProgress("Reading", offset, os.fstat(log.fileno()).st_size)
        while raw := log.readline(MAX_LINE_BYTES + 1):
            offset += len(raw)
            if show_progress:
                progress.update(offset)
            if not raw.endswith(b"\n") and is_last_line(folder, raw):
                yield raw + b"\n"
                return
            yield raw
            if len(raw) > MAX_LINE_BYTES:
                return


def is_last_line(folder: Path, tail: bytes) -> bool:
    """Return whether the bytes after the last newline are the line that the head file names.

    Some editors remove a file's last newline. A killed run leaves no such tail, because the head
    file is written after the line.
    """
    try:
        return LogLine.decode(tail).head == read_head(folder)
    except RecordError, LedgerError:
        return False


def read_log_lines(folder: Path, *, show_progress: bool = True) -> Iterator[LogLine]:
    """Yield the complete lines of the log in a cluster's directory, or nothing if there is none."""
    for number, raw in enumerate(_read_raw_lines(folder, show_progress=show_progress), start=1):
        if len(raw) > MAX_LINE_BYTES:
            raise build_broken_log_error(folder, f"line {number}: {LINE_TOO_LONG_MESSAGE}")
        if not raw.endswith(b"\n"):
            return
        try:
            yield LogLine.decode(raw[:-1])
        except RecordError as error:
            raise build_broken_log_error(folder, f"line {number}: {error}") from None


def read_head(folder: Path) -> LogHead | None:
    """Return the head that the head file names, or None if the file does not exist."""
    try:
        with PrivateDirectory(folder).open_reader(HEAD_FILE) as file:
            return LogHead.decode(file.read(4096))
    except FileNotFoundError:
        return None
    except RecordError as error:
        if has_crlf_line_endings(folder) or find_git_conflict(folder):
            raise build_broken_log_error(folder, str(error)) from None
        raise LedgerError(f"{folder / HEAD_FILE} is damaged: {error}") from None


def has_crlf_line_endings(folder: Path) -> bool:
    """Return whether the first line of the log or of its head file ends with CRLF."""
    for name in (LOG_FILE, HEAD_FILE):
        with suppress(OSError, LedgerError), PrivateDirectory(folder).open_reader(name) as file:
            if file.readline(MAX_LINE_BYTES).endswith(b"\r\n"):
                return True
    return False


def explain_crlf_line_endings(folder: Path) -> str:
    """Return the likely cause of CRLF line endings, and the command that converts them back."""
    files = shlex.join(str(folder / name) for name in (LOG_FILE, HEAD_FILE))
    return (
        "its line endings are CRLF, expected LF. Git converts them if core.autocrlf is set. "
        f"To convert them back, run: perl -pi -e 's/\\r$//' {files}"
    )


class GitConflict(NamedTuple):
    """Where Git has left conflict markers."""

    file: str
    line: int


def find_git_conflict(folder: Path) -> GitConflict | None:
    """Return the first conflict marker in the log or its head file, if there is one."""
    for name in (LOG_FILE, HEAD_FILE):
        with suppress(OSError, LedgerError), PrivateDirectory(folder).open_reader(name) as file:
            for number, raw in enumerate(
                iter(partial(file.readline, MAX_LINE_BYTES), b""), start=1
            ):
                if raw.startswith(b"<<<<<<< "):
                    return GitConflict(name, number)
    return None


def format_log_command(subcommand: str, folder: Path) -> str:
    """Return the command that runs a subcommand such as `verify` on the log in this directory."""
    options = shlex.join([f"--reports={folder.parent}", f"--cluster={folder.name}"])
    return f"{COMMAND_NAME} log {subcommand} {options}"


def build_broken_log_error(folder: Path, reason: str) -> LedgerError:
    """Return the error that refuses a log with a broken chain and says how to proceed."""
    if has_crlf_line_endings(folder):
        return LedgerError(f"{folder / LOG_FILE}: {explain_crlf_line_endings(folder)}")
    verify = format_log_command("verify", folder)
    if conflict := find_git_conflict(folder):
        return LedgerError(
            f"{folder / conflict.file} cannot be trusted: it has Git's conflict markers, because "
            f"the log has forked or was tampered with. For the way on, run `{verify}`"
        )
    return LedgerError(
        f"{folder / LOG_FILE} cannot be trusted: {reason}. Run `{verify}`, "
        "then move its directory out of the reports directory, and keep it as evidence. "
        "The next run starts a new log"
    )


class ChainProblem(NamedTuple):
    """A sign of tampering or damage. `line` is the line's number in the file, starting at 1."""

    line: int
    text: str


@dataclass
class ChainVerifier:
    """Verifies the hash chain incrementally, and collects the problems that it finds."""

    anchored_seqs: Collection[int] = ()  # the numbers of the lines that have an anchor
    line_count: int = 0
    last: LogHead = EMPTY_HEAD
    partial_line_bytes: int = 0  # after the last newline, left by a run killed while writing
    problems: list[ChainProblem] = field(default_factory=list)
    _size: int = 0
    _unreadable_count: int = 0  # lines since `last`
    _intact_hashes: bytearray = field(default_factory=bytearray)  # until the first problem
    _later_hashes: dict[int, str] = field(default_factory=dict)  # of anchored and recent lines
    _saved_digest: bytes = b""  # of the bytes that had been read when the verifier was pickled

    def __post_init__(self) -> None:
        self._content_hash = hashlib.sha256()

    def __getstate__(self) -> dict[str, Any]:
        """Replace the running hash, which cannot be pickled, with its digest. See `resume`."""
        state = dict(vars(self))
        state["_saved_digest"] = state.pop("_content_hash").digest()
        return state

    def read_new_lines(self, folder: Path, on_line: Callable[[LogLine], None]) -> None:
        """Verify each line that has not been read yet, and pass it to `on_line`."""
        self.partial_line_bytes = 0
        for raw in _read_raw_lines(folder, self._size):
            if len(raw) > MAX_LINE_BYTES:
                self.add_problem(self.line_count + 1, LINE_TOO_LONG_MESSAGE)
                return
            self.partial_line_bytes = 0 if raw.endswith(b"\n") else len(raw)
            if self.partial_line_bytes:
                return
            self.line_count += 1
            self._size += len(raw)
            self._content_hash.update(raw)
            try:
                line = LogLine.decode(raw[:-1])
            except RecordError as error:
                self.add_problem(self.line_count, str(error))
                self._unreadable_count += 1
            else:
                self._verify_link(line)
                on_line(line)

    def resume(self, folder: Path) -> bool:
        """Prepare an unpickled verifier, and return whether the bytes it has read are unchanged."""
        self._content_hash = hashlib.sha256()
        progress = ReadProgress("Verifying", 0, self._size)
        with PrivateDirectory(folder).open_reader(LOG_FILE) as log:
            while block := log.read(min(_BLOCK_BYTES, self._size - log.tell())):
                self._content_hash.update(block)
                progress.update(log.tell())
        return self._content_hash.digest() == self._saved_digest

    def contains(self, head: LogHead) -> bool:
        """Return whether a line with this number and hash has been read."""
        end = head.seq * _HASH_BYTES
        intact_hash = self._intact_hashes[end - _HASH_BYTES : end].hex()
        return head == EMPTY_HEAD or head.hash == self._later_hashes.get(head.seq, intact_hash)

    def _verify_link(self, line: LogLine) -> None:
        """Add a problem unless the line follows the previous one by number and by hash."""
        number, expected = self.line_count, self.last.seq + self._unreadable_count + 1
        if line.seq != expected:
            reason = "missing or moved" if line.seq > expected else "repeated, moved or inserted"
            self.add_problem(
                number,
                f"its sequence number is {line.seq}, expected {expected}: lines are {reason}",
            )
        elif line.prev != self.last.hash and not self._unreadable_count:
            message = f"it was changed: line {number} records a different hash for it"
            self.add_problem(max(number - 1, 1), message)
        self.last = line.head
        self._unreadable_count = 0
        if not self.problems:
            self._intact_hashes += bytes.fromhex(line.hash)
            return
        # In a broken log, a line's number does not tell its position.
        self._later_hashes[line.seq] = line.hash
        if line.seq - _RECENT_HASH_COUNT not in self.anchored_seqs:
            self._later_hashes.pop(line.seq - _RECENT_HASH_COUNT, None)

    def add_problem(self, line: int, text: str) -> None:
        """Record a problem, unless the maximum number has been reached."""
        if len(self.problems) < _MAX_PROBLEMS:
            self.problems.append(ChainProblem(line, text))

    def verify_head(self, head: LogHead | None) -> list[str]:
        """Add a problem if the head file does not match the chain, and return any notes.

        A head file that is one line behind, as after a kill, is only worth a note.
        """
        last, (seq, digest) = self.last.seq, head or EMPTY_HEAD
        if head is None and last > 1:
            self.add_problem(last, "the head file, which should name this line, is missing")
        elif seq > last:
            self.add_problem(
                last + 1, f"missing: the log was truncated here, the head file names line {seq}"
            )
        elif seq > last - _RECENT_HASH_COUNT and not self.contains(LogHead(seq, digest)):
            self.add_problem(seq, "it is not the line that the head file records")
        elif last > seq + 1:
            self.add_problem(seq + 2, f"no run wrote it: the head file ends at line {seq}")
        elif last > seq:
            return [f"the head file is one line behind ({seq}): a run was killed while writing"]
        return []
