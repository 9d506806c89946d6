"""Tests of the findings about the Applications below the root (G.6 and G.9)."""

from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Level, get_level
from rke2_acceptance.cluster.queries.json_models import convert_json
from rke2_acceptance.cluster.queries.kube.argocd import ApplicationSetObject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.children import check_children, iterate_children
from selftests.components.argocd.test_application import CLUSTER, ERROR, LAST_SYNC, application

DEGRADED = {"status.health.status": "Degraded"}
NOT_APPLIED = {"status.sync.status": "OutOfSync", "status.health.status": "Missing"}
SYNCING = {f"{LAST_SYNC}.phase": "Running"}


def parent_of(name, kind="Application"):
    row = {"group": "argoproj.io", "kind": kind, "namespace": "argocd", "name": name}
    return {"status.resources": [row]}


def list_findings(**children):
    def read(_namespace, name):
        if isinstance(children[name], Exception):
            raise children[name]
        return children[name]

    argocd = Mock(
        cluster=CLUSTER, child_application=Mock(refresh=read), application_set=Mock(refresh=read)
    )
    return check_children(iterate_children(argocd, application(parent_of("web"))))


@pytest.mark.parametrize(
    ("web", "problem"),
    [
        (application(DEGRADED), "has the health Degraded"),
        (application(DEGRADED, SYNCING), "has the health Degraded"),
        (application(NOT_APPLIED), "has the health Missing and has the sync status OutOfSync"),
        (application(NOT_APPLIED, SYNCING, {f"{LAST_SYNC}.retryCount": 2}), "OutOfSync"),
        (application(ERROR), "has a `ComparisonError`"),
        (application({f"{LAST_SYNC}.phase": "Failed"}), "failed its last sync"),
        (None, "does not exist"),
        (InconclusiveError("forbidden"), "was not checked: `forbidden`"),
    ],
)
def test_a_faulty_child_gets_one_finding(web, problem):
    (warning,) = list_findings(web=web)
    assert "Application argocd/web" in warning.observed
    assert problem in warning.observed


@pytest.mark.parametrize(
    "changes",
    [
        {},
        NOT_APPLIED | SYNCING,
        {"status.health.status": "Progressing"},
        {"status.health.status": "Suspended"},
        {"status": {}},
    ],
)
def test_a_healthy_or_starting_child_gets_no_warning(changes):
    assert list_findings(web=application(changes)) == []


@pytest.mark.parametrize(
    ("web", "level"),
    [
        (application(DEGRADED), Level.FAIL),
        (application(DEGRADED, SYNCING), Level.FAIL),
        (application(ERROR), Level.FAIL),
        (application(DEGRADED, {"spec.destination": {"name": "staging"}}), Level.WARN),
        (application(ERROR, {"spec.destination": {"name": "staging"}}), Level.WARN),
        (application(NOT_APPLIED), Level.WARN),
        (application({f"{LAST_SYNC}.phase": "Failed"}), Level.WARN),
        (None, Level.WARN),
        (InconclusiveError("forbidden"), Level.WARN),
    ],
)
def test_only_a_child_that_is_degraded_or_has_an_error_fails(web, level):
    assert [get_level(finding) for finding in list_findings(web=web)] == [level]


def test_an_accepted_child_may_get_a_commit_but_no_further_fault():
    def get_identity(*changes):
        (finding,) = list_findings(web=application(*changes))
        return set(finding.identity)

    assert get_identity(DEGRADED, {"status.sync.status": "OutOfSync"}) == get_identity(DEGRADED)
    assert get_identity(DEGRADED, ERROR) > get_identity(DEGRADED)
    assert not get_identity(DEGRADED) <= get_identity(ERROR)


def test_the_card_offers_to_accept_a_degraded_child_with_its_unhealthy_objects():
    health = {"status": "Degraded", "message": "it is stuck"}
    row = {"kind": "Deployment", "namespace": "shop", "name": "web", "health": health}
    (finding,) = list_findings(web=application(DEGRADED, {"status.resources": [row]}))
    assert finding.code == FindingCode.TOLERABLE
    # Stored acceptances of the root have the same words.
    assert finding.identity[-1].endswith(": Deployment shop/web is Degraded: it is stuck")


def test_only_a_child_that_is_not_degraded_may_share_the_card_of_the_repository():
    assert list_findings(web=application(ERROR))[0].symptom_of
    assert not list_findings(web=application(ERROR, DEGRADED))[0].symptom_of


def test_a_grandchild_is_checked_unless_it_is_in_another_cluster():
    shop = application(DEGRADED, parent_of("web"))
    (warning,) = list_findings(web=application(parent_of("shop")), shop=shop)
    assert "argocd/shop" in warning
    remote = application(parent_of("shop"), {"spec.destination": {"name": "staging"}})
    assert list_findings(web=remote, shop=shop) == []


def test_the_advice_for_a_child_is_the_command_that_shows_its_unhealthy_object():
    (degraded,) = list_findings(web=application(DEGRADED))
    (not_compared,) = list_findings(web=application(ERROR))
    assert "argocd app get web --port-forward" in degraded.hint
    assert "argocd app get web --port-forward" in not_compared.hint


def application_set(*names, **status):
    rows = [{"name": name, "namespace": "argocd"} for name in names]
    item = {"metadata": {"name": "apps"}, "status": {"resources": rows} | status}
    return convert_json(item, ApplicationSetObject)


@pytest.mark.parametrize(
    ("apps", "problems"),
    [
        (application_set(), []),
        (application_set("web", "shop"), ["`Application argocd/shop` has the health Degraded"]),
        (application_set("web", resourcesCount=5001), ["was only partly checked"]),
        (InconclusiveError("forbidden"), ["`ApplicationSet argocd/apps` was not checked"]),
        (None, ["`ApplicationSet argocd/apps` does not exist"]),
    ],
)
def test_the_applications_of_an_application_set_are_children(apps, problems):
    web = application(parent_of("apps", "ApplicationSet"))
    warnings = list_findings(web=web, apps=apps, shop=application(DEGRADED))
    for problem, warning in zip(problems, warnings, strict=True):
        assert problem in warning.observed
