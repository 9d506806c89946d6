"""Runs one command and reads both output streams under one deadline and one size limit."""

from __future__ import annotations

import contextlib
import signal
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.queries.findings import Diagnose
from rke2_acceptance.queries.requests import CommandResult
from rke2_acceptance.transport.deadline import WAIT_SLICE_SECONDS, Stopwatch
from rke2_acceptance.transport.errors import (
    ConnectionLostError,
    TransportError,
    build_command_error,
)
from rke2_acceptance.transport.text import do_nothing, format_command, to_printable_line

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.queries.requests import HostCommand
    from rke2_acceptance.transport.deadline import Deadline
    from rke2_acceptance.transport.ssh.channel import Channel

_READ_CHUNK_BYTES = 256 * 1024


@dataclass(repr=False)  # The output may contain a key.
class CommandExecution:
    """One command in an open session.

    At most `max_bytes` bytes of stdout and stderr together are kept, and the rest is counted.
    `on_stdout` is called with all of stdout as it arrives, and with empty data a few times a
    second. If it raises, the command is terminated. `guard` is shell text that runs first.
    """

    session: Channel
    request: HostCommand
    deadline: Deadline
    max_bytes: int
    on_stdout: Callable[[bytes], object] = do_nothing
    guard: str = ""
    _stdout: bytearray = field(default_factory=bytearray)
    _stderr: bytearray = field(default_factory=bytearray)
    _received_bytes: int = 0

    def run(self, *, already_started: bool = False) -> CommandResult:
        """Run the command and return its result, or raise `TransportError`.

        With `already_started`, only wait for the command to finish.
        """
        session, host, stopwatch = self.session, self.request.host, Stopwatch()
        try:
            if not already_started:
                self._start()
            self._collect_output(stopwatch.started)
        except ConnectionLostError:
            observed = f"{host}: the connection was lost after {stopwatch.read()[1]:.1f} s"
            detail = f"{format_command(self.request.command)} may have run, so it is not sent again"
            connection = session.connection
            raise ConnectionLostError(
                connection.build_unreachable_finding(observed), connection.close_reason, detail
            ) from None
        except BaseException:
            session.terminate()
            raise
        timing = stopwatch.read()
        session.close()
        rc, noise = self._get_exit_code(), session.stdout_noise.text
        if not session.stdout_noise.marker_found:
            observed = f"the login shell on {host} does not run commands"
            shell_output = to_printable_line(noise + session.stderr_noise.text)
            hint = Diagnose(f"log in to {host} by hand")
            raise TransportError(
                observed, f"it exited with status {rc}", shell_output, hint=hint, cause=observed
            )
        dropped_bytes = max(0, self._received_bytes - self.max_bytes)
        return CommandResult(
            self.request,
            rc,
            bytes(self._stdout),
            bytes(self._stderr),
            *timing,
            dropped_bytes,
            noise,
        )

    def _start(self) -> None:
        """Start the command and send its input, if it has any."""
        stdin = self.request.stdin
        self.session.start_command(
            self.guard + self.request.command, keep_stdin_open=stdin is not None
        )
        if stdin is not None:
            try:
                # If the command does not read all of its input, its result will show that.
                self.session.write_all(stdin, self.deadline)
            except TimeoutError:
                timeout = self.deadline.timeout
                raise build_command_error(
                    self.request, f"did not read its input within {format_timeout(timeout)}"
                ) from None
            with contextlib.suppress(OSError, TransportError):
                self.session.shutdown_write()

    def _collect_output(self, started: float) -> None:
        """Read output until the command ends; raise if it is refused, lost or times out."""
        session, deadline, connection = self.session, self.deadline, self.session.connection
        while True:
            session.activity.reset()
            ended = session.is_finished
            self._drain()
            if session.denied:
                raise build_command_error(
                    self.request, "was refused: this account may not run commands"
                )
            if ended and not (session.recv_ready() or session.recv_stderr_ready()):
                return
            if session.is_connection_lost:
                raise connection.build_lost_error()
            if deadline.expired:
                connection.close_if_unresponsive(started)
                progress = (
                    f"{self._received_bytes} bytes of output so far" if self._received_bytes else ""
                )
                timeout_error = build_command_error(
                    self.request, f"timed out after {format_timeout(deadline.timeout)}", progress
                )
                # A slow command on a responsive host must not be reported as an unreachable host.
                raise (
                    TransportError(connection.build_unreachable_finding(timeout_error.finding))
                    if connection.is_unresponsive
                    else timeout_error
                )
            session.activity.wait(min(WAIT_SLICE_SECONDS, deadline.remaining))

    def _drain(self) -> None:
        """Read the output that has already arrived on both streams."""
        session = self.session
        self.on_stdout(b"")
        # A stream that never pauses must not outlive the deadline.
        while session.recv_ready() and not self.deadline.expired:
            data = session.stdout_noise.strip_noise(session.recv(_READ_CHUNK_BYTES))
            self.on_stdout(data)
            self._append_capped(self._stdout, data)
        while session.recv_stderr_ready() and not self.deadline.expired:
            self._append_capped(
                self._stderr,
                session.stderr_noise.strip_noise(session.recv_stderr(_READ_CHUNK_BYTES)),
            )

    def _append_capped(self, stream: bytearray, data: bytes) -> None:
        """Append as much data as the size limit allows, and count all of it."""
        stream += data[: max(0, self.max_bytes - self._received_bytes)]
        self._received_bytes += len(data)

    def _get_exit_code(self) -> int:
        """Return the exit status, or 128 plus the number of the signal, as a shell would."""
        if (name := self.session.exit_signal) is not None:
            if number := signal.Signals.__members__.get(f"SIG{name}"):
                return 128 + number
            raise build_command_error(
                self.request, f"was killed by the unknown signal {to_printable_line(name)}"
            )
        if self.session.exit_status < 0:
            raise build_command_error(self.request, "ended without an exit code")
        return self.session.exit_status
