"""One long command, whose output is looked at while it runs, and which ends with its run.

The remote process does not outlive this one by much: it is asked to end by a signal when the run
is interrupted; when the connection is lost its next word has nobody to go to; and the command
line itself should have a limit.
"""

from __future__ import annotations

import contextlib
import queue
import threading
from typing import TYPE_CHECKING, Final, TypeVar

from rke2_acceptance.asking.requests import Silence
from rke2_acceptance.reach.deadline import GLANCE, Stopwatch
from rke2_acceptance.reach.errors import LinkError, completed
from rke2_acceptance.reach.text import ignore

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Answer, HostCommand
    from rke2_acceptance.reach.ssh.bastion import BastionLink


T = TypeVar("T")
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


def follow(
    bastion: BastionLink, request: HostCommand, told: Callable[[str | None], None]
) -> Answer:
    """Send the command, and tell in this thread each line of its stdout, or None in a pause.

    Whatever is raised here meanwhile, Ctrl-C too, ends the command on its host first.
    """
    heard: queue.SimpleQueue[list[str] | Answer | Exception] = queue.SimpleQueue()
    lines, stop, interruptions = Lines(), threading.Event(), bastion.interruptions

    def watch(data: bytes) -> None:
        if stop.is_set():
            raise LinkError("the run was interrupted")
        if complete := lines.taken(data):
            heard.put(complete)

    def work() -> None:
        clock = Stopwatch()
        end: Answer | Exception
        try:
            end = bastion.host(request.host).run(request, interruptions, watch)
        except LinkError as error:
            end = Silence(request, completed(error, request.host), *clock.read())
        except Exception as error:
            # Handed to who waits for it.
            end = error
        heard.put(lines.rest())
        heard.put(end)

    worker = threading.Thread(target=work, name="following", daemon=True)
    worker.start()
    try:
        while isinstance(news := awaited(heard, lambda: told(None)), list):
            for line in news:
                told(line)
    except BaseException:
        stop.set()
        # What was not sent yet is not sent any more.
        bastion.interruptions += 1
        with contextlib.suppress(BaseException):
            worker.join(bastion.cluster.limits.command)
        raise
    if isinstance(news, Exception):
        raise news
    return news


def awaited(results: queue.SimpleQueue[T], meanwhile: Callable[[], None] = ignore) -> T:
    """The next result, in waits that are short enough for Ctrl-C."""
    while True:
        with contextlib.suppress(queue.Empty):
            return results.get(timeout=GLANCE)
        meanwhile()
