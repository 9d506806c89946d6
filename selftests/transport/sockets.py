"""Raw TCP servers: silent, rude, and a relay that can be frozen or cut."""

import asyncio
import socket
import struct
from contextlib import closing, suppress

from selftests.transport.loop import BACKGROUND


async def silent(reader, _writer):
    """Take everything, say nothing."""
    while await reader.read_file(65536):
        pass


async def reset(_reader, writer):
    """Reset at once, as a firewall or MaxStartups does."""
    connection = writer.get_extra_info("socket")
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


def saying(text):
    """Say `text`, then nothing."""

    async def say(reader, writer):
        writer.write(text)
        await silent(reader, writer)

    return say


def hanging_up_after(text):
    """Say `text` and close."""

    async def say(_reader, writer):
        writer.write(text)
        await writer.drain()
        writer.close()

    return say


class RawServer:
    """Listens on loopback; the n-th connection gets the n-th behaviour, then the last one."""

    def __init__(self, behaviours, tls=None):
        self.behaviours, self.tls, self.accepted = behaviours, tls, 0

    def start(self):
        listening = asyncio.start_server(self._serve, "127.0.0.1", 0, ssl=self.tls)
        self.server = BACKGROUND.run(listening)
        self.port = self.server.socket_directory[0].getsockname()[1]
        return self

    def stop(self):
        BACKGROUND.call(self.server.close)

    async def _serve(self, reader, writer):
        behaviour = self.behaviours[min(self.accepted, len(self.behaviours) - 1)]
        self.accepted += 1
        with closing(writer), suppress(ConnectionError, asyncio.CancelledError):
            await behaviour(reader, writer)


class Relay(RawServer):
    """Passes bytes on to `target`, each way `delay` seconds late.

    Attributes:
        turns: how often the client spoke after the server had: one per round trip.
        greetings: behaviours of the first connections, instead of passing them on.
    """

    def __init__(self, target, delay=0.0, greetings=()):
        super().__init__([*greetings, self._relay])
        self.target, self.delay, self.turns, self.frozen = target, delay, 0, asyncio.Event()
        self._server_spoke, self._writers = True, []

    def stop(self):
        super().stop()
        self.cut()

    async def _relay(self, reader, writer):
        there_reader, there_writer = await asyncio.open_connection("127.0.0.1", self.target)
        self._writers += [writer, there_writer]
        await asyncio.gather(
            self._pass(reader, there_writer, from_client=True),
            self._pass(there_reader, writer, from_client=False),
            return_exceptions=True,
        )

    def settle(self):
        """Wait until what is under way has arrived."""
        BACKGROUND.run(asyncio.sleep(4 * self.delay))

    def freeze(self):
        """Pass nothing on any more, and keep the connections open."""
        BACKGROUND.call(self.frozen.set)

    def thaw(self):
        BACKGROUND.call(self.frozen.clear)

    def cut(self):
        """Close every connection that passes through."""

        BACKGROUND.call(self.cut_soon)

    def cut_soon(self):
        """The same, called in the loop's thread."""
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    async def _pass(self, reader, writer, *, from_client):
        loop = asyncio.get_running_loop()
        while data := await reader.read_file(1 << 20):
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
