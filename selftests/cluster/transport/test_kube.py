"""Tests of requests to the Kubernetes API through the VIP, and of their responses."""

import asyncio
import json
import time
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeChange, KubeGet
from rke2_acceptance.cluster.transport.errors import do_nothing
from rke2_acceptance.cluster.transport.kube import api_transport
from selftests.cluster.transport.kube_api import (
    VIP,
    assert_no_response,
    assert_rejected,
    responding_with,
    saying,
    silent,
)


def test_a_get_sends_the_expected_headers_and_returns_the_body(kube):
    api = kube.serve(responding_with({"kind": "Node"}))
    result = kube.get("/api/v1/nodes/rke-cp01")
    assert (result.status, result.body) == (200, b'{"kind": "Node"}')
    (received,) = api.requests
    assert received.line == "GET /api/v1/nodes/rke-cp01"
    assert b"\r\nHost: 10.72.0.20:6443\r\n" in received.head
    assert b"accept: application/json" in received.head.lower()
    assert b"authorization" not in received.head.lower()


@pytest.mark.parametrize("status", [302, 401, 403, 404, 410, 429, 500, 503])
def test_every_status_is_returned_and_a_change_is_retried_only_after_429(kube, monkeypatch, status):
    monkeypatch.setattr(api_transport, "time", SimpleNamespace(sleep=do_nothing))
    monkeypatch.setattr(api_transport, "_MAX_RETRIES", 2)
    extra = "Retry-After: 0\r\nLocation: https://10.72.0.20:6443/elsewhere\r\n"
    api = kube.serve(responding_with(b"nope", status, extra))
    for result in (kube.get(), kube.change("DELETE", "/api/v1/nodes/x")):
        assert (result.status, result.body) == (status, b"nope")
    reads = 3 if status >= 429 else 1
    changes = 3 if status == 429 else 1
    expected = ["GET /api/v1/nodes?limit=500"] * reads + ["DELETE /api/v1/nodes/x"] * changes
    assert api.lines == expected


def test_a_refused_eviction_is_not_retried(kube):
    api = kube.serve(responding_with(b"nope", 429, "Retry-After: 1\r\n"))
    assert kube.change("POST", "/api/v1/namespaces/a/pods/b/eviction", {}).status == 429
    assert len(api.lines) == 1


def test_metrics_are_filtered_in_a_tunnel_too(kube):
    kube.serve(responding_with(b"other 1\n" * 1000 + b"wanted 2\n"))
    request = KubeGet("/metrics", 20, metrics=("wanted",))
    assert kube.send(request).body == b"wanted 2\n"


def test_a_write_carries_its_document(kube):
    api = kube.serve(responding_with(status=201))
    kube.change("POST", "/api/v1/namespaces", {"metadata": {"name": "x"}})
    kube.change("PATCH", "/api/v1/nodes/x", {"spec": {"unschedulable": None}})
    kube.change("DELETE", "/api/v1/nodes/x?propagationPolicy=Background")
    assert [received.body and json.loads(received.body) for received in api.requests] == [
        {"metadata": {"name": "x"}},
        {"spec": {"unschedulable": None}},
        b"",
    ]
    types = [b"application/merge-patch+json" in received.head for received in api.requests]
    assert types == [False, True, False]


@pytest.mark.thorough
def test_connections_are_pooled_and_concurrency_is_limited(kube):
    all_busy = asyncio.Barrier(8)

    async def slow(received):
        await all_busy.wait()
        await received.respond(b"{}")

    api = kube.serve(slow)
    client = kube.client(parallel_commands=8)
    requests = [KubeGet(f"/api/v1/nodes/{number}", 30) for number in range(40)]
    results = client.send(requests)
    assert {result.status for result in results.values() if isinstance(result, HttpResponse)} == {
        200
    }
    assert (api.peak, api.accepted) == (8, 8)
    client.refresh(requests)
    assert api.accepted == 8
    assert kube.read_count == 1
    assert client.bastion.connections == 1


def test_a_closed_pooled_connection_is_not_used(kube):
    async def once(received):
        await received.respond(b"{}")
        received.writer.close()

    api = kube.serve(once)
    client = kube.client()
    for number in range(3):
        assert isinstance(kube.get(f"/api/v1/nodes/{number}", client=client), HttpResponse)
        time.sleep(0.05)
    assert api.accepted == 3


@pytest.mark.parametrize("failures", [1, 2])
def test_a_read_whose_connection_closes_is_repeated_once(kube, failures):
    async def close_at_first(received):
        if len(api.requests) <= failures:
            received.writer.close()
        else:
            await received.respond(b"{}")

    api = kube.serve(close_at_first)
    result = kube.get("/api/v1/nodes/a")
    assert (len(api.requests), api.accepted) == (2, 2)
    assert isinstance(result, HttpResponse) is (failures == 1)


def test_a_read_that_the_run_has_aborted_is_not_repeated(kube):
    async def abort(_received):
        await asyncio.to_thread(client._kube.interrupt)

    api, client = kube.serve(abort), kube.client()
    assert not isinstance(kube.get("/api/v1/nodes/a", client=client), HttpResponse)
    assert len(api.requests) == 1


@pytest.mark.thorough
def test_a_write_without_a_response_may_have_been_applied(kube):
    for handler in (saying(b"HTTP/1.1 201 Created\r\nContent-Length: 9\r\n\r\n{"), silent):
        api = kube.serve(handler)
        assert_no_response(
            kube.change("POST", "/api/v1/namespaces", {}, limit=3),
            "it may have been applied, so it is not sent again",
        )
        assert len(api.requests) == 1


def test_a_write_that_was_never_sent_is_a_refusal(kube):
    kube.site.bastion.forwards.pop((VIP, 6443), None)
    result = assert_rejected(kube.change("POST", "/api/v1/namespaces", {}), "Connection refused")
    assert "been applied" not in result.reason


def test_a_response_beyond_the_cap_is_an_error(kube):
    kube.serve(responding_with(b"x" * 300_000))
    assert_no_response(
        kube.get(client=kube.client(read_cap_bytes=100_000)), "raise `limits: read_cap_bytes`"
    )


@pytest.mark.thorough
def test_slow_and_endless_responses_time_out(kube):
    async def drip(received):
        await received.write(b"HTTP/1.1 200 OK\r\nContent-Length: 999999\r\n\r\n")
        while True:
            await received.write(b"x")
            await asyncio.sleep(0.02)

    async def flood(received):
        await received.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while True:
            await received.write(b"1\r\nx\r\n" * 1000)

    async def heads(received):
        while True:
            await received.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            await asyncio.sleep(0.02)

    client = kube.client()
    kube.serve(responding_with())
    assert isinstance(kube.get(client=client), HttpResponse)
    # No response ever ends, so a timeout that restarted with each byte would never expire.
    for limit, handler in ((0.30, silent), (0.31, drip), (0.32, flood), (0.33, heads)):
        kube.serve(handler)
        client.clear_cache()
        assert_no_response(kube.get("/api/v1/other", limit, client), f"within {limit:g} s")
    assert client.bastion.connections == 1


def test_reading_the_kubeconfig_is_evidence_but_its_content_is_not(kube):
    kube.serve(responding_with({"kind": "Node"}))
    client = kube.client()
    kube.get(client=client)
    reading, result = client.pop_evidence()
    assert reading.stdout.startswith(b"(")
    assert reading.request.command == kube.read_command
    assert isinstance(result, HttpResponse)


def test_a_repeated_change_is_sent_only_once(kube):
    api = kube.serve(responding_with(status=201))
    client = kube.client()
    request = KubeChange("POST", "/api/v1/namespaces", 5, "{}")
    assert kube.send(request, client) is kube.send(request, client)
    assert len(api.requests) == 1
