"""Runs a long command and passes on its output line by line while it runs.

The remote process does not outlive this one for long. It gets a signal when the run is interrupted,
and its next write fails when the connection is lost. The command line should also set its own
timeout.
"""

import contextlib
import queue
import threading
from collections.abc import Callable
from typing import Final

from rke2_acceptance.cluster.queries.deadline import WAIT_SLICE_SECONDS, Stopwatch
from rke2_acceptance.cluster.queries.requests import NoResponse
from rke2_acceptance.cluster.transport.errors import TransportError, build_error_finding, do_nothing
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Result
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport

_MAX_LINE_BYTES: Final = 64 * 1024


class LineSplitter:
    """Splits a byte stream into lines. A very long line is returned in pieces."""

    def __init__(self) -> None:
        self._partial_line = b""

    def feed(self, data: bytes) -> list[str]:
        """Add data and return the lines that it completes, without line endings.

        Bytes that are not valid UTF-8 are replaced.
        """
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        if len(self._partial_line) > _MAX_LINE_BYTES:
            lines.append(self._partial_line)
            self._partial_line = b""
        return [line.decode("utf-8", errors="replace").removesuffix("\r") for line in lines]

    def flush(self) -> list[str]:
        """Return the last line if it has no line ending, and clear the buffer."""
        return self.feed(b"\n") if self._partial_line else []


def stream_command(
    bastion: BastionTransport, request: HostCommand, on_line: Callable[[str | None], None]
) -> Result:
    """Run the command, call `on_line` for each line of stdout, and return the result.

    `on_line` is called in this thread, with None while there is no output. Any exception raised
    here, including Ctrl-C, first terminates the remote command.
    """
    events: queue.SimpleQueue[list[str] | Result | Exception] = queue.SimpleQueue()
    splitter, stop, interruptions = LineSplitter(), threading.Event(), bastion.interruptions

    def on_stdout(data: bytes) -> None:
        if stop.is_set():
            raise TransportError("the run was interrupted")
        if complete_lines := splitter.feed(data):
            events.put(complete_lines)

    def work() -> None:
        stopwatch = Stopwatch()
        outcome: Result | Exception
        try:
            outcome = bastion.get_host(request.host).run(request, interruptions, on_stdout)
        except TransportError as error:
            outcome = NoResponse(
                request, build_error_finding(error, request.host), *stopwatch.read()
            )
        except Exception as error:
            # The calling thread raises it.
            outcome = error
        events.put(splitter.flush())
        events.put(outcome)

    worker = threading.Thread(target=work, name="stream-command", daemon=True)
    worker.start()
    try:
        while isinstance(event := wait_for_queue_item(events, lambda: on_line(None)), list):
            for line in event:
                on_line(line)
    except BaseException:
        stop.set()
        # This cancels the command if it has not been sent yet.
        bastion.interruptions += 1
        with contextlib.suppress(BaseException):
            worker.join(bastion.cluster.limits.command)
        raise
    if isinstance(event, Exception):
        raise event
    return event


def wait_for_queue_item[T](
    results: queue.SimpleQueue[T], on_idle: Callable[[], None] = do_nothing
) -> T:
    """Return the next item of the queue, waiting in short slices so that Ctrl-C works."""
    while True:
        with contextlib.suppress(queue.Empty):
            return results.get(timeout=WAIT_SLICE_SECONDS)
        on_idle()
