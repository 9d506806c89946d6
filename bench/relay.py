"""A TCP relay that runs in its own process and counts connections and round trips.

It measures all contestants in the same way, from outside their processes.

Round trips are counted, not derived from times. While it counts, the relay holds back everything
that the server sends until both sides have been silent for a moment, and then delivers it all at
once. Each delivery is one round trip. On Linux, the relay also waits until every process of the
benchmark is asleep, so that a slow or busy machine does not split one delivery into two. Nothing
can merge two deliveries, so the lowest of several counts is the best estimate.
"""

import argparse
import asyncio
import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import IO

from bench.activity import is_any_process_busy

_CHUNK_BYTES = 65536
SILENCE_SECONDS = 0.1
"""Seconds without traffic after which both sides are assumed to be waiting for each other."""


@dataclass
class Relay:
    """Forwards connections to a port of this machine.

    Attributes:
        silence: While round trips are counted, the seconds of silence that end one; otherwise 0.
        is_busy: Returns whether either side is still computing, and so may have more to send.
    """

    target: int
    connections: int = 0
    round_trips: int = 0
    silence: float = 0.0
    is_busy: Callable[[], bool] = bool
    _buffered_replies: list[tuple[asyncio.StreamWriter, bytes]] = field(default_factory=list)
    _timer: asyncio.TimerHandle | None = None

    async def serve(self) -> asyncio.Server:
        """Start listening on a free loopback port, and return the server."""
        return await asyncio.start_server(self._accept, "127.0.0.1", 0)

    def take_round_trips(self, silence: float) -> int:
        """Return the round trips since the last call. Go on counting unless `silence` is 0."""
        counted, self.silence = self.round_trips, silence
        self._deliver_replies()
        self.round_trips = 0
        return counted

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Count a new connection, and forward it to the target port in both directions."""
        self.connections += 1
        try:
            server_reader, server_writer = await asyncio.open_connection("127.0.0.1", self.target)
        except ConnectionError:
            writer.close()
            return
        await asyncio.gather(
            self._forward(reader, server_writer, replies=False),
            self._forward(server_reader, writer, replies=True),
        )

    async def _forward(
        self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, *, replies: bool
    ) -> None:
        """Copy one direction of a connection until it is closed."""
        sink_socket: socket.socket = sink.get_extra_info("socket")
        sink_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(ConnectionError):
            while (piece := await source.read(_CHUNK_BYTES)) and not sink.is_closing():
                self._send(sink, piece, hold=replies)
                await sink.drain()
        self._send(sink, b"", hold=replies)

    def _send(self, sink: asyncio.StreamWriter, piece: bytes, *, hold: bool) -> None:
        """Write or buffer the bytes, and restart the timer that waits for silence."""
        if hold and self.silence:
            self._buffered_replies.append((sink, piece))
        else:
            _write(sink, piece)
        if self._timer is not None:
            self._timer.cancel()
        if self._buffered_replies:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(self.silence, self._deliver_when_idle)

    def _deliver_when_idle(self, *, was_idle: bool = False) -> None:
        """Deliver the replies once both sides have been idle twice in a row.

        One look is not enough, because work can pass to a thread that has already been examined.
        """
        is_idle = not self.is_busy()
        if is_idle and was_idle:
            self._deliver_replies()
        elif self._buffered_replies:
            again = partial(self._deliver_when_idle, was_idle=is_idle)
            self._timer = asyncio.get_running_loop().call_later(self.silence / 10, again)

    def _deliver_replies(self) -> None:
        """Write all buffered replies, and count them as one round trip."""
        replies, self._buffered_replies = self._buffered_replies, []
        self.round_trips += any(piece for _, piece in replies)
        for sink, piece in replies:
            _write(sink, piece)


def _write(sink: asyncio.StreamWriter, piece: bytes) -> None:
    """Write the bytes. An empty piece is the end of the stream."""
    if not piece:
        sink.close()
    elif not sink.is_closing():
        sink.write(piece)


async def _run(target: int) -> None:
    """Answer each line of standard input, `connections` or `round-trips SILENCE`, with a count."""
    relay = Relay(target, is_busy=partial(is_any_process_busy, os.getppid()))
    server = await relay.serve()
    print(server.sockets[0].getsockname()[1], flush=True)
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        if line.startswith("round-trips"):
            print(relay.take_round_trips(float(line.split()[1])), flush=True)
        else:
            print(relay.connections, flush=True)
            relay.connections = 0
    server.close()


class RelayProcess:
    """Controls a relay that runs in a child process. Closing it stops the process."""

    def __init__(self, target: int) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-m", "bench.relay", str(target)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.port = self._read_number()

    def take_connections(self) -> int:
        """Return the number of connections accepted since the last call."""
        return self._query("connections")

    def count_round_trips(
        self, action: Callable[[], object], silence: float = SILENCE_SECONDS
    ) -> int:
        """Call `action` and return the number of round trips that it waited for.

        The relay slows the action down, so do not time it in the same call.
        """
        self._query(f"round-trips {silence}")
        try:
            action()
        finally:
            counted = self._query("round-trips 0")
        return counted

    def close(self) -> None:
        """Stop the relay's process."""
        _require_pipe(self._process.stdin).close()
        self._process.wait(timeout=10)
        _require_pipe(self._process.stdout).close()

    def _query(self, line: str) -> int:
        """Send a command to the relay, and return the number that it prints."""
        print(line, file=_require_pipe(self._process.stdin), flush=True)
        return self._read_number()

    def _read_number(self) -> int:
        """Read one line from the relay's process, and return it as an integer."""
        return int(_require_pipe(self._process.stdout).readline())


def _require_pipe(pipe: IO[str] | None) -> IO[str]:
    """Return a child process's pipe, after asserting that it is not None."""
    assert pipe is not None
    return pipe


if __name__ == "__main__":
    _parser = argparse.ArgumentParser(description=__doc__)
    _parser.add_argument("target", type=int, help="port of this machine to forward to")
    asyncio.run(_run(_parser.parse_args().target))
