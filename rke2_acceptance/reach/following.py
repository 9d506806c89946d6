"""One long command, whose output is looked at while it runs, and which ends with its run.

The remote process does not outlive this one by much: it is asked to end by a signal when the run
is interrupted; when the connection is lost its next word has nobody to go to; and the command
line itself should have a limit.
"""

from __future__ import annotations

import contextlib
import queue
import threading
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.requests import Silence
from rke2_acceptance.reach.deadline import Stopwatch
from rke2_acceptance.reach.errors import LinkError, completed

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Answer, HostCommand
    from rke2_acceptance.reach.ssh.bastion import BastionLink

GLANCE: Final = 0.2
"""Seconds between two signs that it is still waited for."""

_LONGEST: Final = 64 * 1024


class Lines:
    """Bytes as they come, cut into lines; a line that never ends is told in pieces."""

    def __init__(self) -> None:
        self._begun = b""

    def taken(self, data: bytes) -> list[str]:
        """The lines that are complete now, without their ends; undecodable bytes are replaced."""
        *lines, self._begun = (self._begun + data).split(b"\n")
        if len(self._begun) > _LONGEST:
            lines.append(self._begun)
            self._begun = b""
        return [line.decode("utf-8", errors="replace").removesuffix("\r") for line in lines]

    def rest(self) -> list[str]:
        """The last line, if it has no end."""
        return self.taken(b"\n") if self._begun else []


class _Ended(Exception):  # noqa: N818
    """The run was interrupted: the command is told to end."""


class Following:
    """One command that is followed.

    Args:
        bastion: the way to its host.
        request: the command.
        told: each line of its stdout, as it comes, and None when there was none for `GLANCE`.
    """

    def __init__(
        self, bastion: BastionLink, request: HostCommand, told: Callable[[str | None], None]
    ) -> None:
        self._bastion = bastion
        self._request = request
        self._told = told
        self._lines = Lines()
        self._heard: queue.SimpleQueue[str | Answer | Exception] = queue.SimpleQueue()
        self._stop = threading.Event()
        self._interruptions = bastion.interruptions

    def answer(self) -> Answer:
        """Send the command, tell of its lines in this thread, and give its answer.

        Whatever is raised here meanwhile, Ctrl-C too, ends the command on its host first.
        """
        work = threading.Thread(target=self._work, name="following", daemon=True)
        work.start()
        try:
            return self._listen()
        except BaseException:
            self._stop.set()
            # What was not sent yet is not sent any more.
            self._bastion.interruptions += 1
            with contextlib.suppress(BaseException):
                work.join(self._bastion.cluster.limits.command)
            raise

    def _listen(self) -> Answer:
        while True:
            # A signal that comes just before a wait does not end it, hence short ones.
            try:
                heard = self._heard.get(timeout=GLANCE)
            except queue.Empty:
                self._told(None)
                continue
            if isinstance(heard, Exception):
                raise heard
            if not isinstance(heard, str):
                return heard
            self._told(heard)

    def _work(self) -> None:
        watch = Stopwatch()
        try:
            answer: Answer = self._bastion.host(self._request.host).run(
                self._request, self._interruptions, self._watch
            )
        except LinkError as error:
            answer = Silence(self._request, completed(error, self._request.host), *watch.read())
        except _Ended:
            return
        except Exception as error:
            # Handed to who waits for it.
            self._heard.put(error)
            return
        for line in self._lines.rest():
            self._heard.put(line)
        self._heard.put(answer)

    def _watch(self, data: bytes) -> None:
        if self._stop.is_set():
            raise _Ended
        for line in self._lines.taken(data):
            self._heard.put(line)
