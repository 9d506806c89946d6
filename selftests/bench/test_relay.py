"""The benchmark's relay forwards bytes unchanged, and counts connections and round trips."""

import asyncio

import pytest

from bench.relay import Relay, RelayProcess


async def echo(reader, writer):
    while piece := await reader.read(1024):
        writer.write(piece)
        await writer.drain()
    writer.close()


async def send_through_relay(messages):
    """Send each message and wait for its echo. Return the echoes and the connection count."""
    echo_server = await asyncio.start_server(echo, "127.0.0.1", 0)
    relay = Relay(echo_server.sockets[0].getsockname()[1])
    relay_server = await relay.serve()
    reader, writer = await asyncio.open_connection(*relay_server.sockets[0].getsockname())
    echoes = []
    for message in messages:
        writer.write(message)
        echoes.append(await reader.readexactly(len(message)))
    writer.close()
    assert await reader.read() == b""
    relay_server.close()
    echo_server.close()
    return echoes, relay.connections


def test_bytes_are_forwarded_unchanged():
    messages = [b"one", b"two" * 1000, b"\x00\xff"]
    assert asyncio.run(send_through_relay(messages)) == (messages, 1)


def test_the_relay_process_counts_connections_and_exits():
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
    """Connect to the relay, and return True once it closes because its target is not listening."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with pytest.raises(asyncio.IncompleteReadError):
        await reader.readexactly(1)
    writer.close()
    return True


async def count_round_trips(batches):
    """Send each batch over three connections at once, and wait for all echoes in between."""
    echo_server = await asyncio.start_server(echo, "127.0.0.1", 0)
    relay = Relay(echo_server.sockets[0].getsockname()[1])
    relay_server = await relay.serve()
    streams = [
        await asyncio.open_connection(*relay_server.sockets[0].getsockname()) for _ in range(3)
    ]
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
    relay_server.close()
    echo_server.close()
    return counted


@pytest.mark.parametrize(
    "batches", [[], [[b"one", b"two" * 50_000, b"three"]], [[b"one"], [b"two"], [b"three"]]]
)
def test_requests_that_do_not_wait_for_each_other_are_one_round_trip(batches):
    # A busy machine can only raise the count.
    counts = (asyncio.run(count_round_trips(batches)) for _ in range(5))
    assert next(count for count in counts if count <= len(batches)) == len(batches)
