"""Running one command: both streams drained together, under one deadline and one cap."""

from __future__ import annotations

import contextlib
import signal
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.asking.requests import Output
from rke2_acceptance.inventory.seconds import format_timeout
from rke2_acceptance.reach.deadline import GLANCE, Stopwatch
from rke2_acceptance.reach.errors import LinkError, LinkLostError, failed
from rke2_acceptance.reach.text import ignore, printable, quoted

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import HostCommand
    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.channel import Channel

_READ = 256 * 1024


@dataclass(repr=False)  # what it holds may be a key
class Execution:
    """One command in an open session.

    Of stdout and stderr together `cap` bytes are kept, the rest is counted. `watch` is told all of
    stdout as it comes, and nothing at all a few times a second; what it raises ends the command.
    """

    session: Channel
    request: HostCommand
    deadline: Deadline
    cap: int
    watch: Callable[[bytes], object] = ignore
    _out: bytearray = field(default_factory=bytearray)
    _err: bytearray = field(default_factory=bytearray)
    _received: int = 0

    def run(self, *, begun: bool = False) -> Output:
        """Its answer, or `LinkError`; a command that has `begun` is only waited for."""
        session, host, clock = self.session, self.request.host, Stopwatch()
        try:
            if not begun:
                self._begin()
            self._collect(clock.started)
        except LinkLostError:
            seen = f"{host}: the connection was lost after {clock.read()[1]:.1f} s"
            doubt = f"{quoted(self.request.command)} may have run, so it is not sent again"
            way = session.connection
            raise LinkLostError(way.blame(seen), way.obituary, doubt) from None
        except BaseException:
            session.stop()
            raise
        took = clock.read()
        session.close()
        rc, noise = self._exit_code(), session.noise.text
        if not session.noise.over:
            seen = f"the login shell on {host} runs no command"
            said = printable(noise + session.error_noise.text)
            look = f"log in to {host} by hand"
            raise LinkError(seen, f"it ends with {rc}", said, look=look, cause=seen)
        cut = max(0, self._received - self.cap)
        return Output(self.request, rc, bytes(self._out), bytes(self._err), *took, cut, noise)

    def _begin(self) -> None:
        stdin = self.request.stdin
        self.session.start(self.request.command, fed=stdin is not None)
        if stdin is not None:
            try:
                # Whether it took everything does not matter here: its answer tells.
                self.session.feed(stdin, self.deadline)
            except TimeoutError:
                limit = self.deadline.limit
                raise failed(
                    self.request, f"did not take its input within {format_timeout(limit)}"
                ) from None
            with contextlib.suppress(OSError, LinkError):
                self.session.shutdown_write()

    def _collect(self, started: float) -> None:
        session, deadline, way = self.session, self.deadline, self.session.connection
        while True:
            session.bell.rearm()
            ended = session.ended
            self._drain()
            if session.denied:
                raise failed(self.request, "is refused: this account may not run commands")
            if ended and not (session.recv_ready() or session.recv_stderr_ready()):
                return
            if session.lost:
                raise way.lost()
            if deadline.expired:
                way.abandon_if_silent(started)
                so_far = f"{self._received} bytes of output so far" if self._received else ""
                late = failed(
                    self.request, f"did not end within {format_timeout(deadline.limit)}", so_far
                )
                # A slow command on a host that answers is a cause of its own.
                raise LinkError(way.blame(late.finding)) if way.mute else late
            session.bell.wait(min(GLANCE, deadline.remaining))

    def _drain(self) -> None:
        session = self.session
        self.watch(b"")
        # A stream that never pauses must not outlive the deadline.
        while session.recv_ready() and not self.deadline.expired:
            data = session.noise.without(session.recv(_READ))
            self.watch(data)
            self._keep(self._out, data)
        while session.recv_stderr_ready() and not self.deadline.expired:
            self._keep(self._err, session.error_noise.without(session.recv_stderr(_READ)))

    def _keep(self, stream: bytearray, data: bytes) -> None:
        stream += data[: max(0, self.cap - self._received)]
        self._received += len(data)

    def _exit_code(self) -> int:
        """Of a signal, what a shell would report."""
        if (name := self.session.exit_signal) is not None:
            if number := signal.Signals.__members__.get(f"SIG{name}"):
                return 128 + number
            raise failed(self.request, f"was ended by the unknown signal {printable(name)}")
        if self.session.exit_status < 0:
            raise failed(self.request, "ended without an exit code")
        return self.session.exit_status
