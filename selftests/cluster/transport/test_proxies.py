"""Streams through proxies that reply in pieces, reply wrongly, or do not reply."""

import socket
import ssl
import threading
import time
from contextlib import suppress

import pytest

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.transport.kube.direct_stream import ConnectError, DirectForwarder
from rke2_acceptance.cluster.transport.kube.urls import parse_url

SOCKS_CONNECTED = bytes([5, 0, 0, 1]) + bytes(6)


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


def serve(listener, *replies, pause=0):
    """Answer each request with the next reply, byte by byte, and return the list of requests."""
    requests = []

    def answer():
        with suppress(OSError), listener.accept()[0] as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for reply in replies:
                requests.append(client.recv(4096))
                for byte in reply:
                    client.sendall(bytes([byte]))
                    time.sleep(pause)
            client.shutdown(socket.SHUT_WR)
            while client.recv(4096):
                pass

    threading.Thread(target=answer, daemon=True).start()
    return requests


def open_tunnel(port, scheme, login="bob:hushword", server="api.example.test", timeout=30):
    proxy = parse_url(f"{scheme}://{login}@127.0.0.1:{port}")
    forwarder = DirectForwarder(proxy, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "", timeout)
    return forwarder.open_tunnel(server, 6443, timeout)


def test_no_part_of_an_http_reply_is_left_in_the_stream(listener):
    requests = serve(listener, b"HTTP/1.0 200 Connection established\r\nVia: proxy\r\n\r\n", b"!")
    stream = open_tunnel(listener.getsockname()[1], "http", "bob:%E2%82%AC", "2001:db8::1")
    stream.write_all(b"hello", Deadline(30))
    assert stream.receive(Deadline(30)) == b"!"
    stream.close()
    assert requests[0].startswith(b"CONNECT [2001:db8::1]:6443 HTTP/1.1\r\n")
    assert b"Proxy-Authorization: Basic Ym9iOuKCrA==\r\n" in requests[0]


@pytest.mark.parametrize("scheme", ["socks5", "socks5h"])
def test_a_socks_proxy_resolves_the_name_of_the_server(listener, scheme):
    requests = serve(listener, b"\x05\x02", b"\x01\x00", SOCKS_CONNECTED)
    open_tunnel(listener.getsockname()[1], scheme).close()
    assert b"api.example.test" in requests[2]


@pytest.mark.parametrize(
    ("scheme", "login", "replies", "message"),
    [
        ("http", "bob:hushword", [b""], "the proxy closed the connection"),
        ("http", "bob:hushword", [b"SSH-2.0-OpenSSH\r\n"], "the proxy's reply is not HTTP"),
        ("socks5", "bob:hushword", [b""], "Connection closed"),
        ("socks5", "bob:hushword", [b"HTTP/1.1 400 Bad Request\r\n"], "SOCKS version"),
        ("socks5", "bob:hushword", [b"\x05\x02", b"\x01\x01"], "password authentication failure"),
        ("socks5", "bob:hush%C3%A9", [b"\x05\x02"], "at most 255 ASCII characters"),
        ("socks5", "bob:" + "hush" * 64, [b"\x05\x02"], "at most 255 ASCII characters"),
    ],
    ids=["closed", "ssh", "socks closed", "http as socks", "rejected", "not ascii", "too long"],
)
def test_a_failed_handshake_is_described_without_the_password(
    listener, scheme, login, replies, message
):
    serve(listener, *replies)
    with pytest.raises(ConnectError, match=message) as caught:
        open_tunnel(listener.getsockname()[1], scheme, login)
    assert "hush" not in str(caught.value)


@pytest.mark.parametrize("scheme", ["http", "socks5"])
def test_a_silent_proxy_times_out(listener, scheme):
    with pytest.raises(ConnectError, match=r"to the proxy failed: timed out after 0\.1 s"):
        open_tunnel(listener.getsockname()[1], scheme, timeout=0.1)


@pytest.mark.parametrize(
    ("scheme", "replies"),
    [
        ("http", [b"HTTP/1.1 200 Connection established\r\n\r\n"]),
        ("socks5", [b"\x05\x02", b"\x01\x00", bytes([5, 0, 0, 4]) + bytes(18)]),
    ],
    ids=["http", "socks5"],
)
def test_the_timeout_covers_the_whole_reply_of_a_slow_proxy(listener, scheme, replies):
    serve(listener, *replies, pause=0.05)
    with pytest.raises(ConnectError, match=r"to the proxy failed: timed out after 0\.2 s"):
        open_tunnel(listener.getsockname()[1], scheme, timeout=0.2)


@pytest.mark.parametrize("scheme", ["http", "socks5"])
def test_a_proxy_that_does_not_listen_is_not_taken_for_the_server(scheme):
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        with pytest.raises(ConnectError, match=r"to the proxy failed: Connection refused$"):
            open_tunnel(reserved.getsockname()[1], scheme)
