"""Tests that long lists are read page by page and merged."""

import asyncio
import json
from urllib.parse import parse_qs, urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube.api_transport import fetch_all_pages
from selftests.cluster.transport.kube_api import assert_no_response

CAP = 1_000_000


class Pages:
    """A fake API whose list has the given number of items on each page."""

    def __init__(self, *sizes):
        self.sizes = sizes
        self.paths = []
        self.replaced = {}
        self.changes = {}

    def fetch(self, path, max_bytes):
        """Return the status and body of one page."""
        self.paths.append(path)
        token = parse_qs(urlsplit(path).query).get("continue", ["0"])[0]
        number = int(token.rstrip("/+=") or 0)
        if number in self.replaced:
            return self.replaced[number]
        first = sum(self.sizes[:number])
        items = [{"n": first + index} for index in range(self.sizes[number])]
        metadata = {"resourceVersion": "7"} | self.changes
        if number + 1 < len(self.sizes):
            metadata |= {"continue": f"{number + 1}/+=", "remainingItemCount": 9}
        document = {"kind": "NodeList", "apiVersion": "v1", "metadata": metadata, "items": items}
        return 200, json.dumps(document).encode()


@pytest.mark.thorough
@given(st.lists(st.integers(0, 5), min_size=1, max_size=6))
def test_all_items_are_returned_in_order(sizes):
    pages = Pages(*sizes)
    status, body = fetch_all_pages(pages.fetch, "/api/v1/nodes?labelSelector=a%3Db", CAP)
    document = json.loads(body)
    assert status == 200
    assert [item["n"] for item in document["items"]] == list(range(sum(sizes)))
    assert document["kind"] == "NodeList"
    assert document["metadata"] == {"resourceVersion": "7"}
    assert pages.paths[0] == "/api/v1/nodes?labelSelector=a%3Db&limit=500"
    assert pages.paths[1:2] in ([], [f"{pages.paths[0]}&continue=1%2F%2B%3D"])


@pytest.mark.parametrize(
    "path",
    [
        "/readyz",
        "/version",
        "/api/v1/nodes/rke-cp01",
        "/api/v1/namespaces/kube-system",
        "/api/v1/namespaces/kube-system/pods/x",
        "/api/v1/namespaces/kube-system/pods/x/log?container=c",
        "/apis/apps/v1/namespaces/x/deployments/y",
        "/apis/cilium.io/v2/ciliumnodes/rke-cp01",
        "/api/v1/pods?limit=1",
        "/api/v1/pods?watch=1",
    ],
)
def test_other_paths_are_not_paginated(path):
    pages = Pages(1, 1)
    assert fetch_all_pages(pages.fetch, path, CAP)[0] == 200
    assert pages.paths == [path]


@pytest.mark.parametrize(
    "path",
    [
        "/api/v1/nodes",
        "/api/v1/namespaces",
        "/api/v1/namespaces/kube-system/pods",
        "/apis/apps/v1/daemonsets",
        "/apis/cilium.io/v2/namespaces/x/ciliumendpoints",
    ],
)
def test_lists_are_paginated(path):
    pages = Pages(1)
    fetch_all_pages(pages.fetch, path, CAP)
    assert pages.paths == [f"{path}?limit=500"]


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        (410, b"{}", "changed while it was read"),
        (200, b"{}", "cannot be read"),
        (200, b'{"metadata": {}, "items": 3}', "cannot be read"),
        (200, b"\xff", "cannot be read"),
        (200, b'{"metadata": {"resourceVersion": "8"}, "items": []}', "changed while it was read"),
        (
            200,
            b'{"metadata": {"resourceVersion": "7", "continue": "1/+="}, "items": []}',
            "never ends",
        ),
        (200, b'{"metadata": {"resourceVersion": "7"}, "items": []' + b" " * 2000, "longer than"),
    ],
)
def test_an_inconsistent_page_is_an_error(status, body, message):
    pages = Pages(2, 2, 2)
    pages.replaced[1] = status, body
    with pytest.raises(TransportError) as caught:
        fetch_all_pages(pages.fetch, "/api/v1/nodes", 1000)
    assert message in str(caught.value)


@pytest.mark.parametrize("status", [401, 403, 500, 503])
def test_an_http_error_on_a_later_page_is_returned(status):
    pages = Pages(2, 2)
    pages.replaced[1] = status, b"no"
    assert fetch_all_pages(pages.fetch, "/api/v1/nodes", CAP) == (status, b"no")


@pytest.mark.parametrize(
    "body",
    [b"", b"null", b"[]", b"{}", b'{"items": []}', b'{"metadata": 3, "items": []}', b"[" * 9999],
)
def test_a_body_that_is_not_a_list_is_returned_unchanged(body):
    pages = Pages(1)
    pages.replaced[0] = 200, body
    assert fetch_all_pages(pages.fetch, "/api/v1/nodes", CAP) == (200, body)


def test_pages_share_one_limit_and_one_connection(kube):
    async def page(received):
        number = int(parse_qs(urlsplit(received.line).query).get("continue", ["0"])[0])
        metadata = {"resourceVersion": "7"} | ({"continue": str(number + 1)} if number < 3 else {})
        await received.respond({"metadata": metadata, "items": [number]})

    api = kube.serve(page)
    result = kube.get("/api/v1/pods")
    assert json.loads(result.body)["items"] == [0, 1, 2, 3]
    assert (len(api.requests), api.accepted) == (4, 1)


def test_a_merged_list_has_the_date_of_its_first_page(kube):
    async def page(received):
        number = int("continue" in received.line)
        metadata = {"resourceVersion": "7"} | ({} if number else {"continue": "1"})
        await received.respond({"metadata": metadata, "items": []}, extra=f"date: {number}\r\n")

    kube.serve(page)
    assert kube.get("/api/v1/pods").headers == (("Date", "0"),)


def test_a_list_with_too_many_pages_is_an_error():
    pages = Pages(*[0] * 2002)
    with pytest.raises(TransportError, match="it has more than 2000 pages"):
        fetch_all_pages(pages.fetch, "/api/v1/nodes", CAP)


@pytest.mark.thorough
def test_endless_pages_time_out(kube):
    """A timeout that restarted with each page would leave only the limit on pages to end this."""
    count = 0

    async def page(received):
        nonlocal count
        count += 1
        # The pause keeps even a fast machine from reaching the limit on pages first.
        await asyncio.sleep(0.01)
        metadata = {"resourceVersion": "7", "continue": str(count)}
        await received.respond({"metadata": metadata, "items": []})

    client = kube.connected_client()
    kube.serve(page)
    assert_no_response(kube.get("/api/v1/pods", limit=2, client=client), "2 s")
    assert count > 1


def test_six_thousand_pods_are_read_without_unused_fields():
    def fetch(path, _max_bytes):
        status, body = pages.fetch(path, CAP)
        env = f'"name": "a", "image": "b", "env": "{"x" * 4000}", "n"'
        return status, body.replace(b'"n"', env.encode())

    pages = Pages(*[500] * 12)
    _, body = fetch_all_pages(fetch, "/api/v1/pods", 16 << 20, slim=True)
    assert json.loads(body)["items"] == [{"name": "a", "image": "b"}] * 6000
