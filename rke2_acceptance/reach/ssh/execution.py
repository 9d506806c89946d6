"""Running one command: both streams drained together, under one deadline and one cap."""

from __future__ import annotations

import contextlib
import signal
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.requests import Output
from rke2_acceptance.reach.errors import LinkError, LinkLostError
from rke2_acceptance.reach.text import printable, quoted

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import HostCommand
    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.channel import Channel

_READ = 256 * 1024
# A signal that comes just before a wait does not end it: Ctrl-C needs short ones.
_GLANCE = 0.2


def unwatched(_data: bytes) -> None:
    """Nobody looks at the output before its end."""


class _Kept:
    """What is kept of both streams, and how much had to be dropped."""

    def __init__(self, cap: int, watch: Callable[[bytes], None]) -> None:
        self._watch = watch
        self.stdout = bytearray()
        self.stderr = bytearray()
        self.dropped = 0
        self._room = cap

    @property
    def received(self) -> int:
        return len(self.stdout) + len(self.stderr) + self.dropped

    def drain(self, session: Channel, deadline: Deadline) -> None:
        # A stream that never pauses must not outlive the deadline.
        self._watch(b"")
        while session.recv_ready() and not deadline.expired:
            data = session.noise.without(session.recv(_READ))
            self._watch(data)
            self._keep(self.stdout, data)
        while session.recv_stderr_ready() and not deadline.expired:
            self._keep(self.stderr, session.error_noise.without(session.recv_stderr(_READ)))

    def _keep(self, stream: bytearray, data: bytes) -> None:
        kept = data[: self._room]
        stream += kept
        self._room -= len(kept)
        self.dropped += len(data) - len(kept)


def run(
    session: Channel,
    request: HostCommand,
    deadline: Deadline,
    cap: int,
    *,
    begun: bool = False,
    watch: Callable[[bytes], None] = unwatched,
) -> Output:
    """Run `request` in an open session; one that has `begun` is only waited for.

    Of stdout and stderr together `cap` bytes are kept, the rest is counted. A command ended by a
    signal has the exit code a shell would report, 128 + its number. `watch` is told all of stdout
    as it comes, and nothing at all a few times a second; what it raises ends the command.

    Raises:
        LinkError: no complete answer within the limit. LinkLostError: the connection died, and
            whether the command ran to its end is not known.
    """
    kept = _Kept(cap, watch)
    at = datetime.now(UTC)
    started = time.monotonic()
    try:
        if not begun:
            _begin(session, request, deadline)
        _collect(session, request, deadline, kept, started)
    except LinkLostError:
        seen = (
            f"{_asked(session, request)}: the connection was lost after "
            f"{time.monotonic() - started:.1f} s ({session.connection.obituary}); it may have run, "
            "so it is not sent again"
        )
        raise LinkLostError(session.connection.blame(seen)) from None
    except BaseException:
        session.stop()
        raise
    seconds = time.monotonic() - started
    session.close()
    rc = _exit_code(session, request)
    if not session.noise.over:
        said = printable(session.noise.text + session.error_noise.text) or "nothing"
        peer = session.connection.peer
        seen = f"{peer}: its login shell did not run {quoted(request.command)} (rc {rc})"
        cause = f"the login shell on {peer.name} runs no command"
        raise LinkError(
            Finding(f"{seen}; it said {said}", look="log in there by hand", cause=cause)
        )
    return Output(
        request,
        rc,
        bytes(kept.stdout),
        bytes(kept.stderr),
        at,
        seconds,
        kept.dropped,
        session.noise.text,
    )


def _asked(session: Channel, request: HostCommand) -> str:
    return f"{session.connection.peer}: {quoted(request.command)}"


def _begin(session: Channel, request: HostCommand, deadline: Deadline) -> None:
    if request.stdin is None:
        session.start(request.command)
        return
    session.start(request.command, fed=True)
    try:
        # Whether it took everything does not matter here: its answer, collected next, tells.
        session.feed(request.stdin, deadline)
    except TimeoutError:
        raise LinkError(
            f"{_asked(session, request)} did not take its input within {deadline.limit:g} s"
        ) from None
    with contextlib.suppress(OSError, LinkError):
        session.shutdown_write()


def _collect(
    session: Channel, request: HostCommand, deadline: Deadline, kept: _Kept, started: float
) -> None:
    what = _asked(session, request)
    while True:
        session.bell.rearm()
        ended = session.ended
        kept.drain(session, deadline)
        if session.denied:
            raise LinkError(f"{what} was not accepted: this account may not run commands")
        if ended and not (session.recv_ready() or session.recv_stderr_ready()):
            return
        if session.lost:
            raise session.connection.lost()
        if deadline.expired:
            session.connection.abandon_if_silent(started)
            seen = (
                f"{what} did not end within {deadline.limit:g} s "
                f"({kept.received} bytes of output so far)"
            )
            # A slow command on a host that answers is a cause of its own.
            raise LinkError(session.connection.blame(seen) if session.connection.mute else seen)
        session.bell.wait(min(_GLANCE, deadline.remaining))


def _exit_code(session: Channel, request: HostCommand) -> int:
    if session.exit_signal is not None:
        name = f"SIG{session.exit_signal}"
        if name in signal.Signals.__members__:
            return 128 + signal.Signals[name].value
        raise LinkError(
            f"{_asked(session, request)} was ended by the unknown signal {printable(name)}"
        )
    if session.exit_status < 0:
        raise LinkError(
            f"{_asked(session, request)} ended without an exit code; its "
            "session was closed by the server"
        )
    return session.exit_status
