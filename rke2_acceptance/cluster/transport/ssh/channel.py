"""An SSH channel that records how it ended, and the execution of one command on it.

paramiko reports exit status -1 for a command killed by a signal, a channel closed without a status,
and a lost connection. This channel records the messages that distinguish them.
"""

import contextlib
import signal
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, Protocol

import paramiko
from paramiko.common import cMSG_CHANNEL_CLOSE, cMSG_CHANNEL_REQUEST
from paramiko.message import Message

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import WAIT_SLICE_SECONDS, Stopwatch
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose
from rke2_acceptance.cluster.queries.preamble import COMMAND_PREAMBLE, OUTPUT_START_MARKER
from rke2_acceptance.cluster.queries.requests import CommandResult, get_shown_command
from rke2_acceptance.cluster.transport.errors import (
    CommandTimeoutError,
    ConnectionLostError,
    TransportError,
    build_command_error,
    do_nothing,
    format_command,
    to_printable_line,
)
lazy from rke2_acceptance.cluster.queries.deadline import Deadline
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.queries.requests import HostCommand
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer

WINDOW_AND_PACKET_BYTES = (2 * 1024 * 1024, 32 * 1024)
"""The SSH window size and the maximum packet size that the peer may use."""
_READ_CHUNK_BYTES = 64 * 1024
LOGIN_NOISE_WARNING: Final = (
    "the login shell prints text before each command (see ~/.bashrc); it is ignored"
)
_MAX_NOISE_BYTES: Final = 64 * 1024

_OUTPUT_CHUNK_BYTES = 256 * 1024


def build_ssh_message(kind: bytes, *fields: str | int) -> Message:
    """Return an SSH message of the given type with string, boolean and 32-bit fields."""
    message = Message().add_byte(kind)
    for value in fields:
        # paramiko's `add` uses a different encoding for large numbers.
        if type(value) is int:
            message.add_int(value)
        else:
            message.add(value)
    return message


class ParentConnection(Protocol):
    """The part of `SshConnection` that a channel and its users need."""

    peer: Peer

    @property
    def close_reason(self) -> str:
        """Return why the connection ended."""

    @property
    def is_unresponsive(self) -> bool:
        """Return whether the connection has ended or a keepalive reply is overdue."""

    def send(self, message: Message) -> None:
        """Send one message, or raise `ConnectionLostError`."""

    def probe_peer(self) -> bool:
        """Return whether the peer is alive."""

    def close_if_unresponsive(self, since: float) -> None:
        """Close the connection if the peer has stopped responding."""

    def build_lost_error(self) -> ConnectionLostError:
        """Return an error that says how the connection ended."""

    def build_unreachable_finding(self, observed: str) -> Finding:
        """Return a finding that names the host that is unreachable."""


class _SendGuard:
    """Wraps the connection for one channel, and drops messages sent after the channel's close.

    paramiko decides what to send under a lock but sends it without one, so an EOF or a window
    update can follow a close sent by another thread. sshd then drops the whole connection.
    """

    def __init__(self, connection: ParentConnection) -> None:
        self._connection = connection
        self._send_lock = threading.RLock()
        self._closed = False

    def _send_user_message(self, message: Message) -> None:
        """Send an SSH message, unless this channel's close message has already been sent."""
        with self._send_lock:
            if self._closed:
                return
            self._closed = message.asbytes().startswith(cMSG_CHANNEL_CLOSE)
            self._connection.send(message)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connection, name)


class _ActivityEvent(threading.Event):
    """An event that is set when anything happens on a channel.

    Both stream buffers share this event and try to clear it when they become empty. Only `reset`
    may clear it; otherwise reading one stream could hide new data on the other.
    """

    def clear(self) -> None:
        """Do nothing, so that the stream buffers cannot clear the event."""

    def reset(self) -> None:
        """Clear the event. Call this before reading the streams."""
        super().clear()


class Channel(paramiko.Channel):
    """One command session or one forwarded TCP stream.

    Attributes:
        kind: `session` for commands, `direct-tcpip` for streams.
        activity: Set on data, EOF, exit and close.
        denied: Whether the server refused to run the command.
        closed_by_peer: Whether the server closed the channel. A lost connection does not set it.
        orphaned: Whether the connection ended while the channel was open.
        exit_signal: The name of the signal that killed the command, without `SIG`.
        queued_seconds: How long a stream waited for logins before it could be opened.
        is_retired: Whether a stream must not carry another request.
    """

    connection: ParentConnection
    queued_seconds: float
    is_retired: bool

    if TYPE_CHECKING:

        def _set_transport(self, transport: _SendGuard) -> None: ...
        def _set_window(self, window_size: int, max_packet_size: int) -> None: ...
        def _handle_request(self, message: Message) -> None: ...
        def _handle_close(self, message: Message) -> None: ...
        def _request_failed(self, message: Message) -> None: ...

    def __init__(self, connection: ParentConnection, number: int, kind: str) -> None:
        super().__init__(number)
        self.connection, self.kind, self._send_guard = connection, kind, _SendGuard(connection)
        self._set_transport(self._send_guard)
        self._set_window(*WINDOW_AND_PACKET_BYTES)
        self.activity = _ActivityEvent()
        self.in_buffer.set_event(self.activity)
        self.in_stderr_buffer.set_event(self.activity)
        self.stdout_noise, self.stderr_noise = LoginNoiseFilter(), LoginNoiseFilter()
        self.denied = self.orphaned = self.closed_by_peer = False
        self.exit_signal: str | None = None
        self.queued_seconds = 0.0
        self.is_retired = False

    def on_request(self, message: Message) -> None:
        """Record an exit signal or status, and wake the reader, as nothing else may follow."""
        if message.get_text() == "exit-signal":
            message.get_boolean()
            self.exit_signal = message.get_text()
            self.status_event.set()
        else:
            message.rewind()
            message.get_int()
            self._handle_request(message)
        self.activity.set()

    def on_peer_close(self, message: Message) -> None:
        """Record that the peer closed the channel in an orderly way."""
        self.closed_by_peer = True
        self._handle_close(message)
        self.activity.set()

    def on_request_denied(self, message: Message) -> None:
        """Record that the server refused to run the command."""
        self.denied = True
        self._request_failed(message)
        self.activity.set()

    @property
    def is_finished(self) -> bool:
        """Return whether the peer closed the channel, or sent both EOF and the exit status."""
        return self.closed_by_peer or bool(self.eof_received and self.status_event.is_set())

    def execute(self, line: str) -> None:
        """Ask the server to run exactly this command line, without waiting."""
        self._send_channel_request("exec", line, want_reply=True)

    def start_command(self, command: str, *, keep_stdin_open: bool = False) -> None:
        """Start the command without waiting. Its stdin is empty unless `keep_stdin_open` is set."""
        self.execute(COMMAND_PREAMBLE + command)
        if not keep_stdin_open:
            self.shutdown_write()

    def write_all(self, data: bytes, deadline: Deadline) -> bool:
        """Send all the data, and return False if the channel closed or was lost first.

        Raises:
            TimeoutError: The peer did not accept the data before the deadline.
        """
        offset = 0
        while offset < len(data):
            self.settimeout(max(deadline.remaining, 0.001))
            try:
                sent_bytes = self.send(data[offset : offset + _READ_CHUNK_BYTES])
            except TimeoutError:
                raise
            except OSError, TransportError:
                return False
            if not sent_bytes:
                return False
            offset += sent_bytes
        return True

    def terminate(self) -> None:
        """Send SIGTERM to the command and close the channel, which is all that SSH can do."""
        with contextlib.suppress(TransportError):
            self._send_channel_request("signal", "TERM", want_reply=False)
        self.close()

    def _send_channel_request(self, kind: str, argument: str, *, want_reply: bool) -> None:
        """Send an SSH channel request of the given type with one string argument."""
        message = build_ssh_message(
            cMSG_CHANNEL_REQUEST, self.remote_chanid, kind, want_reply, argument
        )
        self._send_guard._send_user_message(message)

    def close(self) -> None:
        """Close the channel, ignoring a connection that is already lost.

        paramiko closes the channels of a dying connection from that connection's own thread, which
        must survive to wake the waiting threads.
        """
        with contextlib.suppress(TransportError):
            super().close()

    def receive(self, deadline: Deadline) -> bytes:
        """Return the stream's next bytes, or `b""` at its end, or raise `TimeoutError`."""
        self.settimeout(max(deadline.remaining, 0.001))
        return self.recv(_READ_CHUNK_BYTES)

    @property
    def is_connection_lost(self) -> bool:
        """Return whether the channel ended because its connection was lost."""
        return self.closed and not self.closed_by_peer and not self.eof_received

    def _unlink(self) -> None:
        """Record that the connection ended while this channel was open."""
        self.orphaned = True
        super()._unlink()  # type: ignore[misc]


@dataclass(slots=True)
class LoginNoiseFilter:
    """Removes from one stream the text that the login shell prints before the start marker.

    If `marker_found` stays false, the command never started, and `text` says why.
    """

    text: bytes = b""
    marker_found: bool = False

    def strip_noise(self, data: bytes) -> bytes:
        """Return the part of the stream's next bytes that is the command's own output."""
        if self.marker_found:
            return data
        noise, marker, output = (self.text + data).partition(OUTPUT_START_MARKER)
        self.text, self.marker_found = noise[-_MAX_NOISE_BYTES:], bool(marker)
        return output


@dataclass(repr=False)  # The output may contain a key.
class CommandExecution:
    """One command in an open session.

    At most `max_bytes` bytes of stdout and stderr together are kept, and the rest is counted.
    `on_stdout` is called with all of stdout as it arrives, and with empty data a few times a
    second. If it raises, the command is terminated. `guard` is shell text that runs first.
    `start_command` has the signature of `Channel.start_command`.
    """

    session: Channel
    request: HostCommand
    deadline: Deadline
    max_bytes: int
    on_stdout: Callable[[bytes], object] = do_nothing
    guard: str = ""
    start_command: Callable[..., object] = Channel.start_command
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
            command = format_command(get_shown_command(self.request))
            detail = f"{command} may have run, so it is not sent again"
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
        self.start_command(
            self.session, self.guard + self.request.command, keep_stdin_open=stdin is not None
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
                problem = f"timed out after {format_timeout(deadline.timeout)}"
                finding = build_command_error(self.request, problem, progress).finding
                finding = finding.copy_with(shows=FindingCode.TIMED_OUT)
                # A slow command on a responsive host must not be reported as an unreachable host.
                if connection.is_unresponsive:
                    raise TransportError(connection.build_unreachable_finding(finding))
                timeout_error = CommandTimeoutError(finding)
                timeout_error.output = (bytes(self._stdout), bytes(self._stderr))
                raise timeout_error
            session.activity.wait(min(WAIT_SLICE_SECONDS, deadline.remaining))

    def _drain(self) -> None:
        """Read the output that has already arrived on both streams."""
        session = self.session
        self.on_stdout(b"")
        # A stream that never pauses must not outlive the deadline.
        while session.recv_ready() and not self.deadline.expired:
            data = session.stdout_noise.strip_noise(session.recv(_OUTPUT_CHUNK_BYTES))
            self.on_stdout(data)
            self._append_capped(self._stdout, data)
        while session.recv_stderr_ready() and not self.deadline.expired:
            self._append_capped(
                self._stderr,
                session.stderr_noise.strip_noise(session.recv_stderr(_OUTPUT_CHUNK_BYTES)),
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
