"""Tests of Argo CD's pods (G.1), the clocks of their nodes, and the parsers' robustness."""

import json
from contextlib import suppress
from functools import partial
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HttpResponse,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.application import parse_application
from rke2_acceptance.components.argocd.argocd import (
    APPLICATION_CONTROLLER,
    ARGOCD_SERVER,
    ArgoCd,
)
from rke2_acceptance.components.argocd.cli import parse_repositories, parse_versions
from rke2_acceptance.components.argocd.drift_edit import ConfigMap
from rke2_acceptance.components.argocd.manifest import parse_digest, parse_manifest_split
from rke2_acceptance.components.argocd.repository import parse_repository_secrets
from selftests.components.gate_runner import run_gate
from selftests.components.joined import build_joined_world, build_pod_list
from selftests.components.world import AT, Reply, wetopi

PARSERS = [
    parse_application,
    partial(parse_object, kind=ConfigMap),
    partial(parse_object, kind=NamespaceObject),
    parse_digest,
    parse_manifest_split,
]
PARSERS += [parse_repository_secrets, parse_repositories, parse_versions]
KEYS = ["kind", "metadata", "items", "spec", "status", "source", "data", "repo", "sync", "name"]
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(KEYS), inner),
    max_leaves=12,
)


@pytest.mark.thorough
@settings(deadline=None)
@given(st.text(max_size=60) | JSON.map(json.dumps))
def test_any_text_parses_or_is_a_parse_error(text):
    for parse in PARSERS:
        with suppress(ParseError):
            parse(text)


def pod(name=APPLICATION_CONTROLLER, node="rke-platform01", metadata=(), **status):
    owner = {
        "kind": "StatefulSet" if name == APPLICATION_CONTROLLER else "ReplicaSet",
        "name": name,
    }
    defaults = {"name": f"{name}-{node[-1:]}", "namespace": "argocd", "uid": name + node}
    defaults |= {"labels": {"app.kubernetes.io/name": name}, "ownerReferences": [owner]}
    ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    return {
        "metadata": defaults | dict(metadata),
        "spec": {"nodeName": node, "containers": [{"name": "c"}]},
        "status": ready | {"containerStatuses": [{"name": "c", "ready": True}]} | status,
    }


def argocd(pods, clock=""):
    """Return an observer of these pods, for which only rke-platform02 is reachable."""

    def respond(request):
        if isinstance(request, KubeGet):
            body = json.dumps({"kind": "PodList", "items": pods}).encode()
            return HttpResponse(request, 200, body, AT, 0.01)
        if request.host != "rke-platform02":
            return NoResponse(request, f"{request.host}: no answer", AT, 1.0)
        return CommandResult(request, 0, clock.encode(), b"", AT, 0.02)

    def send(requests):
        return {request: respond(request) for request in requests}

    return ArgoCd(wetopi(), SimpleNamespace(send=send, refresh=send))


def run_pod_gate(pods):
    world = build_joined_world()
    world.bodies["/api/v1/namespaces/argocd/pods"] = Reply(json.dumps(build_pod_list(pods)))
    return run_gate(world, "G.1")


DEPLOYMENTS = (
    "argocd-applicationset-controller",
    "argocd-dex-server",
    "argocd-notifications-controller",
    "argocd-redis",
    "argocd-repo-server",
    ARGOCD_SERVER,
)
NAMES = (APPLICATION_CONTROLLER, *DEPLOYMENTS)


@pytest.mark.parametrize("missing", [(), NAMES, *((name,) for name in NAMES)])
def test_each_missing_pod_is_named(missing):
    outcome = run_pod_gate([pod(name) for name in NAMES if name not in missing])
    outcome.expect("FAIL" if missing else "PASS")
    assert tuple(name for name in NAMES if f"{name} has 0 pods" in outcome.text) == missing


@pytest.mark.parametrize(
    "first",
    [
        pod(containerStatuses=[]),
        pod(containerStatuses=[{"name": "c", "ready": False}]),
        # On a dead node, the containers are still reported as ready.
        pod(conditions=[{"type": "Ready", "status": "False"}]),
        pod(conditions=[]),
        pod(phase="Pending"),
        pod(metadata={"deletionTimestamp": "2026-11-30T12:00:00Z"}),
        pod(metadata={"ownerReferences": [{"kind": "Job", "name": "x"}]}),
        pod(metadata={"labels": {}}),
    ],
)
def test_an_unready_or_foreign_pod_fails(first):
    run_pod_gate([first, *map(pod, DEPLOYMENTS)]).expect("FAIL", APPLICATION_CONTROLLER)


@pytest.mark.parametrize(
    ("extra", "verdict"),
    [
        (pod("argocd-repo-server", metadata={"name": "second", "uid": "second"}), "PASS"),
        (pod("argocd-image-updater"), "PASS"),
        (
            pod(
                "hook",
                phase="Pending",
                metadata={"ownerReferences": [{"kind": "Job", "name": "x"}]},
            ),
            "PASS",
        ),
        (pod("argocd-image-updater", phase="Pending"), "FAIL"),
    ],
)
def test_further_pods_only_have_to_be_ready(extra, verdict):
    run_pod_gate([extra, *map(pod, NAMES)]).expect(verdict)


def test_a_components_clock_is_that_of_its_node():
    pods = [
        pod(ARGOCD_SERVER),
        pod(node="rke-platform02"),
        pod(node="rke-platform03", phase="Failed"),
    ]
    skew = argocd(pods, f"{AT.timestamp() + 90:.6f}\n").clock(APPLICATION_CONTROLLER)
    assert skew.ahead == pytest.approx(90, abs=0.02)


@pytest.mark.parametrize(
    ("pods", "message"),
    [
        ([], "runs on `no node`"),
        ([pod(node="", phase="Pending")], "runs on"),
        ([pod(node="somewhere\nelse")], "runs on"),
        ([pod(), pod(node="rke-platform02")], "runs on `rke-platform01, rke-platform02`"),
        ([pod()], "rke-platform01: no answer"),
        ([pod(node="rke-platform02")], "could not be parsed"),
    ],
)
def test_an_unreadable_clock_is_inconclusive(pods, message):
    with pytest.raises(InconclusiveError, match=message) as raised:
        argocd(pods, "noon").clock(APPLICATION_CONTROLLER)
    assert "\n" not in str(raised.value)
