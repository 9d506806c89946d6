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

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.deadline import Deadline
from rke2_acceptance.reach.errors import (
    LinkError,
    LinkLostError,
    NotConnectedError,
    SilentError,
    failed,
)
from rke2_acceptance.reach.ssh.execution import Execution
from rke2_acceptance.reach.text import ignore, printable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.asking.requests import HostCommand, Output
    from rke2_acceptance.reach.copying import Copy
    from rke2_acceptance.reach.ssh.bastion import BastionLink
    from rke2_acceptance.reach.ssh.channel import Channel


_BETWEEN: Final = 0.2
_STAT = re.compile(r"(?:regular file|regular empty file) (?P<size>\d{1,18}) \d{1,12}\n?")
_ABSENT = ": No such file or directory"
_SUM = re.compile(r"\\?(?P<digest>[0-9a-f]{64}) [ *].+\n?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Streamer:
    """Copies files.

    Attributes:
        progress: told (bytes on the target, bytes of the file, seconds), a few times a second.
        before: told each command that changes something or moves data, before it is sent.
        note: told each answer, for the evidence.
    """

    link: BastionLink
    progress: Callable[[int, int, float], None] = ignore
    before: Callable[[HostCommand], None] = ignore
    note: Callable[[Output], None] = ignore

    def copy(self, copy: Copy) -> Copied:
        """Copy, going on once where a cut link left off. If undecided, what arrived stays."""
        copied = Copied(self, copy)
        try:
            copied.attempt()
        except (LinkLostError, NotConnectedError, SilentError):
            if copied.deadline.expired:
                raise
            self.link.renew({copy.source, copy.target})
            copied.resumed = True
            copied.attempt()
        return copied


class Copied:
    """One copy, and what it took.

    Attributes:
        sent: bytes that went over the wire; fewer than the file has if some were there already.
        resumed: whether the link was cut once on the way.
        aside: whether another file had the copy's name; it is kept beside it.
    """

    def __init__(self, streamer: Streamer, copy: Copy) -> None:
        self.sent, self.resumed, self.aside = 0, False, False
        self.deadline, self._started = Deadline(copy.limit), time.monotonic()
        self._by, self._copy = streamer, copy

    def attempt(self) -> None:
        """A whole copy is left alone, a piece of it continued, a piece of another file removed."""
        copy = self._copy
        whole = self._size(copy.name)
        if whole == copy.size and self._equal(copy.summing(copy.name)):
            self._tell(copy.size)
            return
        self._change(copy.making())
        there = self._size(copy.part) or 0
        if there and not (there <= copy.size and self._equal(copy.summing(copy.part, there))):
            self._change(copy.removing())
            there = 0
        if there < copy.size:
            try:
                self._transfer(there)
            except TimeoutError:
                seen = f"the copy from {copy.source} to {copy.target} takes over {copy.limit:g} s"
                kept = f"what arrived stays in {copy.folder}/{copy.part}"
                raise LinkError(seen, kept, look="copy again: it goes on there") from None
            there = self._size(copy.part) or 0
        if there != copy.size:
            seen = f"the copy on {copy.target} has {there:,} bytes"
            rows = f"from {copy.source}:{copy.path}", f"to {copy.folder}/{copy.part}"
            look = "find out who else writes to one of the two, then copy again"
            raise Undecided(Finding(seen, right=f"must be {copy.size:,}", rows=rows, look=look))
        self._tell(there)
        self._change(copy.syncing())
        self.aside |= whole is not None
        self._change(copy.renaming())

    def _transfer(self, offset: int) -> None:
        reading, writing, told = self._copy.reading(offset), self._copy.writing(), 0.0
        with self._session(reading) as source, self._session(writing) as target:
            source.start(reading.command)
            target.start(writing.command, fed=True)
            while received := source.receive(self.deadline):
                data = source.noise.without(received)
                if not target.feed(data, self.deadline):
                    break
                self.sent += len(data)
                offset += len(data)
                if (now := time.monotonic()) - told >= _BETWEEN:
                    told = now
                    self._tell(offset)
            if target.ended or target.lost:
                # Not the source's answer: it would wait for ever for somebody to read.
                self._end(target, writing)
                raise _undecided(writing, "ended before its input")
            self._end(source, reading)
            target.shutdown_write()
            self._end(target, writing)

    @contextmanager
    def _session(self, request: HostCommand) -> Iterator[Channel]:
        self._by.before(request)
        session = self._by.link.host(request.host).beside(self.deadline)
        try:
            yield session
        finally:
            session.stop()

    def _size(self, name: str) -> int | None:
        output = self._run(self._copy.sizing(name))
        if output.rc == 1 and not output.stdout and output.complaint.endswith(_ABSENT):
            return None
        if match := _STAT.fullmatch(_well(output).text):
            return int(match["size"])
        raise _undecided(output.request, "finds no regular file", output.stdout)

    def _equal(self, requests: tuple[HostCommand, HostCommand]) -> bool:
        """Whether both hosts compute the same digest, each of its own file."""
        digests = set()
        for output in map(self._run, requests):
            # The rc is that of the last command of a pipe: the first one can only complain.
            if output.rc or output.complaints or not (match := _SUM.fullmatch(output.text)):
                raise _undecided(output.request, "gives no SHA-256", output.stdout, output.stderr)
            digests.add(match["digest"])
        return len(digests) == 1

    def _tell(self, arrived: int) -> None:
        self._by.progress(arrived, self._copy.size, time.monotonic() - self._started)

    def _change(self, request: HostCommand) -> None:
        self._by.before(request)
        _well(self._run(request))

    def _run(self, request: HostCommand) -> Output:
        output = self._by.link.host(request.host).run(request)
        self._by.note(output)
        return output

    def _end(self, session: Channel, request: HostCommand) -> None:
        cap = self._by.link.cluster.limits.read_cap_bytes
        output = Execution(session, request, self.deadline, cap).run(begun=True)
        self._by.note(output)
        _well(output)


def _well(output: Output) -> Output:
    if output.rc != 0:
        raise _undecided(output.request, f"ended with rc {output.rc}", output.stderr)
    return output


def _undecided(request: HostCommand, how: str, *said: bytes) -> Undecided:
    look = "repair that, then copy again: it goes on where it ended"
    return Undecided(failed(request, how, *map(printable, said), look=look).finding)
