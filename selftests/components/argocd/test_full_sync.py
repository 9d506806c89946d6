"""Tests of when a self-heal is a full sync, and when such a sync could do harm (G.9)."""

import pytest

from rke2_acceptance.components.argocd.full_sync import find_full_sync_risk, heals_with_full_sync
from selftests.components.argocd.test_application import LAST_SYNC, SOURCE, application

RESULT = f"{LAST_SYNC}.syncResult"
REQUEST = f"{LAST_SYNC}.operation.sync"
UP_TO_DATE = {f"{RESULT}.source": SOURCE}
NEW_COMMIT = {"status.sync.revision": "c0ffee1"}
CHART = {"repoURL": "https://charts.example.com", "chart": "web", "targetRevision": "1.0.0"}
TWO_SOURCES = {
    "spec.source": ...,
    "spec.sources": [SOURCE, CHART],
    "status.sync": {"status": "Synced", "revisions": ["b610209", "1.0.0"]},
    RESULT: {"revisions": ["b610209", "1.0.0"], "sources": [SOURCE, CHART]},
}
JOB = {"group": "batch", "kind": "Job", "namespace": "platform", "name": "migrate"}
POD = {"kind": "Pod", "namespace": "platform", "name": "migrate"}
HOOK = {f"{RESULT}.resources": [POD | {"hookType": "PreSync"}]}
IGNORED = {"spec.ignoreDifferences": [{"kind": "Deployment", "jsonPointers": ["/spec/replicas"]}]}


@pytest.mark.parametrize(
    ("changes", "is_full"),
    [
        ({}, False),
        (NEW_COMMIT, True),
        ({LAST_SYNC: ...}, True),
        ({"spec.source.targetRevision": "HEAD"}, True),
        ({"spec.source.helm.parameters": [{"name": "replicas", "value": "2"}]}, True),
        ({"spec.source.helm.valuesObject": {"migrate": False}}, True),
        ({"spec.source.kustomize.images": ["web:2"]}, True),
        (
            {
                "spec.source.directory": {"recurse": True},
                f"{RESULT}.source.directory": {"recurse": True, "jsonnet": {}},
            },
            False,
        ),
        (TWO_SOURCES, False),
        (TWO_SOURCES | {"status.sync.revisions": ["b610209", "1.0.1"]}, True),
        (TWO_SOURCES | {"spec.sources": [SOURCE, CHART | {"chart": "shop"}]}, True),
        (TWO_SOURCES | {"spec.sources": [SOURCE]}, True),
    ],
)
def test_a_heal_is_partial_only_with_the_revisions_and_sources_of_the_last_sync(changes, is_full):
    assert heals_with_full_sync(application(UP_TO_DATE, changes)) is is_full


@pytest.mark.parametrize(
    ("changes", "risk"),
    [
        (HOOK, "would run the hook `Pod platform/migrate`"),
        ({"status.resources": [POD | {"hook": True}]}, "would run the hook"),
        ({"status.resources": [JOB]}, "may run `Job platform/migrate` again"),
        ({f"{RESULT}.resources": [JOB]}, "may run `Job platform/migrate` again"),
        (IGNORED, "would overwrite the fields"),
        ({"spec.syncPolicy.syncOptions": ["Replace=true"]}, "would replace every object"),
        ({f"{REQUEST}.resources": [{"kind": "ConfigMap"}]}, "may run hooks"),
        ({f"{REQUEST}.syncStrategy.apply": {}}, "may run hooks"),
        ({f"{REQUEST}.dryRun": True}, "may run hooks"),
        ({f"{LAST_SYNC}.phase": "Failed"}, "may run hooks"),
    ],
)
def test_only_a_full_sync_is_a_risk(changes, risk):
    assert risk in find_full_sync_risk(application(UP_TO_DATE, changes, NEW_COMMIT))
    assert find_full_sync_risk(application(UP_TO_DATE, changes)) == ""


def test_the_first_sync_of_an_application_is_a_risk():
    assert "may run hooks" in find_full_sync_risk(application({LAST_SYNC: ...}))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {f"{REQUEST}.syncStrategy.hook": {}},
        # Argo CD reports a hook's phase for every resource, and creates the namespace as a PreSync.
        {
            f"{RESULT}.resources": [
                {"kind": "Namespace", "syncPhase": "PreSync", "hookPhase": "Running"}
            ]
        },
        {"status.resources": [JOB | {"kind": "CronJob"}]},
        IGNORED | {"spec.syncPolicy.syncOptions": ["RespectIgnoreDifferences=true"]},
    ],
)
def test_the_full_sync_of_a_plain_application_is_no_risk(changes):
    plain = application(UP_TO_DATE, NEW_COMMIT, changes)
    assert heals_with_full_sync(plain)
    assert find_full_sync_risk(plain) == ""
