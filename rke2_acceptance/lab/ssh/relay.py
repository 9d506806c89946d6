"""Adds latency to a connection: each chunk arrives half a round trip later, in order."""

import asyncio
import socket
from contextlib import suppress


async def relay_with_delay(source: socket.socket, target: socket.socket, delay: float) -> None:
    """Copy data from `source` to `target`, delaying each chunk without limiting bandwidth."""
    loop = asyncio.get_running_loop()
    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def deliver() -> None:
        while True:
            due, data = await queue.get()
            await asyncio.sleep(max(0.0, due - loop.time()))
            if not data:
                with suppress(OSError):
                    target.shutdown(socket.SHUT_WR)
                return
            await loop.sock_sendall(target, data)

    delivery = asyncio.create_task(deliver())
    try:
        while data := await loop.sock_recv(source, 1 << 16):
            queue.put_nowait((loop.time() + delay, data))
        queue.put_nowait((loop.time() + delay, b""))
        await delivery
    except OSError:
        delivery.cancel()
        for end in (source, target):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
