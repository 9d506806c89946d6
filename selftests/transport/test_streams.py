"""Streams through the bastion that live longer than one request, and signs of life beside them."""

import threading

import pytest

from rke2_acceptance.queries.requests import KubeChange
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import (
    EndpointError,
    IncompleteResponseError,
    ResponseTimeoutError,
    TransportError,
)
from rke2_acceptance.transport.kube.http_client import KubeHttpClient
from rke2_acceptance.transport.kube.tls_connection import TlsConnection
from selftests.transport.conftest import BASTION
from selftests.transport.sockets import RawServer, Relay

VIP = ("10.72.0.20", 6443)


def test_a_round_trip_leaves_no_trace(site):
    link = site.link(connect=10)
    for _ in range(3):
        link.round_trip(10)
    assert link.connections == 1
    assert site.bastion.commands == []


def test_many_round_trips_at_once_all_come_back(site):
    link = site.link(connect=10)
    link.round_trip(10)
    threads = [threading.Thread(target=link.round_trip, args=(10,)) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    connection = link.get_host(BASTION).connector.current_connection
    assert not connection._pending_keepalives


def test_a_short_silence_is_told_and_ends_nothing(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    link = site.link(connect=10)
    link.round_trip(10)
    relay.freeze()
    with pytest.raises(ResponseTimeoutError, match=r"no sign of life within 0\.2 s"):
        link.round_trip(0.2)
    with pytest.raises(ResponseTimeoutError, match=r"did not open the connection .* within 0\.2 s"):
        link.open_tunnel(*VIP, 0.2)
    connection = link.get_host(BASTION).connector.current_connection
    assert connection.is_active()
    assert link.connections == 1


def test_a_long_silence_ends_the_connection(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    link = site.link(connect=2)
    link.round_trip(10)
    connection = link.get_host(BASTION).connector.current_connection
    relay.freeze()
    with pytest.raises(TransportError):
        link.round_trip(5)
    connection.join(10)
    assert not connection.is_active()


def test_a_round_trip_after_a_cut_uses_a_new_connection(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    link = site.link(connect=10)
    link.round_trip(10)
    relay.cut()
    link.round_trip(10)
    assert link.connections == 2


def test_a_stream_that_opens_too_late_is_closed(site):
    opened, ended = threading.Event(), threading.Event()

    async def note(reader, _writer):
        opened.set()
        await reader.read_file()
        ended.set()

    raw = RawServer([note]).start()
    site.bastion.forwards[VIP] = raw.port
    relay = site.behind_relay(Relay(site.bastion.port))
    link = site.link(connect=10)
    link.round_trip(10)
    relay.delay = 0.2
    with pytest.raises(ResponseTimeoutError):
        link.open_tunnel(*VIP, 0.1)
    assert opened.wait(10)
    assert ended.wait(10)
    raw.stop()


class Scripted(TlsConnection):
    """A wire that says what it is told and notes what it is sent."""

    def __init__(self, *said):
        self.said, self.sent, self.closed_abruptly, self.kept = list(said), b"", False, True

    def handshake(self):
        pass

    def is_usable(self):
        return True

    def close(self):
        self.kept = False

    def send(self, data):
        self.sent += data

    def recv(self, size):
        return self.said.pop(0) if self.said else b""


def client_of(stream, keep=1):
    client = KubeHttpClient(None, *VIP, None, keep)
    client._connect = lambda _deadline: stream
    return client


def ask(stream, *, keep):
    status, body, _ = client_of(stream, keep).get_health("/readyz", Deadline(5))
    return status, body, stream.kept


def test_neither_path_nor_header_adds_a_line_to_a_request():
    stream = Scripted(b"HTTP/1.1 200 OK\r\n\r\n")
    with pytest.raises(TransportError, match="not sent"):
        client_of(stream).send_change(
            KubeChange("PUT", "/", 5, "{}", False, "a\r\nb"), Deadline(5), 9
        )
    client_of(stream).get("/a b\r\n?c=d%3De,f", Deadline(5), 9)
    assert stream.sent.startswith(b"GET /a%20b%0D%0A?c=d%3De,f HTTP/1.1\r\n")


def test_an_answer_with_two_lengths_is_none():
    answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\n{}x"
    with pytest.raises(EndpointError, match="two lengths"):
        client_of(Scripted(answer)).get("/", Deadline(5), 9)


@pytest.mark.parametrize(
    ("answer", "keep", "kept"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", True, True),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", False, False),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", True, True),
        (b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", True, False),
        (b"HTTP/1.1 200 OK\r\n\r\nok", True, False),
        (b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", True, False),
    ],
)
def test_which_answers_leave_the_stream_usable(answer, keep, kept):
    for said in ([answer], [answer[n : n + 1] for n in range(len(answer))]):
        stream = Scripted(*said)
        assert ask(stream, keep=keep) == (200, b"ok", kept)
        assert (b"Connection: keep-alive" in stream.sent) is keep


def test_two_requests_over_one_stream():
    stream = Scripted(
        b"HTTP/1.1 500 X\r\nContent-Length: 3\r\n\r\nbad",
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
    )
    assert ask(stream, keep=True) == (500, b"bad", True)
    assert ask(stream, keep=True) == (200, b"ok", True)
    with pytest.raises(IncompleteResponseError):
        ask(stream, keep=True)


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok",
        b"",
    ],
)
def test_an_answer_cut_short_is_told_apart(answer):
    with pytest.raises(IncompleteResponseError):
        ask(Scripted(answer), keep=True)
