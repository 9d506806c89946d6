"""Copies a file between two hosts that cannot reach each other, through this process.

The data is appended in order to `<name>.part`, so the size of that file is the offset at which an
interrupted copy resumes. Two concurrent writers could only make it too long, which is detected
before it is renamed.

A file name does not identify the content, because RKE2 gives the same name to two snapshots taken
in the same second. Existing data is therefore reused only if both hosts compute the same digest.
"""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix
from rke2_acceptance.cluster.transport.adaptation import adapt_request
from rke2_acceptance.cluster.transport.errors import (
    ConnectFailedError,
    ConnectionLostError,
    ResponseTimeoutError,
    TransportError,
    build_command_error,
    do_nothing,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.ssh.channel import CommandExecution
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
lazy from rke2_acceptance.cluster.transport.copy_plan import FileCopy
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
lazy from rke2_acceptance.cluster.transport.ssh.channel import Channel

_PROGRESS_INTERVAL_SECONDS: Final = 0.2
_STAT_PATTERN = re.compile(r"(?:regular file|regular empty file) (?P<size>\d{1,18}) \d{1,12}\n?")
_NO_SUCH_FILE_SUFFIX = ": No such file or directory"
_SHA256SUM_PATTERN = re.compile(r"\\?(?P<digest>[0-9a-f]{64}) [ *].+\n?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class FileCopier:
    """Copies files between hosts.

    Attributes:
        on_progress: Called a few times a second with the bytes on the target, the file size and the
            elapsed seconds.
        before_change: Called before each command that changes something or moves data.
        record_evidence: Called with each result, to keep it as evidence.
    """

    bastion: BastionTransport
    on_progress: Callable[[int, int, float], None] = do_nothing
    before_change: Callable[[HostCommand], None] = do_nothing
    record_evidence: Callable[[CommandResult], None] = do_nothing

    def copy(self, copy: FileCopy) -> FileTransfer:
        """Copy the file, and resume once if the connection is lost.

        If the copy fails, the partial file stays on the target.
        """
        transfer = FileTransfer(self, copy)
        try:
            transfer.attempt()
        except ConnectionLostError, ConnectFailedError, ResponseTimeoutError:
            if transfer.deadline.expired:
                raise
            self.bastion.allow_reconnect({copy.source, copy.target})
            transfer.resumed = True
            transfer.attempt()
        return transfer


class FileTransfer:
    """The state and statistics of one file copy.

    Attributes:
        sent_bytes: The bytes transferred, which excludes data that was already on the target.
        resumed: Whether the copy was resumed after a lost connection.
        backed_up_existing: Whether a different file had the same name and was kept as a backup.
    """

    def __init__(self, copier: FileCopier, copy: FileCopy) -> None:
        self.sent_bytes, self.resumed, self.backed_up_existing = 0, False, False
        self.deadline, self._started = Deadline(copy.timeout), time.monotonic()
        self._copier, self._copy = copier, copy

    def attempt(self) -> None:
        """Try once to complete the copy.

        A complete copy is left unchanged, a partial copy is resumed, and a partial copy of a
        different file is removed first.
        """
        copy = self._copy
        existing_size = self._get_file_size(copy.name)
        if existing_size == copy.size and self._digests_match(
            copy.build_checksum_requests(copy.name)
        ):
            self._report_progress(copy.size)
            return
        self._run_change(copy.build_mkdir_request())
        partial_size = self._get_file_size(copy.partial_name) or 0
        if partial_size and not (
            partial_size <= copy.size
            and self._digests_match(copy.build_checksum_requests(copy.partial_name, partial_size))
        ):
            self._run_change(copy.build_remove_partial_request())
            partial_size = 0
        if partial_size < copy.size:
            try:
                self._transfer(partial_size)
            except TimeoutError:
                observed = (
                    f"the copy from {copy.source} to {copy.target} timed out after "
                    f"{copy.timeout:g} s"
                )
                detail = f"the partial copy is kept in {copy.folder}/{copy.partial_name}"
                raise TransportError(observed, detail, hint=Fix("copy again to resume")) from None
            partial_size = self._get_file_size(copy.partial_name) or 0
        if partial_size != copy.size:
            observed = f"the copy on {copy.target} has {partial_size:,} bytes"
            details = f"from {copy.source}:{copy.path}", f"to {copy.folder}/{copy.partial_name}"
            hint = Diagnose("find out what else writes to either file, then copy again")
            raise InconclusiveError(
                Finding(observed, expected=f"expected {copy.size:,}", details=details, hint=hint)
            )
        self._report_progress(partial_size)
        self._run_change(copy.build_sync_request())
        self.backed_up_existing |= existing_size is not None
        self._run_change(copy.build_rename_request())

    def _transfer(self, offset: int) -> None:
        """Stream the source file from `offset` on, and append it to the partial file."""
        cluster = self._copier.bastion.cluster
        read_request = adapt_request(cluster, self._copy.build_read_request(offset))
        append_request = adapt_request(cluster, self._copy.build_append_request())
        last_report_at = 0.0
        with (
            self._open_session(read_request) as source,
            self._open_session(append_request) as target,
        ):
            get_host = self._copier.bastion.get_host
            get_host(read_request.host).start_transfer(source, read_request, self.deadline)
            get_host(append_request.host).start_transfer(
                target, append_request, self.deadline, keep_stdin_open=True
            )
            while received := source.receive(self.deadline):
                data = source.stdout_noise.strip_noise(received)
                if not target.write_all(data, self.deadline):
                    break
                self.sent_bytes += len(data)
                offset += len(data)
                if (now := time.monotonic()) - last_report_at >= _PROGRESS_INTERVAL_SECONDS:
                    last_report_at = now
                    self._report_progress(offset)
            if target.is_finished or target.is_connection_lost:
                # Do not wait for the source: with no reader, it would block forever.
                self._wait_for_exit(target, append_request)
                raise _build_copy_error(append_request, "exited before reading all of its input")
            self._wait_for_exit(source, read_request)
            target.shutdown_write()
            self._wait_for_exit(target, append_request)

    @contextmanager
    def _open_session(self, request: HostCommand) -> Iterator[Channel]:
        """Announce the request as a change, and yield an SSH session on its host."""
        self._copier.before_change(request)
        session = self._copier.bastion.get_host(request.host).open_transfer_session(self.deadline)
        try:
            yield session
        finally:
            session.terminate()

    def _get_file_size(self, name: str) -> int | None:
        """Return the size of a file in the target directory, or None if it does not exist."""
        result = self._run(self._copy.build_stat_request(name))
        if (
            result.rc == 1
            and not result.stdout
            and result.stderr_text.endswith(_NO_SUCH_FILE_SUFFIX)
        ):
            return None
        if match := _STAT_PATTERN.fullmatch(_require_exit_zero(result).text):
            return int(match["size"])
        raise _build_copy_error(result.request, "found no regular file", result.stdout)

    def _digests_match(self, requests: tuple[HostCommand, HostCommand]) -> bool:
        """Run both checksum commands and return whether their digests are equal."""
        digests = set()
        for result in map(self._run, requests):
            # A pipeline's exit status is its last command's, so other failures show only on stderr.
            if (
                result.rc
                or result.stderr_lines
                or not (match := _SHA256SUM_PATTERN.fullmatch(result.text))
            ):
                raise _build_copy_error(
                    result.request, "returned no SHA-256", result.stdout, result.stderr
                )
            digests.add(match["digest"])
        return len(digests) == 1

    def _report_progress(self, copied_bytes: int) -> None:
        """Pass the bytes copied, the file size and the elapsed time to the progress callback."""
        self._copier.on_progress(copied_bytes, self._copy.size, time.monotonic() - self._started)

    def _run_change(self, request: HostCommand) -> None:
        """Announce the command as a change, run it, and raise unless it exits 0."""
        self._copier.before_change(request)
        _require_exit_zero(self._run(request))

    def _run(self, request: HostCommand) -> CommandResult:
        """Run the command and record its result as evidence."""
        result = self._copier.bastion.get_host(request.host).run(request)
        self._copier.record_evidence(result)
        return result

    def _wait_for_exit(self, session: Channel, request: HostCommand) -> None:
        """Wait for a started command, record its result, and raise unless it exits 0."""
        max_bytes = self._copier.bastion.cluster.limits.read_cap_bytes
        result = CommandExecution(session, request, self.deadline, max_bytes).run(
            already_started=True
        )
        self._copier.record_evidence(result)
        _require_exit_zero(result)


def _require_exit_zero(result: CommandResult) -> CommandResult:
    """Return the command's result, or raise a copy error if its exit status is not 0."""
    if result.rc != 0:
        raise _build_copy_error(result.request, f"exited with status {result.rc}", result.stderr)
    return result


def _build_copy_error(request: HostCommand, problem: str, *outputs: bytes) -> InconclusiveError:
    """Return the error for a failed command of a copy, with its output as details."""
    hint = Fix("fix the problem, then copy again to resume")
    return InconclusiveError(
        build_command_error(request, problem, *map(to_printable_line, outputs), hint=hint).finding
    )
