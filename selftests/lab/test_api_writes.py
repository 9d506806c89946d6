"""Tests that writes and paginated reads behave as on a real API server."""

import json
import re
from pathlib import Path
from urllib.parse import quote

import pytest

from rke2_acceptance.lab.api import server as apilists
from selftests.lab.live_world import LiveWorld, send_api_request
from selftests.lab.world import world_at

CONFIGMAPS = "/api/v1/namespaces/default/configmaps"


@pytest.fixture
def world():
    return world_at("c")


def send(world, *request):
    response = LiveWorld(world).request(*request)
    return response.status, response.json_body


def parse_error(response):
    """Return the status, reason and message of an error response."""
    status, document = response
    assert (document["kind"], document["code"]) == ("Status", status)
    return status, document["reason"], document["message"]


def build_object(name, **fields):
    """Return an object with this name and these metadata fields."""
    return {"metadata": {"name": name, **fields}}


def test_an_object_is_created_patched_and_deleted(world):
    status, created = send(
        world, "POST", CONFIGMAPS, build_object("x") | {"data": {"a": "1", "b": "2"}}
    )
    assert (status, created["kind"], created["apiVersion"]) == (201, "ConfigMap", "v1")
    metadata = created["metadata"]
    assert {"uid", "creationTimestamp", "resourceVersion", "namespace"} <= metadata.keys()
    status, merged = send(world, "PATCH", f"{CONFIGMAPS}/x", {"data": {"a": None, "c": "3"}})
    assert (status, merged["data"]) == (200, {"b": "2", "c": "3"})
    assert merged["metadata"]["uid"] == metadata["uid"]
    assert int(merged["metadata"]["resourceVersion"]) > int(metadata["resourceVersion"])
    assert send(world, "PATCH", f"{CONFIGMAPS}/x", {"data": {"c": "3"}}) == (200, merged)
    assert send(world, "GET", f"{CONFIGMAPS}/x")[0] == 200
    status, deleted = send(world, "DELETE", f"{CONFIGMAPS}/x")
    assert (status, deleted["status"]) == (200, "Success")
    assert deleted["details"] == {"name": "x", "kind": "configmaps", "uid": metadata["uid"]}
    missing = parse_error(send(world, "GET", f"{CONFIGMAPS}/x"))
    assert missing == (404, "NotFound", 'configmaps "x" not found')


def test_generated_names_are_unique(world):
    names = {
        send(world, "POST", CONFIGMAPS, {"metadata": {"generateName": "x-"}})[1]["metadata"]["name"]
        for _ in range(5)
    }
    assert len(names) == 5
    assert all(name.startswith("x-") and len(name) == 7 for name in names)


def normalize(value):
    """Return the value with placeholders for what varies between runs."""
    text = json.dumps(value, sort_keys=True)
    text = re.sub(r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}", "UID", text)
    text = re.sub(r"20\d\d-\d\d-\d\dT[\d:]{8}Z", "TIME", text)
    text = re.sub(r"in record \(\d+\)", "in record (N)", text)
    return json.loads(re.sub(r'"resourceVersion": "\d+"', '"resourceVersion": "N"', text))


def test_responses_match_the_real_api_server(world):
    """Replay requests captured from kube-apiserver v1.36.3 and compare the responses."""
    path = Path(__file__).parent / "captures" / "api-writes.jsonl"
    for capture in map(json.loads, path.read_text(encoding="utf-8").splitlines()):
        response = send_api_request(world, *capture["request"].split(" "), capture["sent"])
        body = response.json_body if isinstance(capture["answer"], dict) else response.body.strip()
        assert response.status == capture["status"], capture
        assert normalize(body) == normalize(capture["answer"]), capture["request"]


@pytest.mark.parametrize(
    ("policy", "survives"), [("Background", False), ("Foreground", False), ("Orphan", True)]
)
def test_dependents_are_deleted_unless_orphaned(world, policy, survives):
    _, owner = send(world, "POST", CONFIGMAPS, build_object("owner"))
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner"}
    reference["uid"] = owner["metadata"]["uid"]
    send(world, "POST", CONFIGMAPS, build_object("owned", ownerReferences=[reference]))
    send(world, "DELETE", f"{CONFIGMAPS}/owner?propagationPolicy={policy}")
    status, owned = send(world, "GET", f"{CONFIGMAPS}/owned")
    assert status == (200 if survives else 404)
    if survives:
        assert owned["metadata"]["ownerReferences"] == []


def test_a_collection_is_deleted_by_label(world):
    for name in ("a", "b", "c"):
        labels = {"run": "x" if name < "c" else "y"}
        send(world, "POST", CONFIGMAPS, build_object(name, labels=labels))
    status, listed = send(world, "DELETE", f"{CONFIGMAPS}?labelSelector=run%3Dx")
    assert (status, len(listed["items"])) == (200, 2)
    remaining = send(world, "GET", f"{CONFIGMAPS}?labelSelector=run")[1]["items"]
    assert [item["metadata"]["name"] for item in remaining] == ["c"]


@pytest.mark.parametrize(
    ("labels", "names"),
    [
        ("tier=a", "one two"),
        ("tier==a,size!=big", "one"),
        ("tier!=a", "three four"),
        ("tier in (a, b)", "one two three"),
        ("tier notin (a)", "three four"),
        ("size", "one two"),
        ("!size", "three four"),
    ],
)
def test_label_selectors(world, labels, names):
    for name, extra_labels in (
        ("one", {"tier": "a", "size": "small"}),
        ("two", {"tier": "a", "size": "big"}),
        ("three", {"tier": "b"}),
        ("four", {}),
    ):
        send(world, "POST", CONFIGMAPS, build_object(name, labels={"mine": "yes"} | extra_labels))
    path = f"{CONFIGMAPS}?labelSelector={quote(f'mine,{labels}')}"
    items = send(world, "GET", path)[1]["items"]
    assert {item["metadata"]["name"] for item in items} == set(names.split())


def test_pages_come_from_one_consistent_list(world):
    def names(page):
        return [item["metadata"]["name"] for item in page["items"]]

    all_names = names(send(world, "GET", "/api/v1/nodes")[1])
    _, page = send(world, "GET", "/api/v1/nodes?limit=2")
    version, paged_names = page["metadata"]["resourceVersion"], names(page)
    assert page["metadata"]["remainingItemCount"] == len(all_names) - 2
    send(world, "POST", CONFIGMAPS, build_object("meanwhile"))
    world.objects.delete("Node", "", all_names[-1])
    while token := page["metadata"].get("continue"):
        _, page = send(world, "GET", f"/api/v1/nodes?limit=2&continue={token}")
        assert page["metadata"]["resourceVersion"] == version
        paged_names += names(page)
    assert paged_names == all_names


def test_an_expired_or_invalid_continue_token_is_rejected(world):
    token = send(world, "GET", "/api/v1/nodes?limit=1")[1]["metadata"]["continue"]
    apilists.expire_continue_tokens(world.objects)
    status, reason, message = parse_error(send(world, "GET", f"/api/v1/nodes?continue={token}"))
    assert (status, reason) == (410, "Expired")
    assert message.startswith("The provided continue parameter is too old")
    assert parse_error(send(world, "GET", "/api/v1/nodes?continue=%21"))[0] == 400
