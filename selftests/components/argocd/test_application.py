"""Tests of the parsing and the checks of the root Application (G.6 and G.7)."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.findings import PermanentFinding
from rke2_acceptance.cluster.queries.host.clocks import Skew
from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource
from rke2_acceptance.cluster.queries.results import ParseError, ReadInterval, Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.application import (
    check_last_sync_succeeded,
    check_root_application,
    list_last_sync_warnings,
    parse_application,
    summarize_application,
    summarize_last_sync,
)
from rke2_acceptance.components.argocd.drift import get_deferral_reason
from selftests.components.world import wetopi

CLUSTER = wetopi()
URL = CLUSTER.names["infrastructure_repository"]
NOW = datetime(2026, 11, 30, 12, 0, tzinfo=UTC)
CLOCK = Skew(0.0, 0.01)
READ = ReadInterval(NOW, NOW + timedelta(seconds=1))
SOURCE = {"repoURL": URL, "path": "kubernetes/platform", "targetRevision": "main"}


def at(seconds):
    return f"{NOW + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%SZ}"


SYNC = {
    "phase": "Succeeded",
    "startedAt": at(-3600),
    "finishedAt": at(0),
    "syncResult": {"revision": "b610209"},
}
GOOD = {
    "kind": "Application",
    "metadata.name": "root",
    "spec.project": "platform",
    "spec.source": SOURCE,
    "spec.destination": {"server": "https://kubernetes.default.svc", "namespace": "platform"},
    "spec.syncPolicy.automated": {"prune": True, "selfHeal": True},
    "status.sync": {"status": "Synced", "revision": "b610209"},
    "status.health.status": "Healthy",
    "status.operationState": SYNC,
    "status.history": [{}],
    "status.reconciledAt": at(0),
}
LAST_SYNC = "status.operationState"
ERROR = {"status.conditions": [{"type": "ComparisonError", "message": "no such path"}]}
INVALID_TIMES = ("yesterday", "", None, 5, ...)


def application(*changes):
    """Return a healthy Application with these values by path. `...` removes a field."""
    document = {}
    for path, value in (item for change in (GOOD, *changes) for item in change.items()):
        *keys, last = path.split(".")
        part = document
        for key in keys:
            part = part.setdefault(key, {})
        if value is ...:
            del part[last]
        else:
            part[last] = json.loads(json.dumps(value))
    return parse_application(json.dumps(document), READ)


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("kind", "AppProject"),
        ("spec.project", 7),
        ("spec.syncPolicy.automated.prune", "true"),
        ("spec.syncPolicy.automated", "on"),
        ("status.resources", {}),
        ("status.resources", ["x"]),
        (LAST_SYNC, []),
        (LAST_SYNC, None),
        (f"{LAST_SYNC}.operation.initiatedBy.automated", "yes"),
        ("status.conditions", [{"type": 1}]),
        ("status.sync.comparedTo", "x"),
        ("metadata.name", None),
    ],
)
def test_a_field_of_the_wrong_type_is_a_parse_error(path, value):
    with pytest.raises(ParseError):
        application({path: value})


@pytest.mark.thorough
@given(st.text(), st.sampled_from(["Synced", "OutOfSync", "Unknown"]))
def test_status_text_is_parsed_unchanged(text, sync):
    raw_status = {"resources": [{"name": text, "status": sync}], "conditions": [{"message": text}]}
    status = application({"status": raw_status}).status
    assert (status.resources, status.conditions[0].message) == (
        (ManagedResource(name=text, sync=sync),),
        text,
    )


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"spec.destination": {"name": "in-cluster", "namespace": "platform"}},
        {"status.sync.comparedTo.source": SOURCE},
        {"status.conditions": [{"type": "OrphanedResourceWarning", "message": "2 orphaned"}]},
        {f"{LAST_SYNC}.syncResult.source.repoURL": URL},
        {f"{LAST_SYNC}.syncResult.source": SOURCE},
        {f"{LAST_SYNC}.startedAt": ...},
        # The controller's clock was set back during the sync.
        {f"{LAST_SYNC}.finishedAt": at(-7200)},
        {"spec.source.repoURL": URL.removesuffix(".git")},
        {"spec.source.path": "./kubernetes/platform/"},
        {"spec.source.targetRevision": "refs/heads/main"},
        {
            "spec.source": ...,
            "spec.sources": [SOURCE],
            "status.sync": {"status": "Synced", "revisions": ["b610209"]},
            "status.sync.comparedTo": {"source": {"repoURL": ""}, "sources": [SOURCE]},
            f"{LAST_SYNC}.syncResult": {"revisions": ["b610209"], "sources": [SOURCE]},
        },
    ],
)
def test_a_synced_and_healthy_application_passes(changes):
    app = application(changes)
    assert (
        check_root_application(app, CLUSTER, CLOCK) == check_last_sync_succeeded(app, CLUSTER) == ()
    )
    assert (summarize_last_sync(app)["revision"], summarize_application(app)["history"]) == (
        "b610209",
        1,
    )
    assert "trivial" in summarize_application(app)["resources"]


def test_the_summary_of_a_sync_omits_its_message_which_can_repeat_a_pod_template():
    app = application({LAST_SYNC: SYNC | {"phase": "Failed", "message": "X-Key: summerotter"}})
    assert "summerotter" not in str(summarize_last_sync(app))


TRANSIENT_PROBLEMS = [
    {"status": {}},
    *({"status.sync.status": value} for value in ("Unknown", "OutOfSync", "", "synced")),
    *({"status.health.status": value} for value in ("Progressing", "Degraded", "")),
    # It is still reported as Healthy (argo-cd#10330).
    {"status.sync.status": "Unknown"} | ERROR,
    {"status.conditions": [{"type": "InvalidSpecError", "message": "no such project"}]},
    # It is Synced, but to its previous source.
    {"status.sync.comparedTo.source": SOURCE | {"targetRevision": "feature/x"}},
    {"status.sync.comparedTo": {}},
]
PERMANENT_PROBLEMS = [
    {"spec.project": "default"},
    {"spec.source.repoURL": "git@github.com:wetopi-platform/infrastructure.git"},
    {"spec.source.path": "kubernetes"},
    {"spec.source.targetRevision": "HEAD"},
    {"spec.source": ...},
    {"spec.sources": [SOURCE, SOURCE]},
    # The list overrides `source`.
    {"spec.sources": [SOURCE | {"path": "other"}]},
    {"spec.destination": {}},
    {"spec.destination.namespace": "default"},
    *({"spec.destination.server": value} for value in ("https://10.9.9.9:6443", "")),
    *({f"spec.syncPolicy.automated.{key}": False} for key in ("prune", "selfHeal", "enabled")),
    # A terminating Application keeps its last status, Synced and Healthy.
    {"metadata.deletionTimestamp": at(0)},
]


@pytest.mark.parametrize("changes", TRANSIENT_PROBLEMS + PERMANENT_PROBLEMS)
def test_problems_fail_and_only_spec_problems_are_permanent(changes):
    findings = check_root_application(application(changes), CLUSTER, CLOCK)
    assert {"root" in finding.observed for finding in findings} == {True}
    assert any(isinstance(finding, PermanentFinding) for finding in findings) is (
        changes in PERMANENT_PROBLEMS
    )
    # The findings depend neither on the age of the status nor on the clock.
    ageless = application(changes, {"status.reconciledAt": None})
    assert check_root_application(ageless, CLUSTER, Unknown("silent")) == findings


POSSIBLY_STALE = [
    (application({"status.reconciledAt": at(-3600)}), CLOCK, "s old, expected at most"),
    (application({"status.reconciledAt": at(300)}), CLOCK, "in the future"),
    *(
        (application({"status.reconciledAt": no}), CLOCK, "does not report when")
        for no in INVALID_TIMES
    ),
    (application(), Unknown("rke-platform01 is silent"), "rke-platform01 is silent"),
    (replace(application(), read_interval=None), CLOCK, "at which it was read is unknown"),
    *((application({"status.sync.revision": no}), CLOCK, "is not a commit") for no in ("", "main")),
]


@pytest.mark.parametrize(("app", "clock", "message"), POSSIBLY_STALE)
@pytest.mark.parametrize("check", [check_root_application, get_deferral_reason])
def test_a_possibly_stale_status_is_inconclusive(check, app, clock, message):
    with pytest.raises(InconclusiveError, match=message):
        check(app, CLUSTER, clock)


@given(ahead=st.floats(-1e6, 1e6), age=st.floats(0.0, 350.0))
def test_the_age_uses_the_controllers_clock(ahead, age):
    new, old = (application({"status.reconciledAt": at(ahead - age - more)}) for more in (0, 400))
    assert check_root_application(new, CLUSTER, Skew(ahead, 0.01)) == ()
    with pytest.raises(InconclusiveError, match="old"):
        check_root_application(old, CLUSTER, Skew(ahead, 0.01))


def test_a_missing_application_fails():
    (finding,) = check_root_application(None, CLUSTER, CLOCK)
    assert isinstance(finding, PermanentFinding)
    assert check_last_sync_succeeded(None, CLUSTER)


def test_an_inventory_without_the_repository_is_inconclusive():
    with pytest.raises(InconclusiveError, match="infrastructure_repository"):
        check_root_application(application(), replace(CLUSTER, names={}), CLOCK)


@pytest.mark.parametrize(
    ("changes", "message", "is_permanent"),
    [
        ({"operation.sync.revision": "main"}, "has not started", False),
        ({LAST_SYNC: ...}, "was never synced", False),
        ({LAST_SYNC: SYNC | {"phase": "Running", "finishedAt": None}}, "is `Running`", False),
        ({f"{LAST_SYNC}.phase": "Terminating"}, "is `Terminating`", False),
        ({f"{LAST_SYNC}.phase": ""}, "is nothing, expected Succeeded", False),
        ({LAST_SYNC: SYNC | {"phase": "Failed", "message": "no\nroom"}}, "is Failed", True),
        ({f"{LAST_SYNC}.phase": "Error"}, "is Error", True),
        *(
            ({f"{LAST_SYNC}.finishedAt": no}, "does not report when it ended", False)
            for no in INVALID_TIMES
        ),
        ({f"{LAST_SYNC}.syncResult": {}}, "does not report its revision", False),
        ({LAST_SYNC: {"phase": "Succeeded"}}, "(finishedAt) and its revision", False),
        ({f"{LAST_SYNC}.syncResult.source.repoURL": "https://x/y.git"}, "its last sync used", True),
        ({f"{LAST_SYNC}.syncResult.source": SOURCE | {"path": "old"}}, "sync used `old`", True),
        ({f"{LAST_SYNC}.operation.sync.dryRun": True}, "was a dry run", True),
    ],
)
def test_an_unsuccessful_or_incomplete_sync_fails(changes, message, is_permanent):
    history = {"status.history": []} if is_permanent else {}
    (finding,) = check_last_sync_succeeded(application(changes, history), CLUSTER)
    assert (message in finding, "\n" in finding, isinstance(finding, PermanentFinding)) == (
        True,
        False,
        is_permanent,
    )


@pytest.mark.parametrize(
    "last_sync",
    [
        # The commit that failed has been reverted.
        {f"{LAST_SYNC}.phase": "Failed", f"{LAST_SYNC}.syncResult.revision": "0badc0d"},
        {f"{LAST_SYNC}.operation.sync.dryRun": True},
        {f"{LAST_SYNC}.syncResult.source": SOURCE | {"path": "old"}},
    ],
)
def test_a_finished_sync_only_warns_while_the_cluster_matches_git(last_sync):
    assert check_last_sync_succeeded(application(last_sync), CLUSTER) == ()
    (warning,) = list_last_sync_warnings(application(last_sync), CLUSTER)
    assert "an earlier sync succeeded" in warning
    for problem in TRANSIENT_PROBLEMS + PERMANENT_PROBLEMS:
        assert check_last_sync_succeeded(application(last_sync, problem), CLUSTER)


@pytest.mark.parametrize("phase", ["Failed", "Error"])
def test_a_failed_sync_of_the_current_commit_fails_although_nothing_differs(phase):
    root = application({f"{LAST_SYNC}.phase": phase})
    assert root.has_failed_commit
    (finding,) = check_last_sync_succeeded(root, CLUSTER)
    assert f"its last sync is {phase}" in finding
