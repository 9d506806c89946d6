"""Argo CD's own message decides which cause and which repair a gate reports."""

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.application import (
    check_last_sync_succeeded,
    check_root_application,
)
from rke2_acceptance.components.argocd.errors import name_repository_fault
from selftests.components.argocd.test_application import CLOCK, CLUSTER, LAST_SYNC, application, at


@pytest.mark.parametrize(
    ("message", "meaning"),
    [
        (
            "code = Unavailable desc = dial tcp 10.68.0.9:8081: i/o timeout",
            "repo-server is unreach",
        ),
        ("code = DeadlineExceeded desc = context deadline exceeded", "does not answer in time"),
        ("dial tcp 10.68.0.8:6379: connect: connection refused", "Redis"),
        ("Failed to load live state: dial tcp 10.68.0.1:443: i/o timeout", "destination cluster"),
        ("unexpected status code: 504 Gateway Timeout", "answers with an error"),
        ("dial tcp: lookup git.example: no such host", "Git server is unreachable"),
        ("`helm template .` failed: - ingress.tls: Invalid type", "cannot be rendered"),
        ("remote error: tls: handshake failure", "TLS to the Git server"),
        ("`helm pull web` failed: dial tcp: lookup charts.example: no such host", "Helm chart"),
        ("failed calling webhook: the server could not find the requested resource", "webhook"),
        ("failed to get cluster info: could not find the requested resource", "destination"),
        ("platform: app path does not exist", "path or revision"),
        ('Failed to unmarshal "timeout.yaml": unexpected end of stream', "cannot be rendered"),
        ("application repo x is not permitted in project 'platform'", "AppProject"),
    ],
)
def test_an_error_comes_first_with_its_meaning_and_a_repair(message, meaning):
    changes = {
        "status.sync": {"status": "Unknown"},
        "status.conditions": [{"type": "ComparisonError", "message": message}],
    }
    first = check_root_application(application(changes), CLUSTER, CLOCK)[0]
    assert meaning in first.observed
    assert first.fix


@pytest.mark.parametrize("conditions", [[], [{"type": "SyncError", "message": "not valid"}]])
@pytest.mark.parametrize(
    ("message", "repair"),
    [
        ("Make sure the Gadget CRD is installed", "Install that CRD"),
        ("metadata.annotations: Too long", "ServerSideApply"),
        ("failed calling webhook: dial tcp 10.68.0.7:443: i/o timeout", "webhook"),
        ("spec.size: Invalid value", "the resource that failed"),
    ],
)
def test_a_failed_sync_quotes_the_resource_that_failed(message, repair, conditions):
    resource = {"kind": "Gadget", "name": "a", "status": "SyncFailed", "message": message}
    sync = {"phase": "Failed", "message": "not valid", "syncResult": {"resources": [resource]}}
    root = application(
        {"status.sync": {"status": "OutOfSync"}, "status.conditions": conditions, LAST_SYNC: sync}
    )
    for findings in (
        check_root_application(root, CLUSTER, CLOCK),
        check_last_sync_succeeded(root, CLUSTER),
    ):
        assert message in findings[0]
        assert repair in findings[0].fix[0]


def test_a_degraded_application_quotes_the_unhealthy_resource():
    health = {"status": "Degraded", "message": "exceeded its progress deadline"}
    changes = {
        "status.health.status": "Degraded",
        "status.resources": [{"kind": "Deployment", "name": "web", "health": health}],
    }
    (finding,) = check_root_application(application(changes), CLUSTER, CLOCK)
    assert "exceeded its progress deadline" in finding


@pytest.mark.parametrize(
    ("in_comparison", "in_connection", "is_shared"),
    [
        ("ssh: knownhosts: key is unknown", "ssh: knownhosts: key is unknown", True),
        ("request 4f2a was dropped", "request 77b0 was dropped", True),
        ("plugin sidecar failed", "ssh: knownhosts: key is unknown", False),
        ("app path does not exist", "ssh: knownhosts: key is unknown", False),
    ],
)
def test_any_error_of_a_comparison_is_linked_to_the_same_one_of_the_repository(
    in_comparison, in_connection, is_shared
):
    message = f"Failed to load target state: rpc error: code = Unknown desc = {in_comparison}"
    changes = {
        "status.sync": {"status": "Unknown"},
        "status.conditions": [{"type": "ComparisonError", "message": message}],
    }
    fault = name_repository_fault(f"error testing repository connectivity: {in_connection}")
    findings = check_root_application(application(changes), CLUSTER, CLOCK)
    assert [fault in finding.symptom_of for finding in findings] == [is_shared] * 2
    assert in_connection.split()[-1] not in fault


def test_a_stale_status_gets_the_repair_of_the_controller():
    stale = application({"status.reconciledAt": at(-3600)})
    with pytest.raises(InconclusiveError, match="Bring back Argo CD's application controller"):
        check_root_application(stale, CLUSTER, CLOCK)


@pytest.mark.parametrize(
    "changes",
    [
        {"status.sync.status": "OutOfSync"},
        {"status.health.status": "Degraded"},
        {"status.conditions": [{"type": "ComparisonError", "message": "made up"}]},
    ],
)
def test_a_refresh_is_never_a_diagnosis(changes):
    (finding,) = check_root_application(application(changes), CLUSTER, CLOCK)
    assert "--refresh" not in " ".join(finding.diagnose)


def test_an_object_without_a_namespace_has_a_slash_only_in_its_stored_identity():
    row = {"kind": "ClusterRole", "name": "reader", "status": "OutOfSync"}
    root = application({"status.sync.status": "OutOfSync", "status.resources": [row]})
    (finding,) = check_root_application(root, CLUSTER, CLOCK)
    assert str(root.status.resources[0]) == "ClusterRole reader"
    assert finding.identity[-1].endswith(": ClusterRole /reader")
