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

from rke2_acceptance.queries.requests import NoResponse
from rke2_acceptance.transport.deadline import WAIT_SLICE_SECONDS, Stopwatch
from rke2_acceptance.transport.errors import TransportError, build_error_finding
from rke2_acceptance.transport.text import do_nothing

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.queries.requests import HostCommand, Result
    from rke2_acceptance.transport.ssh.bastion import BastionTransport


T = TypeVar("T")
_MAX_LINE_BYTES: Final = 64 * 1024


class LineSplitter:
    """Bytes as they come, cut into lines; a line that never ends is told in pieces."""

    def __init__(self) -> None:
        self._partial_line = b""

    def feed(self, data: bytes) -> list[str]:
        """The lines that are complete now, without their ends; undecodable bytes are replaced."""
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        if len(self._partial_line) > _MAX_LINE_BYTES:
            lines.append(self._partial_line)
            self._partial_line = b""
        return [line.decode("utf-8", errors="replace").removesuffix("\r") for line in lines]

    def flush(self) -> list[str]:
        """The last line, if it has no end."""
        return self.feed(b"\n") if self._partial_line else []


def stream_command(
    bastion: BastionTransport, request: HostCommand, on_line: Callable[[str | None], None]
) -> Result:
    """Send the command, and tell in this thread each line of its stdout, or None in a pause.

    Whatever is raised here meanwhile, Ctrl-C too, ends the command on its host first.
    """
    heard: queue.SimpleQueue[list[str] | Result | Exception] = queue.SimpleQueue()
    lines, stop, interruptions = LineSplitter(), threading.Event(), bastion.interruptions

    def watch(data: bytes) -> None:
        if stop.is_set():
            raise TransportError("the run was interrupted")
        if complete := lines.feed(data):
            heard.put(complete)

    def work() -> None:
        clock = Stopwatch()
        end: Result | Exception
        try:
            end = bastion.get_host(request.host).run(request, interruptions, watch)
        except TransportError as error:
            end = NoResponse(request, build_error_finding(error, request.host), *clock.read())
        except Exception as error:
            # Handed to who waits for it.
            end = error
        heard.put(lines.flush())
        heard.put(end)

    worker = threading.Thread(target=work, name="following", daemon=True)
    worker.start()
    try:
        while isinstance(news := wait_for_queue_item(heard, lambda: on_line(None)), list):
            for line in news:
                on_line(line)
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


def wait_for_queue_item(
    results: queue.SimpleQueue[T], on_idle: Callable[[], None] = do_nothing
) -> T:
    """The next result, in waits that are short enough for Ctrl-C."""
    while True:
        with contextlib.suppress(queue.Empty):
            return results.get(timeout=WAIT_SLICE_SECONDS)
        on_idle()
