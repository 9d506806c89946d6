"""Tests of reads from an API server that has much to send, or that asks the client to wait."""

import gzip
import json
import tracemalloc
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import pytest

from rke2_acceptance.cluster.queries.kube.objects import SLOW_RESPONSE_CAUSE
from rke2_acceptance.cluster.queries.requests import KubeGet, NoResponse
from rke2_acceptance.cluster.transport.kube import api_transport
from selftests.cluster.transport.kubeconfig_site import Reply, build_status, get

AUDITED = {"Audit-Id": "0b1c9f4e"}
METRICS = ("apiserver_request_total",)
NODES = "/api/v1/nodes"
READ_CAP = 100_000
WANTED = b'apiserver_request_total{code="200"} 7\n'
UNWANTED = b'apiserver_request_duration_seconds_bucket{verb="LIST",le="0.5"} 1\n'


@pytest.fixture
def site(kubeconfig_site):
    return kubeconfig_site


@pytest.fixture
def sleeps(monkeypatch):
    """Record the transport's pauses instead of making them."""
    pauses = []
    monkeypatch.setattr(api_transport, "time", SimpleNamespace(sleep=pauses.append))
    return pauses


def encode_reply(body, encoding):
    headers = dict(AUDITED)
    if "gzip" in encoding:
        body = gzip.compress(body, 1)
        headers["Content-Encoding"] = "gzip"
    if "chunked" in encoding:
        chunks = [body[start : start + 4093] for start in range(0, len(body), 4093)]
        body = b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in [*chunks, b""])
        headers["Transfer-Encoding"] = "chunked"
    return Reply(200, body, "text/plain", headers)


def get_metrics(site, reply, limit=60):
    site.respond = lambda _: reply
    request = KubeGet("/metrics", limit, metrics=METRICS)
    return site.connect(read_cap_bytes=READ_CAP).send_uncached(request)


@pytest.mark.parametrize("encoding", ["identity", "gzip", "chunked", "gzip and chunked"])
def test_only_the_wanted_metrics_count_against_the_read_cap(site, encoding):
    page = (UNWANTED * 10 + WANTED) * 1000
    assert get_metrics(site, encode_reply(page, encoding)).body == WANTED * 1000


@pytest.mark.parametrize("encoding", ["identity", "gzip"])
def test_a_very_long_line_is_skipped_without_being_held_in_memory(site, encoding):
    reply = encode_reply(b"x" * 8_000_000 + WANTED + WANTED, encoding)
    site.respond = lambda _: reply
    client = site.connect()
    tracemalloc.start()
    try:
        result = client.send_uncached(KubeGet("/metrics", 60, metrics=METRICS))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert result.body == WANTED
    assert peak < 4_000_000


@pytest.mark.parametrize("page", [WANTED * 10_000, WANTED[:-1] * 10_000], ids=["many", "long"])
def test_the_wanted_metrics_may_not_exceed_the_read_cap(site, page):
    assert "longer than the read cap" in get_metrics(site, encode_reply(page, "gzip")).reason


@pytest.mark.parametrize(
    ("body", "headers"),
    [
        (gzip.compress(WANTED * 100)[:-9], {"Content-Encoding": "gzip"}),
        (WANTED, {"Content-Length": 1000}),
        (b"400\r\n" + WANTED, {"Transfer-Encoding": "chunked"}),
    ],
    ids=["gzip", "length", "chunked"],
)
def test_metrics_that_are_cut_off_are_not_returned(site, body, headers):
    reply = Reply(200, body, "text/plain", AUDITED | headers | {"Connection": "close"})
    assert "before the response was complete" in get_metrics(site, reply).reason


def test_an_error_is_not_filtered(site):
    reply = build_status(403, "forbidden", AUDITED)
    assert get_metrics(site, reply).body == reply.body


@pytest.mark.thorough
def test_metrics_that_have_begun_to_arrive_time_out_because_of_the_connection(site):
    reply = Reply(200, WANTED, "text/plain", AUDITED | {"Content-Length": 1000})
    assert get_metrics(site, reply, limit=3).reason.cause == SLOW_RESPONSE_CAUSE


def serve_list(site, count, item_bytes):
    """Serve a list of numbered items, and return the list of the page sizes that are requested."""
    sizes = []

    def respond(request):
        query = parse_qs(urlsplit(request.target).query)
        sizes.append(int(query["limit"][0]))
        start = int(query.get("continue", ["0"])[0])
        end = min(count, start + sizes[-1])
        metadata = {"resourceVersion": "7", "continue": str(end) if end < count else ""}
        items = [{"number": number, "text": "x" * item_bytes} for number in range(start, end)]
        page = {"kind": "NodeList", "metadata": metadata, "items": items}
        return Reply(body=json.dumps(page).encode())

    site.respond = respond
    return sizes


def test_a_list_whose_page_is_too_large_is_read_in_smaller_pages(site):
    sizes = serve_list(site, 400, 600)
    client = site.connect(read_cap_bytes=READ_CAP)
    result = client.send_uncached(KubeGet(NODES, 60, slim=True))
    assert [item["number"] for item in json.loads(result.body)["items"]] == list(range(400))
    assert sizes == [500, 125, 125, 125, 125]


def test_a_caller_that_reads_page_by_page_gets_smaller_pages_too(site):
    sizes = serve_list(site, 400, 600)
    client = site.connect(read_cap_bytes=READ_CAP)
    for query, token in (("limit=500", "125"), ("limit=500&continue=125", "250")):
        assert json.loads(get(client, f"{NODES}?{query}").body)["metadata"]["continue"] == token
    assert sizes == [500, 125, 125]


def test_one_object_that_exceeds_the_read_cap_is_an_error(site):
    sizes = serve_list(site, 1, 2 * READ_CAP)
    assert "longer than the read cap" in get(site.connect(read_cap_bytes=READ_CAP), NODES).reason
    assert sizes == [500, 125, 31, 7, 1]


def test_a_list_that_is_too_long_as_a_whole_keeps_its_page_size(site):
    sizes = serve_list(site, 5000, 150)
    assert "longer than the read cap" in get(site.connect(read_cap_bytes=READ_CAP), NODES).reason
    assert set(sizes) == {500}


@pytest.mark.parametrize(
    "refusal",
    [
        build_status(429, "Too many requests", {"Retry-After": "800"}),
        build_status(503, "apiserver is shutting down", {"Retry-After": "800"}),
        Reply(503, b"<h1>Maintenance</h1>", "text/html", {"Retry-After": "800"}),
    ],
)
@pytest.mark.parametrize("path", ["/version", NODES])
def test_a_read_is_repeated_after_the_time_that_the_server_names(site, sleeps, refusal, path):
    replies = [refusal, Reply(headers=AUDITED)]
    site.respond = lambda _: replies.pop(0)
    assert get(site.connect(), path, limit=1000).status == 200
    assert sleeps == [pytest.approx(800, abs=60)]


@pytest.mark.parametrize(
    ("status", "value"),
    [(503, None), (503, "Wed, 21 Oct 2099 07:28:00 GMT"), (503, "9" * 5000), (403, "1")],
    ids=["no header", "a date", "a huge number", "another status"],
)
def test_other_refusals_are_final(site, sleeps, status, value):
    site.respond = lambda _: build_status(status, "no", {"Retry-After": value} if value else {})
    assert get(site.connect()).status == status
    assert (len(site.seen), sleeps) == (1, [])


@pytest.mark.parametrize(("seconds", "requests"), [(0, 11), (400, 3), (2000, 1)])
@pytest.mark.usefixtures("sleeps")
def test_retries_end_with_the_timeout_or_after_the_tenth(site, seconds, requests):
    site.respond = lambda _: build_status(503, "no", {"Retry-After": seconds})
    assert get(site.connect(), limit=1000).status == 503
    assert len(site.seen) == requests


def test_a_later_call_does_not_repeat_the_request_too_early(site, sleeps):
    replies = [Reply(429, b"<h1>Slow down</h1>", "text/html", {"Retry-After": "800"})]
    site.respond = lambda _: replies.pop(0) if replies else Reply(headers=AUDITED)
    client = site.connect()
    assert isinstance(get(client), NoResponse)
    client.clear_cache()
    assert "HTTP 429" in get(client).reason
    assert get(client, NODES).status == 200
    assert ([seen.path for seen in site.seen], sleeps) == (["/version", NODES], [])
    assert get(client, limit=1000).status == 200
    assert sleeps == [pytest.approx(800, abs=60)]
