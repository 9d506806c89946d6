"""One file from one host to another through this process; none of them can reach the other.

What has arrived lies in `<name>.part` and is only ever added to, in order, so that its size says
where to go on after a cut. Two writers at once could only make it too long, which is found before
it is renamed.

A name says nothing of what is in a file: RKE2 gives two snapshots of one second the same. So what
is there already counts only if both hosts compute the same digest.
"""

from __future__ import annotations

import re
import time
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import (
    ConnectFailedError,
    ConnectionLostError,
    ResponseTimeoutError,
    TransportError,
    build_command_error,
)
from rke2_acceptance.transport.ssh.execution import CommandExecution
from rke2_acceptance.transport.text import do_nothing, to_printable_line

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.queries.requests import CommandResult, HostCommand
    from rke2_acceptance.transport.copy_plan import FileCopy
    from rke2_acceptance.transport.ssh.bastion import BastionTransport
    from rke2_acceptance.transport.ssh.channel import Channel


_PROGRESS_INTERVAL_SECONDS: Final = 0.2
_STAT_PATTERN = re.compile(r"(?:regular file|regular empty file) (?P<size>\d{1,18}) \d{1,12}\n?")
_NO_SUCH_FILE_SUFFIX = ": No such file or directory"
_SHA256SUM_PATTERN = re.compile(r"\\?(?P<digest>[0-9a-f]{64}) [ *].+\n?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class FileCopier:
    """Copies files.

    Attributes:
        on_progress: told (bytes on the target, bytes of the file, seconds), a few times a second.
        before_change: told each command that changes something or moves data, before it is sent.
        record_evidence: told each answer, for the evidence.
    """

    bastion: BastionTransport
    on_progress: Callable[[int, int, float], None] = do_nothing
    before_change: Callable[[HostCommand], None] = do_nothing
    record_evidence: Callable[[CommandResult], None] = do_nothing

    def copy(self, copy: FileCopy) -> FileTransfer:
        """Copy, going on once where a cut link left off. If undecided, what arrived stays."""
        copied = FileTransfer(self, copy)
        try:
            copied.attempt()
        except (ConnectionLostError, ConnectFailedError, ResponseTimeoutError):
            if copied.deadline.expired:
                raise
            self.bastion.allow_reconnect({copy.source, copy.target})
            copied.resumed = True
            copied.attempt()
        return copied


class FileTransfer:
    """One copy, and what it took.

    Attributes:
        sent_bytes: bytes that went over the wire; fewer than the file has if some were there already.
        resumed: whether the link was cut once on the way.
        backed_up_existing: whether another file had the copy's name; it is kept beside it.
    """

    def __init__(self, copier: FileCopier, copy: FileCopy) -> None:
        self.sent_bytes, self.resumed, self.backed_up_existing = 0, False, False
        self.deadline, self._started = Deadline(copy.timeout), time.monotonic()
        self._copier, self._copy = copier, copy

    def attempt(self) -> None:
        """A whole copy is left alone, a piece of it continued, a piece of another file removed."""
        copy = self._copy
        whole = self._get_file_size(copy.name)
        if whole == copy.size and self._digests_match(copy.build_checksum_requests(copy.name)):
            self._report_progress(copy.size)
            return
        self._run_change(copy.build_mkdir_request())
        there = self._get_file_size(copy.partial_name) or 0
        if there and not (
            there <= copy.size
            and self._digests_match(copy.build_checksum_requests(copy.partial_name, there))
        ):
            self._run_change(copy.build_remove_partial_request())
            there = 0
        if there < copy.size:
            try:
                self._transfer(there)
            except TimeoutError:
                seen = f"the copy from {copy.source} to {copy.target} takes over {copy.timeout:g} s"
                kept = f"what arrived stays in {copy.folder}/{copy.partial_name}"
                raise TransportError(seen, kept, hint="copy again: it goes on there") from None
            there = self._get_file_size(copy.partial_name) or 0
        if there != copy.size:
            seen = f"the copy on {copy.target} has {there:,} bytes"
            rows = f"from {copy.source}:{copy.path}", f"to {copy.folder}/{copy.partial_name}"
            look = "find out who else writes to one of the two, then copy again"
            raise InconclusiveError(
                Finding(seen, expected=f"must be {copy.size:,}", details=rows, hint=look)
            )
        self._report_progress(there)
        self._run_change(copy.build_sync_request())
        self.backed_up_existing |= whole is not None
        self._run_change(copy.build_rename_request())

    def _transfer(self, offset: int) -> None:
        reading, writing, told = (
            self._copy.build_read_request(offset),
            self._copy.build_append_request(),
            0.0,
        )
        with self._open_session(reading) as source, self._open_session(writing) as target:
            source.start_command(reading.command)
            target.start_command(writing.command, keep_stdin_open=True)
            while received := source.receive(self.deadline):
                data = source.stdout_noise.strip_noise(received)
                if not target.write_all(data, self.deadline):
                    break
                self.sent_bytes += len(data)
                offset += len(data)
                if (now := time.monotonic()) - told >= _PROGRESS_INTERVAL_SECONDS:
                    told = now
                    self._report_progress(offset)
            if target.is_finished or target.is_connection_lost:
                # Not the source's answer: it would wait for ever for somebody to read.
                self._wait_for_exit(target, writing)
                raise _build_copy_error(writing, "ended before its input")
            self._wait_for_exit(source, reading)
            target.shutdown_write()
            self._wait_for_exit(target, writing)

    @contextmanager
    def _open_session(self, request: HostCommand) -> Iterator[Channel]:
        self._copier.before_change(request)
        session = self._copier.bastion.get_host(request.host).open_transfer_session(self.deadline)
        try:
            yield session
        finally:
            session.terminate()

    def _get_file_size(self, name: str) -> int | None:
        output = self._run(self._copy.build_stat_request(name))
        if (
            output.rc == 1
            and not output.stdout
            and output.stderr_text.endswith(_NO_SUCH_FILE_SUFFIX)
        ):
            return None
        if match := _STAT_PATTERN.fullmatch(_require_exit_zero(output).text):
            return int(match["size"])
        raise _build_copy_error(output.request, "finds no regular file", output.stdout)

    def _digests_match(self, requests: tuple[HostCommand, HostCommand]) -> bool:
        """Whether both hosts compute the same digest, each of its own file."""
        digests = set()
        for output in map(self._run, requests):
            # The rc is that of the last command of a pipe: the first one can only complain.
            if (
                output.rc
                or output.stderr_lines
                or not (match := _SHA256SUM_PATTERN.fullmatch(output.text))
            ):
                raise _build_copy_error(
                    output.request, "gives no SHA-256", output.stdout, output.stderr
                )
            digests.add(match["digest"])
        return len(digests) == 1

    def _report_progress(self, copied_bytes: int) -> None:
        self._copier.on_progress(copied_bytes, self._copy.size, time.monotonic() - self._started)

    def _run_change(self, request: HostCommand) -> None:
        self._copier.before_change(request)
        _require_exit_zero(self._run(request))

    def _run(self, request: HostCommand) -> CommandResult:
        output = self._copier.bastion.get_host(request.host).run(request)
        self._copier.record_evidence(output)
        return output

    def _wait_for_exit(self, session: Channel, request: HostCommand) -> None:
        cap = self._copier.bastion.cluster.limits.read_cap_bytes
        output = CommandExecution(session, request, self.deadline, cap).run(already_started=True)
        self._copier.record_evidence(output)
        _require_exit_zero(output)


def _require_exit_zero(result: CommandResult) -> CommandResult:
    if result.rc != 0:
        raise _build_copy_error(result.request, f"ended with rc {result.rc}", result.stderr)
    return result


def _build_copy_error(request: HostCommand, problem: str, *outputs: bytes) -> InconclusiveError:
    look = "repair that, then copy again: it goes on where it ended"
    return InconclusiveError(
        build_command_error(request, problem, *map(to_printable_line, outputs), hint=look).finding
    )
