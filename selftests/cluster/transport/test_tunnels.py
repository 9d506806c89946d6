"""Tests of keepalives and of long-lived streams through the bastion."""

import threading

import pytest

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.requests import KubeChange
from rke2_acceptance.cluster.transport.errors import (
    EndpointError,
    IncompleteResponseError,
    ResponseTimeoutError,
    TransportError,
)
from rke2_acceptance.cluster.transport.kube.http_client import KubeHttpClient
from rke2_acceptance.cluster.transport.kube.tls_connection import TlsConnection
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.sockets import RawServer, Relay

VIP = ("10.72.0.20", 6443)


def test_a_round_trip_runs_no_command(site):
    bastion = site.link(connect=10)
    for _ in range(3):
        bastion.round_trip(10)
    assert bastion.connections == 1
    assert site.bastion.commands == []


def test_many_round_trips_at_once_all_come_back(site):
    bastion = site.link(connect=10)
    bastion.round_trip(10)
    threads = [threading.Thread(target=bastion.round_trip, args=(10,)) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    connection = bastion.get_host(BASTION).connector.current_connection
    assert not connection._pending_keepalives


def test_a_short_silence_times_out_but_keeps_the_connection(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    bastion = site.link(connect=10)
    bastion.round_trip(10)
    relay.freeze()
    with pytest.raises(ResponseTimeoutError, match=r"no keepalive reply within 0\.2 s"):
        bastion.round_trip(0.2)
    with pytest.raises(ResponseTimeoutError, match=r"did not open the connection .* within 0\.2 s"):
        bastion.open_tunnel(*VIP, 0.2)
    connection = bastion.get_host(BASTION).connector.current_connection
    assert connection.is_active()
    assert bastion.connections == 1


@pytest.mark.thorough
def test_a_long_silence_ends_the_connection(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    bastion = site.link(connect=2)
    bastion.round_trip(10)
    connection = bastion.get_host(BASTION).connector.current_connection
    relay.freeze()
    with pytest.raises(TransportError):
        bastion.round_trip(5)
    connection.join(10)
    assert not connection.is_active()


def test_a_round_trip_after_a_cut_uses_a_new_connection(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    bastion = site.link(connect=10)
    bastion.round_trip(10)
    relay.cut()
    bastion.round_trip(10)
    assert bastion.connections == 2


@pytest.mark.thorough
def test_a_stream_that_opens_too_late_is_closed(site):
    opened, ended = threading.Event(), threading.Event()

    async def note(reader, _writer):
        opened.set()
        await reader.read()
        ended.set()

    raw = RawServer([note]).start()
    site.bastion.forwards[VIP] = raw.port
    relay = site.behind_relay(Relay(site.bastion.port))
    bastion = site.link(connect=10)
    bastion.round_trip(10)
    relay.delay = 0.2
    with pytest.raises(ResponseTimeoutError):
        bastion.open_tunnel(*VIP, 0.1)
    assert opened.wait(60)
    assert ended.wait(60)
    raw.stop()


class ScriptedConnection(TlsConnection):
    """A fake connection that returns scripted chunks and records what is sent."""

    def __init__(self, *chunks):
        self.chunks, self.sent, self.closed_abruptly, self.is_open = list(chunks), b"", False, True

    def handshake(self):
        pass

    def is_usable(self):
        return True

    def close(self):
        self.is_open = False

    def send(self, data):
        self.sent += data

    def recv(self, size):
        return self.chunks.pop(0) if self.chunks else b""


def build_http_client(stream, keep=1):
    client = KubeHttpClient(None, *VIP, None, keep)
    client._connect = lambda *_: stream
    return client


def get_readyz(stream, *, keep):
    status, body, _ = build_http_client(stream, keep).get_health("/readyz", Deadline(5))
    return status, body, stream.is_open


def test_neither_path_nor_header_adds_a_line_to_a_request():
    stream = ScriptedConnection(b"HTTP/1.1 200 OK\r\n\r\n")
    with pytest.raises(TransportError, match="not sent"):
        build_http_client(stream).send_change(
            KubeChange("PUT", "/", 5, "{}", False, "a\r\nb"), Deadline(5), 9
        )
    build_http_client(stream).get("/a b\r\n?c=d%3De,f", Deadline(5), 9)
    assert stream.sent.startswith(b"GET /a%20b%0D%0A?c=d%3De,f HTTP/1.1\r\n")


def test_a_response_with_two_lengths_is_rejected():
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\n{}x"
    with pytest.raises(EndpointError, match="conflicting Content-Length"):
        build_http_client(ScriptedConnection(response)).get("/", Deadline(5), 9)


@pytest.mark.parametrize(
    ("response", "keep", "stays_open"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", True, True),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", False, False),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", True, True),
        (b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", True, False),
        (b"HTTP/1.1 200 OK\r\n\r\nok", True, False),
        (b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", True, False),
    ],
)
def test_which_responses_leave_the_connection_reusable(response, keep, stays_open):
    for chunks in ([response], [response[n : n + 1] for n in range(len(response))]):
        stream = ScriptedConnection(*chunks)
        assert get_readyz(stream, keep=keep) == (200, b"ok", stays_open)
        assert (b"Connection: keep-alive" in stream.sent) is keep


def test_a_response_without_a_length_is_truncated_if_the_peer_vanishes():
    stream = ScriptedConnection(b"HTTP/1.1 200 OK\r\n\r\nok")
    stream.closed_abruptly = True
    with pytest.raises(IncompleteResponseError):
        get_readyz(stream, keep=True)


def test_two_requests_over_one_stream():
    stream = ScriptedConnection(
        b"HTTP/1.1 500 X\r\nContent-Length: 3\r\n\r\nbad",
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
    )
    assert get_readyz(stream, keep=True) == (500, b"bad", True)
    assert get_readyz(stream, keep=True) == (200, b"ok", True)
    with pytest.raises(IncompleteResponseError):
        get_readyz(stream, keep=True)


@pytest.mark.parametrize(
    "response",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok",
        b"",
    ],
)
def test_a_truncated_response_is_detected(response):
    with pytest.raises(IncompleteResponseError):
        get_readyz(ScriptedConnection(response), keep=True)
