"""Raw TCP servers that hang or disconnect, and a relay that can be frozen or cut."""

import asyncio
import socket
import struct
from contextlib import closing, suppress

from selftests.cluster.transport.loop import BACKGROUND


async def silent(reader, _writer):
    """Read everything and never respond."""
    while await reader.read(65536):
        pass


async def reset(_reader, writer):
    """Reset at once, as a firewall or MaxStartups does."""
    connection = writer.get_extra_info("socket")
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


def saying(text):
    """Return a handler that sends `text` and then stays silent."""

    async def say(reader, writer):
        writer.write(text)
        await silent(reader, writer)

    return say


def hanging_up_after(text):
    """Return a handler that sends `text` and disconnects."""

    async def say(_reader, writer):
        writer.write(text)
        await writer.drain()
        writer.close()

    return say


class RawServer:
    """A loopback server that gives each connection the next behaviour, repeating the last."""

    def __init__(self, behaviours, tls=None):
        self.behaviours, self.tls, self.accepted = behaviours, tls, 0

    def start(self):
        listening = asyncio.start_server(self._serve, "127.0.0.1", 0, ssl=self.tls)
        self.server = BACKGROUND.run(listening)
        self.port = self.server.sockets[0].getsockname()[1]
        return self

    def stop(self):
        BACKGROUND.call(self.server.close)

    async def _serve(self, reader, writer):
        behaviour = self.behaviours[min(self.accepted, len(self.behaviours) - 1)]
        self.accepted += 1
        with closing(writer), suppress(ConnectionError, asyncio.CancelledError):
            await behaviour(reader, writer)


class Relay(RawServer):
    """Forwards bytes to `target`, delayed by `delay` seconds in each direction.

    Attributes:
        turns: The number of round trips, counted when the client sends after the server has.
        greetings: Behaviours for the first connections, which are not forwarded.
    """

    def __init__(self, target, delay=0.0, greetings=()):
        super().__init__([*greetings, self._relay])
        self.target, self.delay, self.turns, self.frozen = target, delay, 0, asyncio.Event()
        self._server_spoke, self._writers = True, []

    def stop(self):
        super().stop()
        self.cut()

    async def _relay(self, reader, writer):
        target_reader, target_writer = await asyncio.open_connection("127.0.0.1", self.target)
        self._writers += [writer, target_writer]
        await asyncio.gather(
            self._pass(reader, target_writer, from_client=True),
            self._pass(target_reader, writer, from_client=False),
            return_exceptions=True,
        )

    def settle(self):
        """Wait until the data in transit has arrived."""
        BACKGROUND.run(asyncio.sleep(4 * self.delay))

    def freeze(self):
        """Stop forwarding, but keep the connections open."""
        BACKGROUND.call(self.frozen.set)

    def thaw(self):
        BACKGROUND.call(self.frozen.clear)

    def cut(self):
        """Close every connection that passes through."""

        BACKGROUND.call(self.cut_soon)

    def cut_soon(self):
        """Close every connection. Call this in the event loop's thread."""
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    async def _pass(self, reader, writer, *, from_client):
        loop = asyncio.get_running_loop()
        while data := await reader.read(1 << 20):
            if self.frozen.is_set():
                continue
            if from_client and self._server_spoke:
                self.turns += 1
            self._server_spoke = not from_client
            if self.delay:
                loop.call_later(self.delay, self._write, writer, data)
            else:
                self._write(writer, data)
                await writer.drain()
        writer.close()

    @staticmethod
    def _write(writer, data):
        if not writer.is_closing():
            writer.write(data)
