"""The benchmark's instrument: it forwards faithfully and counts."""

import asyncio

import pytest

from bench.relay import Relay, RelayProcess


async def echo(reader, writer):
    while piece := await reader.read_file(1024):
        writer.write(piece)
        await writer.drain()
    writer.close()


async def through_relay(words):
    """Send words one by one and wait for each echo: what came, and the connections counted."""
    far = await asyncio.start_server(echo, "127.0.0.1", 0)
    relay = Relay(far.sockets[0].getsockname()[1])
    near = await relay.serve()
    reader, writer = await asyncio.open_connection(*near.sockets[0].getsockname())
    came = []
    for word in words:
        writer.write(word)
        came.append(await reader.readexactly(len(word)))
    writer.close()
    assert await reader.read() == b""
    near.close()
    far.close()
    return came, relay.connections


def test_forwards_what_it_gets():
    words = [b"one", b"two" * 1000, b"\x00\xff"]
    assert asyncio.run(through_relay(words)) == (words, 1)


def test_process_counts_and_ends():
    relay = RelayProcess(target=9)
    try:
        assert relay.take_connections() == 0
        assert asyncio.run(connects(relay.port))
        assert relay.take_connections() == 1
        assert relay.take_connections() == 0
        assert relay.count_round_trips(lambda: asyncio.run(connects(relay.port))) == 0
    finally:
        relay.close()


async def connects(port):
    """Whether the port accepts; the relay then finds nobody behind it and closes."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with pytest.raises(asyncio.IncompleteReadError):
        await reader.readexactly(1)
    writer.close()
    return True


async def count_round_trips(batches):
    """Send each batch over three connections at once, and wait for all echoes in between."""
    far = await asyncio.start_server(echo, "127.0.0.1", 0)
    relay = Relay(far.sockets[0].getsockname()[1])
    near = await relay.serve()
    streams = [await asyncio.open_connection(*near.sockets[0].getsockname()) for _ in range(3)]
    relay.take_round_trips(0.2)
    for batch in batches:
        for _, writer in streams:
            writer.writelines(batch)
        for reader, _ in streams:
            assert await reader.readexactly(len(b"".join(batch))) == b"".join(batch)
    counted = relay.take_round_trips(0)
    for reader, writer in streams:
        writer.close()
        assert await reader.read() == b""
    near.close()
    far.close()
    return counted


@pytest.mark.parametrize(
    "batches", [[], [[b"one", b"two" * 50_000, b"three"]], [[b"one"], [b"two"], [b"three"]]]
)
def test_requests_that_do_not_wait_for_each_other_are_one_round_trip(batches):
    # A busy machine can only raise the count.
    counts = (asyncio.run(count_round_trips(batches)) for _ in range(5))
    assert next(count for count in counts if count <= len(batches)) == len(batches)
