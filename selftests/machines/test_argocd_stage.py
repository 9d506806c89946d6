"""Tests of how the stage with a real Argo CD reads audit logs, and of what it installs."""

import re
from datetime import UTC, datetime

import pytest

from machines.argocd import audit, installation
from machines.stages import DEFAULT_STAGES, Stage
from rke2_acceptance.components.argocd import manifest

DRILL_START = datetime(2027, 1, 1, 0, 0, 10, tzinfo=UTC)
SECRET = {"metadata": {"name": "db", "resourceVersion": "1"}, "data": {"password": "b2xk"}}
OVERWRITTEN = SECRET | {"data": {"password": "bmV3"}}


def build_event(second, verb, response, *, code=200, query="", **reference):
    return {
        "verb": verb,
        "user": {"username": "argocd"},
        "requestURI": f"/api/v1/namespaces/platform/secrets{query}",
        "requestReceivedTimestamp": f"2027-01-01T00:00:{second:02}.000000Z",
        "objectRef": {"resource": "secrets", "namespace": "platform", **reference},
        "responseStatus": {"code": code},
        "responseObject": response,
    }


def list_changes(*events):
    # Each API server has a log of its own, so the events are not in order.
    log = [*events, build_event(1, "create", SECRET, code=201)]
    return [str(change) for change in audit.iterate_changes(log, DRILL_START)]


@pytest.mark.parametrize(
    "event",
    [
        build_event(11, "patch", OVERWRITTEN, name="db"),
        build_event(11, "update", SECRET | {"metadata": {"annotations": {"a": "b"}}}, name="db"),
        build_event(11, "delete", {"kind": "Status"}, name="db"),
        build_event(11, "delete", SECRET, name="db"),
        build_event(11, "create", SECRET, code=201),
    ],
)
def test_a_write_that_changes_an_object_is_listed(event):
    assert list_changes(event) == [f"argocd: {event['verb']} secrets platform/db"]


def test_a_change_that_is_reverted_is_listed_twice():
    events = [build_event(12, "patch", SECRET), build_event(11, "patch", OVERWRITTEN)]
    assert len(list_changes(*events)) == 2


@pytest.mark.parametrize(
    "event",
    [
        build_event(9, "patch", OVERWRITTEN),
        build_event(11, "patch", OVERWRITTEN, code=409),
        build_event(11, "patch", OVERWRITTEN, query="?dryRun=All"),
        build_event(11, "patch", SECRET | {"status": {"phase": "Running"}}),
        build_event(11, "patch", SECRET | {"metadata": {"name": "db", "generation": 2}}),
    ],
)
def test_an_earlier_refused_or_empty_write_is_not_listed(event):
    assert list_changes(event) == []


def test_the_runbook_can_split_the_manifest():
    lines = installation.render_manifest().splitlines()
    matching = [line for line in lines if re.search(manifest.SPLIT_LINES_PATTERN, line)]
    assert manifest.parse_manifest_split("\n".join(matching)).large_crd == 1


def test_ci_leaves_the_stage_out():
    assert Stage.ARGOCD not in DEFAULT_STAGES
