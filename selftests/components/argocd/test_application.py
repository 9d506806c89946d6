"""What is read and decided of the root Application: G.6, G.7."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.argocd.api_types import ManagedResource
from rke2_acceptance.components.argocd.application import (
    check_last_sync_succeeded,
    check_root_application,
    parse_application,
    summarize_application,
    summarize_last_sync,
)
from rke2_acceptance.components.argocd.self_heal import get_deferral_reason
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.clock import Skew
from rke2_acceptance.queries.findings import PermanentFinding
from rke2_acceptance.queries.results import ParseError, ReadInterval, Unknown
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
LAST = "status.operationState"
ERROR = {"status.conditions": [{"type": "ComparisonError", "message": "no such path"}]}
NO_TIMES = ("yesterday", "", None, 5, ...)


def application(*changes):
    """The good one with other values at these paths; `...` takes one away."""
    document = {}
    for path, value in (each for change in (GOOD, *changes) for each in change.items()):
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
        (LAST, []),
        (LAST, None),
        (f"{LAST}.operation.initiatedBy.automated", "yes"),
        ("status.conditions", [{"type": 1}]),
        ("status.sync.comparedTo", "x"),
        ("metadata.name", None),
    ],
)
def test_what_is_of_another_type_is_no_answer(path, value):
    with pytest.raises(ParseError):
        application({path: value})


@given(st.text(), st.sampled_from(["Synced", "OutOfSync", "Unknown"]))
def test_what_it_says_is_read_as_it_is(text, sync):
    rows = {"resources": [{"name": text, "status": sync}], "conditions": [{"message": text}]}
    status = application({"status": rows}).status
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
        {f"{LAST}.syncResult.source.repoURL": URL},
        {f"{LAST}.syncResult.source": SOURCE},
        {f"{LAST}.startedAt": ...},
    ],
)
def test_what_is_synced_healthy_and_as_reviewed_passes(changes):
    seen = application(changes)
    assert (
        check_root_application(seen, CLUSTER, CLOCK)
        == check_last_sync_succeeded(seen, CLUSTER)
        == ()
    )
    assert (summarize_last_sync(seen)["revision"], summarize_application(seen)["history"]) == (
        "b610209",
        1,
    )
    assert "trivial" in summarize_application(seen)["resources"]


MAY_CHANGE = [
    {"status": {}},
    *({"status.sync.status": each} for each in ("Unknown", "OutOfSync", "", "synced")),
    *({"status.health.status": each} for each in ("Progressing", "Degraded", "")),
    # Healthy all the same (argo-cd#10330).
    {"status.sync.status": "Unknown"} | ERROR,
    {"status.conditions": [{"type": "InvalidSpecError", "message": "no such project"}]},
    # It says Synced, of what it was before.
    {"status.sync.comparedTo.source": SOURCE | {"targetRevision": "feature/x"}},
    {"status.sync.comparedTo": {}},
]
LASTS = [
    {"spec.project": "default"},
    {"spec.source.repoURL": "git@github.com:wetopi-platform/infrastructure.git"},
    {"spec.source.path": "kubernetes"},
    {"spec.source.targetRevision": "HEAD"},
    {"spec.source": ...},
    {"spec.sources": [SOURCE, SOURCE]},
    {"spec.destination": {}},
    {"spec.destination.namespace": "default"},
    *({"spec.destination.server": each} for each in ("https://10.9.9.9:6443", "")),
    *({f"spec.syncPolicy.automated.{each}": False} for each in ("prune", "selfHeal", "enabled")),
    # Synced and Healthy to the end, which is what its controller wrote before.
    {"metadata.deletionTimestamp": at(0)},
]


@pytest.mark.parametrize("changes", MAY_CHANGE + LASTS)
def test_what_is_not_fails_and_is_waited_for_only_where_it_may_change(changes):
    found = check_root_application(application(changes), CLUSTER, CLOCK)
    assert {"root" in each.seen for each in found} == {True}
    assert any(isinstance(each, PermanentFinding) for each in found) is (changes in LASTS)
    # However old it is, and whoever's clock is silent.
    ageless = application(changes, {"status.reconciledAt": None})
    assert check_root_application(ageless, CLUSTER, Unknown("silent")) == found


MAY_BE_OLD = [
    (application({"status.reconciledAt": at(-3600)}), CLOCK, "s old, allowed"),
    (application({"status.reconciledAt": at(300)}), CLOCK, "in the future"),
    *((application({"status.reconciledAt": no}), CLOCK, "does not tell when") for no in NO_TIMES),
    (application(), Unknown("rke-platform01 is silent"), "rke-platform01 is silent"),
    (replace(application(), read_interval=None), CLOCK, "nobody knows when it was read"),
    *((application({"status.sync.revision": no}), CLOCK, "is no commit") for no in ("", "main")),
]


@pytest.mark.parametrize(("seen", "clock", "why"), MAY_BE_OLD)
@pytest.mark.parametrize("judge", [check_root_application, get_deferral_reason])
def test_what_may_be_old_neither_passes_nor_defers_the_drill(judge, seen, clock, why):
    with pytest.raises(InconclusiveError, match=why):
        judge(seen, CLUSTER, clock)


@given(ahead=st.floats(-1e6, 1e6), age=st.floats(0.0, 350.0))
def test_its_age_is_by_the_clock_that_wrote_it(ahead, age):
    new, old = (application({"status.reconciledAt": at(ahead - age - more)}) for more in (0, 400))
    assert check_root_application(new, CLUSTER, Skew(ahead, 0.01)) == ()
    with pytest.raises(InconclusiveError, match="old"):
        check_root_application(old, CLUSTER, Skew(ahead, 0.01))


def test_an_application_that_is_not_there_fails():
    (found,) = check_root_application(None, CLUSTER, CLOCK)
    assert isinstance(found, PermanentFinding)
    assert check_last_sync_succeeded(None, CLUSTER)


def test_an_inventory_without_the_repository_is_undecided():
    with pytest.raises(InconclusiveError, match="infrastructure_repository"):
        check_root_application(application(), replace(CLUSTER, names={}), CLOCK)


@pytest.mark.parametrize(
    ("changes", "says", "lasts"),
    [
        ({"operation.sync.revision": "main"}, "has not begun", False),
        ({LAST: ...}, "was never synced", False),
        ({LAST: SYNC | {"phase": "Running", "finishedAt": None}}, "is `Running`", False),
        ({f"{LAST}.phase": "Terminating"}, "is `Terminating`", False),
        ({f"{LAST}.phase": ""}, "is nothing, must be Succeeded", False),
        ({LAST: SYNC | {"phase": "Failed", "message": "no\nroom"}}, "is Failed", True),
        ({f"{LAST}.phase": "Error"}, "is Error", True),
        *(({f"{LAST}.finishedAt": no}, "does not tell when it ended", False) for no in NO_TIMES),
        ({f"{LAST}.syncResult": {}}, "does not tell its revision", False),
        ({LAST: {"phase": "Succeeded"}}, "(finishedAt) and its revision", False),
        ({f"{LAST}.finishedAt": at(-7200)}, "ended before it began", False),
        ({f"{LAST}.syncResult.source.repoURL": "https://x/y.git"}, "its last sync was of", True),
        ({f"{LAST}.syncResult.source": SOURCE | {"path": "old"}}, "sync was of `old`", True),
        ({f"{LAST}.operation.sync.dryRun": True}, "was a dry run", True),
    ],
)
def test_a_sync_that_did_not_succeed_or_does_not_tell_fails(changes, says, lasts):
    (found,) = check_last_sync_succeeded(application(changes), CLUSTER)
    assert (says in found, "\n" in found, isinstance(found, PermanentFinding)) == (
        True,
        False,
        lasts,
    )
