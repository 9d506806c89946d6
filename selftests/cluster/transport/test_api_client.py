"""The `kube` fixture's client sends a request as the test made it, or refuses it."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from kubernetes import client, watch

from rke2_acceptance.cluster.queries.requests import (
    HttpResponse,
    KubeChange,
    KubeGet,
    format_kube_request,
)
from rke2_acceptance.cluster.transport.api_client import (
    BastionApiClient,
    _read_for_gate,
    is_read_only,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.cluster.transport.kube_api import responding_with, silent

JSON = "Content-Type: application/json\r\n"
POD = "/api/v1/namespaces/a/pods/b"
REVIEWS = "/apis/authorization.k8s.io/v1"


def core_api(kube, **limits):
    remote_client = kube.client(**limits)
    return client.CoreV1Api(
        BastionApiClient(remote_client, may_change=lambda: False, register_secret=print)
    ), remote_client


@pytest.mark.thorough
def test_headers_are_passed_in_both_directions(kube):
    extra = f'{JSON}Warning: 299 - "one"\r\nWarning: 299 - "two"\r\n'
    server = kube.serve(responding_with({"items": []}, extra=extra))
    api, remote_client = core_api(kube)
    api.api_client.set_default_header("Impersonate-Group", "ops")
    response = api.list_node_with_http_info(_headers={"Impersonate-User": "jane"})
    assert server.lines == ["GET /api/v1/nodes"]
    assert b"Impersonate-User: jane\r\n" in server.requests[0].head
    assert b"Impersonate-Group: ops\r\n" in server.requests[0].head
    assert server.requests[0].head.count(b"Accept: ") == 1
    assert '299 - "one", 299 - "two"' in str(response)
    assert (
        format_kube_request(remote_client.pop_evidence()[-1].request) == "GET /api/v1/nodes as jane"
    )


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda api: api.list_node(_headers={"Authorization": "Bearer x"}), "Impersonate-User"),
        (lambda api: api.list_node(_headers={"host": "other"}), "Host header"),
        (lambda api: api.list_node(_headers={"X": "a\r\nB: c"}), "not valid HTTP"),
        (lambda api: api.list_node(_headers={"A: b": "c"}), "header is not valid"),
        (lambda api: list(watch.Watch().stream(api.list_node)), "timeout_seconds"),
        (lambda api: api.delete_node("a"), "only reads"),
        (
            lambda api: api.list_namespaced_secret("a", _headers={"Accept": "application/yaml"}),
            "only as JSON",
        ),
    ],
)
def test_a_request_that_cannot_be_sent_unchanged_is_refused(kube, call, message):
    server = kube.serve(responding_with())
    api, remote_client = core_api(kube)
    with pytest.raises(InconclusiveError, match=message):
        call(api)
    assert remote_client.inconclusive_requests
    assert not server.requests


@pytest.mark.parametrize(
    ("headers", "message", "raised"),
    [
        ({}, 'User "admin" cannot create resource "pods"', InconclusiveError),
        (
            {"Impersonate-User": "jane"},
            'User "admin" cannot impersonate resource',
            InconclusiveError,
        ),
        ({"Impersonate-User": "jane"}, 'User "jane" cannot create resource', client.ApiException),
        ({}, 'pods "b" is forbidden: violates PodSecurity', client.ApiException),
    ],
)
def test_a_403_is_a_result_unless_it_is_about_our_own_credentials(kube, headers, message, raised):
    kube.serve(responding_with({"kind": "Status", "message": message}, 403, JSON))
    api, remote_client = core_api(kube)
    with pytest.raises(raised):
        api.create_namespaced_pod("a", {}, dry_run="All", _headers=headers)
    assert bool(remote_client.inconclusive_requests) == (raised is InconclusiveError)


@pytest.mark.thorough
def test_timeouts_name_their_cause(kube):
    kube.serve(silent)
    api, _ = core_api(kube, kubectl=0.4)
    with pytest.raises(InconclusiveError, match=r"0\.4 s \(limits\.kubectl\)"):
        api.list_node()
    with pytest.raises(InconclusiveError, match=r"0\.3 s \(_request_timeout\)"):
        api.list_node(_request_timeout=0.3)
    with pytest.raises(InconclusiveError, match="without follow=True"):
        api.read_namespaced_pod_log("b", "a", follow=True)


@pytest.mark.parametrize(
    ("method", "path", "body", "read_only"),
    [
        ("GET", f"{POD}/log", None, True),
        ("GET", f"{POD}/%65xec", None, False),
        ("HEAD", f"{POD}/proxy", None, False),
        ("POST", f"{REVIEWS}/subjectaccessreviews", {}, True),
        ("POST", f"{REVIEWS}/namespaces/a/localsubjectaccessreviews", {}, True),
        ("POST", "/apis/authentication.k8s.io/v1/tokenreviews", {}, True),
        ("POST", "/apis/example.org/v1/subjectaccessreviews", {}, False),
        ("POST", "/api/v1/namespaces?dryRun=All", {}, True),
        ("PUT", f"{POD}/status?dryRun=All", {}, True),
        ("POST", f"{POD}/eviction?dryRun=All", {}, True),
        ("POST", f"{POD}/exec?dryRun=All", None, False),
        ("POST", "/api/v1/namespaces/a/serviceaccounts/b/token?dryRun=All", {}, False),
        ("POST", "/apis/example.org/v1/namespaces/a/vms/b/restart?dryRun=All", {}, False),
        ("PATCH", f"{POD}?dryRun=", {}, False),
        ("PATCH", f"{POD}?fieldManager=dryRun%3DAll", {}, False),
        ("PATCH", POD, {"dryRun": ["All"]}, False),
        ("DELETE", "/api/v1/namespaces/a?dryRun=All", None, True),
        ("DELETE", POD, {"dryRun": ["All"]}, True),
        ("DELETE", f"{POD}?dryRun=All", {"gracePeriodSeconds": 0}, False),
    ],
)
def test_which_requests_change_nothing(method, path, body, read_only):
    document = None if body is None else json.dumps(body)
    request = KubeGet(path, 1) if method == "GET" else KubeChange(method, path, 1, document)
    assert is_read_only(request) == read_only


def test_a_gate_that_catches_a_missing_object_can_read_the_response():
    request = KubeGet(POD, 1.0)
    body = json.dumps({"kind": "Status", "reason": "NotFound", "details": {"name": "b"}})
    response = HttpResponse(request, 404, body.encode(), datetime.now(UTC), 0.0, (("A", "b"),))
    with pytest.raises(client.ApiException) as raised:
        _read_for_gate(SimpleNamespace(read=lambda _: response), request)
    error = raised.value
    assert (error.status, error.body, error.headers["a"], error.data) == (404, body, "b", None)
