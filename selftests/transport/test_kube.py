"""The Kubernetes API through the VIP: what is sent once, and what comes back of it."""

import asyncio
import json
import time

import pytest

from rke2_acceptance.queries.requests import HttpResponse, KubeChange, KubeGet
from selftests.transport.stand import VIP, answering, saying, silent, turned_away, unanswered


def test_an_answer_and_what_was_sent_for_it(kube):
    api = kube.serve(answering({"kind": "Node"}))
    answer = kube.get("/api/v1/nodes/rke-cp01")
    assert (answer.status, answer.body) == (200, b'{"kind": "Node"}')
    (asked,) = api.asked
    assert asked.line == "GET /api/v1/nodes/rke-cp01"
    assert b"\r\nHost: 10.72.0.20:6443\r\n" in asked.head
    assert b"accept: application/json" in asked.head.lower()
    assert b"authorization" not in asked.head.lower()


@pytest.mark.parametrize("status", [302, 401, 403, 404, 410, 429, 500, 503])
def test_every_status_is_an_answer_and_only_too_many_requests_is_sent_again(kube, status):
    extra = "Retry-After: 0\r\nLocation: https://10.72.0.20:6443/elsewhere\r\n"
    api = kube.serve(answering(b"nope", status, extra))
    for answer in (kube.get(), kube.change("DELETE", "/api/v1/nodes/x")):
        assert (answer.status, answer.body) == (status, b"nope")
    assert list(dict.fromkeys(api.lines)) == [
        "GET /api/v1/nodes?limit=500",
        "DELETE /api/v1/nodes/x",
    ]
    assert (len(api.lines) > 2) == (status == 429)


def test_a_write_carries_its_document(kube):
    api = kube.serve(answering(status=201))
    kube.change("POST", "/api/v1/namespaces", {"metadata": {"name": "x"}})
    kube.change("PATCH", "/api/v1/nodes/x", {"spec": {"unschedulable": None}})
    kube.change("DELETE", "/api/v1/nodes/x?propagationPolicy=Background")
    assert [asked.body and json.loads(asked.body) for asked in api.asked] == [
        {"metadata": {"name": "x"}},
        {"spec": {"unschedulable": None}},
        b"",
    ]
    types = [b"application/merge-patch+json" in asked.head for asked in api.asked]
    assert types == [False, True, False]


def test_connections_are_kept_and_at_most_eight_requests_are_on_their_way(kube):
    async def slow(asked):
        await asyncio.sleep(0.02)
        await asked.answer(b"{}")

    api = kube.serve(slow)
    client = kube.client(parallel_commands=8)
    requests = [KubeGet(f"/api/v1/nodes/{number}", 5) for number in range(40)]
    answers = client.send(requests)
    assert {answer.status for answer in answers.values() if isinstance(answer, HttpResponse)} == {
        200
    }
    assert (api.most, api.accepted) == (8, 8)
    client.refresh(requests)
    assert api.accepted == 8
    assert kube.readings == 1
    assert client.bastion.connections == 1


def test_a_kept_connection_that_ended_meanwhile_is_not_used(kube):
    async def once(asked):
        await asked.answer(b"{}")
        asked.writer.close()

    api = kube.serve(once)
    client = kube.client()
    for number in range(3):
        assert isinstance(kube.get(f"/api/v1/nodes/{number}", client=client), HttpResponse)
        time.sleep(0.05)
    assert api.accepted == 3


def test_a_write_whose_answer_is_lost_may_have_been_carried_out(kube):
    for handler in (saying(b"HTTP/1.1 201 Created\r\nContent-Length: 9\r\n\r\n{"), silent):
        api = kube.serve(handler)
        unanswered(
            kube.change("POST", "/api/v1/namespaces", {}, limit=0.5),
            "it may have been carried out, so it is not sent again",
        )
        assert len(api.asked) == 1


def test_a_write_that_was_never_sent_is_a_refusal(kube):
    kube.site.bastion.forwards.pop((VIP, 6443), None)
    answer = turned_away(kube.change("POST", "/api/v1/namespaces", {}), "Connection refused")
    assert "carried out" not in answer.reason


def test_an_answer_beyond_the_cap_is_not_judged(kube):
    kube.serve(answering(b"x" * 300_000))
    unanswered(
        kube.get(client=kube.client(read_cap_bytes=100_000)), "raise `limits: read_cap_bytes`"
    )


def test_every_kind_of_silence_ends_within_the_limit(kube):
    async def drip(asked):
        await asked.say(b"HTTP/1.1 200 OK\r\nContent-Length: 999\r\n\r\n")
        while True:
            await asked.say(b"x")
            await asyncio.sleep(0.02)

    async def flood(asked):
        await asked.say(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while True:
            await asked.say(b"1\r\nx\r\n" * 1000)

    async def heads(asked):
        while True:
            await asked.say(b"HTTP/1.1 100 Continue\r\n\r\n")
            await asyncio.sleep(0.02)

    client = kube.client()
    kube.serve(answering())
    assert isinstance(kube.get(client=client), HttpResponse)
    for limit, handler in ((0.30, silent), (0.31, drip), (0.32, flood), (0.33, heads)):
        kube.serve(handler)
        client.clear_cache()
        started = time.monotonic()
        unanswered(kube.get("/api/v1/other", limit, client), f"within {limit:g} s")
        assert time.monotonic() - started < limit + 0.5
    assert client.bastion.connections == 1


def test_the_answer_of_a_secret_is_no_evidence_but_its_reading_is(kube):
    kube.serve(answering({"kind": "Node"}))
    client = kube.client()
    kube.get(client=client)
    reading, answer = client.pop_evidence()
    assert reading.stdout.startswith(b"(")
    assert reading.request.command == kube.reading
    assert isinstance(answer, HttpResponse)


def test_a_change_is_sent_once_though_it_is_asked_for_twice(kube):
    api = kube.serve(answering(status=201))
    client = kube.client()
    request = KubeChange("POST", "/api/v1/namespaces", 5, "{}")
    assert kube.ask(request, client) is kube.ask(request, client)
    assert len(api.asked) == 1
