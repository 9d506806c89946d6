"""Tests of the responses and failures that health checks and object reads share."""

import pytest

from rke2_acceptance.cluster.queries.requests import ApiGet
from rke2_acceptance.cluster.transport.kube.http_client import MAX_HEALTH_BODY_BYTES
from selftests.cluster.transport.hosts import FORBIDDEN, refusing
from selftests.cluster.transport.kube_api import (
    VIP,
    assert_no_response,
    assert_rejected,
    responding_with,
    saying,
)
from selftests.cluster.transport.sockets import RawServer, hanging_up_after, reset, silent

OK = b"HTTP/1.1 200 OK\r\n"
HALF = OK + b"Content-Length: 9\r\n\r\n{"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


@pytest.fixture(params=["check", "get"])
def get(kube, request):
    return getattr(kube, request.param)


@pytest.mark.parametrize("status", [200, 401, 403, 500, 503])
def test_any_status_of_a_health_check_is_returned(kube, status):
    api = kube.serve(responding_with(b"ok", status))
    result, (received,) = kube.check(), api.requests
    assert (result.status, result.body) == (status, b"ok")
    assert received.head.startswith(b"GET /readyz HTTP/1.1\r\nHost: 10.72.0.20:6443\r\n")


def test_every_framing_of_a_body(kube, get):
    for raw_response in (
        CHUNKED + b"1\r\no\r\n1;x=y\r\nk\r\n0\r\n\r\n",
        OK + b"Connection: close\r\n\r\nok",
        OK + b"content-length: 2\r\nX-Long: " + b"x" * 8000 + b"\r\n\r\nok",
    ):
        kube.serve(saying(raw_response))
        assert get().body == b"ok"


@pytest.mark.thorough
def test_an_incomplete_or_invalid_response_is_a_rejection(kube, get):
    cut = [b"", HALF, CHUNKED + b"ff\r\nok"]
    other = [b"SSH-2.0-OpenSSH_9.2\r\n\r\n", b"HTTP/1.1 banana\r\n\r\n", b"\xff" * 4096]
    for raw_response in (*cut, *other, OK + b"X: " + b"x" * 70000 + b"\r\n\r\n"):
        api = kube.serve(saying(raw_response))
        message = (
            "closed before the response was complete"
            if raw_response in cut
            else "invalid HTTP response"
        )
        assert_rejected(get(), message, "10.72.0.20:6443: ", "GET /", "sent from wetopi-ops01")
        # A read is repeated once if its connection closes, whereas a health check never is.
        assert len(api.requests) == 1 + (raw_response in cut and get == kube.get)


def test_an_oversized_body_is_an_error(kube):
    kube.serve(responding_with(b"x" * (MAX_HEALTH_BODY_BYTES + 1)))
    assert_no_response(
        kube.check(limit=20), f"the response body exceeds {MAX_HEALTH_BODY_BYTES} bytes"
    )


def test_forbidden_forwarding_gives_no_response(site, get):
    site.bastion.forwards[VIP, 6443] = FORBIDDEN
    assert_no_response(get(), "refused the connection to 10.72.0.20 port 6443")


def test_connections_that_the_bastion_cannot_make_are_refusals_each_with_its_reason(kube):
    reasons = ["Connection refused", "No route to host", "Connection timed out"]
    reasons += [f"reason {n}." for n in range(20)]
    expected_reasons = {
        ApiGet(f"10.72.0.{n}", "/readyz", 5): reason for n, reason in enumerate(reasons, 100)
    }
    kube.site.bastion.forwards |= {
        (request.address, 6443): refusing(reason) for request, reason in expected_reasons.items()
    }
    for request, result in kube.client().send(list(expected_reasons)).items():
        assert_rejected(result, expected_reasons[request])


def test_a_server_without_tls_is_a_rejection(kube, get):
    for behaviour in (*map(hanging_up_after, (b"HTTP/1.1 400 Bad Request\r\n\r\n", b"")), reset):
        kube.forward_vip_to(RawServer([behaviour]))
        assert_rejected(get())


@pytest.mark.thorough
def test_a_hang_at_any_stage_times_out(kube, get):
    client = kube.connected_client()
    kube.site.bastion.forwards[VIP, 6443] = None
    assert_no_response(get(client=client, limit=0.3))
    kube.forward_vip_to(RawServer([silent]))
    assert_no_response(get(client=client, limit=0.31))
    kube.serve(lambda received: received.write(HALF))
    assert_no_response(get(client=client, limit=2), "no response within 2 s (GET /")
    assert client.bastion.connections == 1


def test_a_bastion_lost_during_a_response_is_reported(kube, get):
    async def cut(received):
        await received.write(HALF)
        for connection in kube.site.bastion.connections:
            connection.abort()

    api = kube.serve(cut)
    assert_no_response(get(), "the connection was lost")
    assert len(api.requests) == 1


@pytest.mark.thorough
def test_proxy_variables_are_ignored(kube, get, monkeypatch):
    proxy = kube.forward_vip_to(RawServer([silent]))
    kube.serve(responding_with())
    monkeypatch.delenv("NO_PROXY", raising=False)
    for url in (f"http://127.0.0.1:{proxy.port}", "socks5://nowhere:1", "banana", "http://[::1"):
        for name in ("HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "ALL_PROXY", "all_proxy"):
            monkeypatch.setenv(name, url)
        assert get().status == kube.execute().status == 200
    assert proxy.accepted == 0
