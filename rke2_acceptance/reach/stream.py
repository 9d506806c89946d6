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
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.deadline import Deadline
from rke2_acceptance.reach.errors import LinkError, LinkLostError, NotConnectedError, SilentError
from rke2_acceptance.reach.ssh import execution
from rke2_acceptance.reach.text import printable, quoted

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.asking.requests import HostCommand, Output
    from rke2_acceptance.reach.copying import Copy
    from rke2_acceptance.reach.ssh.bastion import BastionLink
    from rke2_acceptance.reach.ssh.channel import Channel

    Progress = Callable[[int, int, float], None]

_BETWEEN: Final = 0.2
_STAT = re.compile(r"(?:regular file|regular empty file) (?P<size>\d{1,18}) \d{1,12}\n?")
_ABSENT = ": No such file or directory"
_SUM = re.compile(r"\\?(?P<digest>[0-9a-f]{64}) [ *].+\n?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Copied:
    """What a copy took.

    Attributes:
        sent: bytes that went over the wire; fewer than the file has if some were there already.
        resumed: whether the link was cut once on the way.
        aside: whether another file had the copy's name; it is kept beside it.
    """

    sent: int
    seconds: float
    resumed: bool
    aside: bool


def _nothing(*_: object) -> None:
    pass


class Streamer:
    """Copies files.

    Args:
        link: to the hosts.
        progress: told (bytes on the target, bytes of the file, seconds), a few times a second and
            at the end.
        before: told each command that changes something or moves data, before it is sent.
        note: told each answer, for the evidence.
    """

    def __init__(
        self,
        link: BastionLink,
        *,
        progress: Progress = _nothing,
        before: Callable[[HostCommand], None] = _nothing,
        note: Callable[[Output], None] = _nothing,
    ) -> None:
        self._link = link
        self._progress = progress
        self._before = before
        self._note = note

    def copy(self, copy: Copy) -> Copied:
        """Copy, going on once where a cut link left off. A copy that is there is left alone.

        Another file of that name is kept beside the copy; a piece of another file is removed.

        Raises:
            LinkError: the link was cut twice, or the time is over; what arrived stays for the next
                try.
            Undecided: a host refused, or what lies on the target cannot be told from this copy.
        """
        started, deadline, done = time.monotonic(), Deadline(copy.limit), _Done()
        for resumed in (False, True):
            try:
                self._attempt(copy, deadline, started, done)
            except (LinkLostError, NotConnectedError, SilentError):
                if resumed or deadline.expired:
                    raise
                self._link.renew({copy.source, copy.target})
            else:
                return Copied(done.sent, time.monotonic() - started, resumed, done.aside)
        raise AssertionError

    def _attempt(self, copy: Copy, deadline: Deadline, started: float, done: _Done) -> None:
        whole = self._size(copy, copy.name)
        if whole == copy.size and self._equal(copy.summing(copy.name)):
            self._progress(copy.size, copy.size, time.monotonic() - started)
            return
        self._change(copy.making())
        there = self._begun(copy)
        if there < copy.size:
            self._transfer(copy, there, deadline, started, done)
            there = self._size(copy, copy.part) or 0
        self._must_be_whole(copy, there)
        self._progress(there, copy.size, time.monotonic() - started)
        self._change(copy.syncing())
        done.aside = done.aside or whole is not None
        self._change(copy.renaming())

    def _begun(self, copy: Copy) -> int:
        """How much of this file is there to go on from; a piece of another one is removed."""
        there = self._size(copy, copy.part) or 0
        if there == 0:
            return 0
        if there <= copy.size and self._equal(copy.summing(copy.part, there)):
            return there
        self._change(copy.removing())
        return 0

    def _size(self, copy: Copy, name: str) -> int | None:
        request = copy.sizing(name)
        output = self._run(request)
        if output.rc == 1 and not output.stdout and output.complaint.endswith(_ABSENT):
            return None
        match = _STAT.fullmatch(output.text) if output.rc == 0 else None
        if match is None:
            raise _failed(output, f"on {request.host}: {request.command}", printable(output.stdout))
        return int(match["size"])

    def _equal(self, requests: tuple[HostCommand, HostCommand]) -> bool:
        """Whether both hosts compute the same digest, each of its own file."""
        return len({self._digest(request) for request in requests}) == 1

    def _digest(self, request: HostCommand) -> str:
        output = self._run(request)
        # The rc is that of the last command of a pipe: the first one can only complain.
        said = output.rc == 0 and not output.complaints
        match = _SUM.fullmatch(output.text) if said else None
        if match is None:
            doubt = "whether what lies on the target is this copy is not known"
            raise _failed(output, "repair that, then copy again", printable(output.stdout), doubt)
        return match["digest"]

    def _must_be_whole(self, copy: Copy, size: int) -> None:
        if size != copy.size:
            raise Undecided(
                f"{copy.target}: {copy.folder}/{copy.part} has {size:,} bytes when all has "
                f"arrived, {copy.path} on {copy.source} had {copy.size:,}: either somebody else "
                "writes to the one, or the other has changed; next: find out who does it, then "
                "copy again"
            )

    def _change(self, request: HostCommand) -> None:
        self._before(request)
        self._must_end_well(self._run(request))

    def _run(self, request: HostCommand) -> Output:
        output = self._link.host(request.host).run(request)
        self._note(output)
        return output

    def _transfer(
        self, copy: Copy, offset: int, deadline: Deadline, started: float, done: _Done
    ) -> None:
        reading, writing = copy.reading(offset), copy.writing()
        sessions: list[Channel] = []
        try:
            for request in (reading, writing):
                self._before(request)
                sessions.append(self._link.host(request.host).beside(deadline))
            source, target = sessions
            source.start(reading.command)
            target.start(writing.command, fed=True)
            before = done.sent
            for _ in _pumped(source, target, deadline, done):
                arrived = offset + done.sent - before
                self._progress(arrived, copy.size, time.monotonic() - started)
            if target.ended or target.lost:
                # Not the source's answer: it would wait for ever for somebody to read.
                self._end(target, writing, deadline)
                raise Undecided(f"{copy.target}: {quoted(writing.command)} ended before its input")
            self._end(source, reading, deadline)
            target.shutdown_write()
            self._end(target, writing, deadline)
        except TimeoutError:
            raise LinkError(
                f"{copy.source} to {copy.target}: {copy.path} was not copied within "
                f"{copy.limit:g} s; what arrived stays in {copy.folder}/{copy.part}, so that the "
                "next try goes on there"
            ) from None
        finally:
            for session in sessions:
                session.stop()

    def _end(self, session: Channel, request: HostCommand, deadline: Deadline) -> None:
        cap = self._link.cluster.limits.read_cap_bytes
        output = execution.run(session, request, deadline, cap, begun=True)
        self._note(output)
        self._must_end_well(output)

    def _must_end_well(self, output: Output) -> None:
        if output.rc != 0:
            raise _failed(output, "repair that, then copy again: it goes on where it ended")


def _failed(output: Output, look: str, *rows: str) -> Undecided:
    host, said = output.request.host, printable(output.stderr) or "without a word"
    seen = f"{host}: {quoted(output.request.command)} ended with rc {output.rc}: {said}"
    return Undecided(Finding(seen, where=host, look=look, rows=filter(None, rows)))


@dataclass(slots=True)
class _Done:
    sent: int = 0
    aside: bool = False


def _pumped(source: Channel, target: Channel, deadline: Deadline, done: _Done) -> Iterator[None]:
    """Pass on what the source says until it ends, or the target takes no more.

    Yields now and then, for the progress.
    """
    told = 0.0
    while received := source.receive(deadline):
        data = source.noise.without(received)
        if not target.feed(data, deadline):
            return
        done.sent += len(data)
        if (now := time.monotonic()) - told >= _BETWEEN:
            told = now
            yield
