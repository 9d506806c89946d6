"""Running one command: both streams drained together, under one deadline and one cap."""

from __future__ import annotations

import contextlib
import signal
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.seconds import format_timeout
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


@dataclass(repr=False)  # what it holds may be a key
class CommandExecution:
    """One command in an open session.

    Of stdout and stderr together `max_bytes` bytes are kept, the rest is counted. `on_stdout` is told all of
    stdout as it comes, and nothing at all a few times a second; what it raises ends the command.
    """

    session: Channel
    request: HostCommand
    deadline: Deadline
    max_bytes: int
    on_stdout: Callable[[bytes], object] = do_nothing
    _stdout: bytearray = field(default_factory=bytearray)
    _stderr: bytearray = field(default_factory=bytearray)
    _received_bytes: int = 0

    def run(self, *, already_started: bool = False) -> CommandResult:
        """Its answer, or `TransportError`; a command that has `already_started` is only waited for."""
        session, host, clock = self.session, self.request.host, Stopwatch()
        try:
            if not already_started:
                self._start()
            self._collect_output(clock.started)
        except ConnectionLostError:
            seen = f"{host}: the connection was lost after {clock.read()[1]:.1f} s"
            doubt = f"{format_command(self.request.command)} may have run, so it is not sent again"
            way = session.connection
            raise ConnectionLostError(
                way.build_unreachable_finding(seen), way.close_reason, doubt
            ) from None
        except BaseException:
            session.terminate()
            raise
        took = clock.read()
        session.close()
        rc, noise = self._get_exit_code(), session.stdout_noise.text
        if not session.stdout_noise.marker_found:
            seen = f"the login shell on {host} runs no command"
            said = to_printable_line(noise + session.stderr_noise.text)
            look = f"log in to {host} by hand"
            raise TransportError(seen, f"it ends with {rc}", said, hint=look, cause=seen)
        cut = max(0, self._received_bytes - self.max_bytes)
        return CommandResult(
            self.request, rc, bytes(self._stdout), bytes(self._stderr), *took, cut, noise
        )

    def _start(self) -> None:
        stdin = self.request.stdin
        self.session.start_command(self.request.command, keep_stdin_open=stdin is not None)
        if stdin is not None:
            try:
                # Whether it took everything does not matter here: its answer tells.
                self.session.write_all(stdin, self.deadline)
            except TimeoutError:
                limit = self.deadline.timeout
                raise build_command_error(
                    self.request, f"did not take its input within {format_timeout(limit)}"
                ) from None
            with contextlib.suppress(OSError, TransportError):
                self.session.shutdown_write()

    def _collect_output(self, started: float) -> None:
        session, deadline, way = self.session, self.deadline, self.session.connection
        while True:
            session.activity.reset()
            ended = session.is_finished
            self._drain()
            if session.denied:
                raise build_command_error(
                    self.request, "is refused: this account may not run commands"
                )
            if ended and not (session.recv_ready() or session.recv_stderr_ready()):
                return
            if session.is_connection_lost:
                raise way.build_lost_error()
            if deadline.expired:
                way.close_if_unresponsive(started)
                so_far = (
                    f"{self._received_bytes} bytes of output so far" if self._received_bytes else ""
                )
                late = build_command_error(
                    self.request, f"did not end within {format_timeout(deadline.timeout)}", so_far
                )
                # A slow command on a host that answers is a cause of its own.
                raise (
                    TransportError(way.build_unreachable_finding(late.finding))
                    if way.is_unresponsive
                    else late
                )
            session.activity.wait(min(WAIT_SLICE_SECONDS, deadline.remaining))

    def _drain(self) -> None:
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
        stream += data[: max(0, self.max_bytes - self._received_bytes)]
        self._received_bytes += len(data)

    def _get_exit_code(self) -> int:
        """Of a signal, what a shell would report."""
        if (name := self.session.exit_signal) is not None:
            if number := signal.Signals.__members__.get(f"SIG{name}"):
                return 128 + number
            raise build_command_error(
                self.request, f"was ended by the unknown signal {to_printable_line(name)}"
            )
        if self.session.exit_status < 0:
            raise build_command_error(self.request, "ended without an exit code")
        return self.session.exit_status
