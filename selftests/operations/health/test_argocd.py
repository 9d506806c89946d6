"""H27 fails when Argo CD or an Application is broken, and passes while it is deploying."""

import json
from datetime import date, timedelta

import pytest

from rke2_acceptance.cluster.inventory.cluster import Waiver
from rke2_acceptance.operations.health.checks.argocd import check_applications
from selftests.components.captured import find_capture_by_title
from selftests.operations.health.harness import delete, fault, merge, timestamp

MANUAL = {"syncPolicy": {"automated": None}}
OUT_OF_SYNC = {"status": "OutOfSync"}
CRD_GONE = fault("api-answers", request="applications", status=404, body="404 page not found")


def h27(lab, *changes, **options):
    return lab.run("H27", *changes, parts=[check_applications], **options)


def application(name="root", spec=None, **status):
    patch = {"spec": spec or {}, "status": status}
    return merge("Application", patch, namespace="argocd", name=name)


def shop(**status):
    """Add a second Application, which deploys into the namespace of the same name."""
    healthy = {"sync": {"status": "Synced"}, "health": {"status": "Healthy"}}
    return application("shop", {"destination": {"namespace": "shop"}}, **healthy | status)


def health(status, minutes):
    return {"status": status, "lastTransitionTime": timestamp(minutes=minutes)}


def running(minutes):
    return {"phase": "Running", "startedAt": timestamp(minutes=minutes), "finishedAt": None}


def test_a_healthy_cluster_passes_and_records_its_values(lab):
    result = h27(lab)
    assert (result.verdict, result.findings, result.value("applications")) == ("PASS", [], 1)
    assert result.value("application_status_age") < 60


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("title", "levels", "cause"),
    [
        ("after a self-heal", {}, ""),
        ("a ConfigMap that left Git, with IgnoreExtraneous and Prune=false", {}, ""),
        ("a warning", {"warning": "WARN"}, "1 orphaned resources"),
        (
            "that sync was terminated: Failed, yet Synced and Healthy",
            {"sync-failed": "WARN"},
            "Job platform/smoke",
        ),
        ("Degraded", {"unhealthy": "FAIL"}, "Degraded"),
        ("the token is refused", {"error": "FAIL"}, "Invalid username or token"),
        ("the API refuses a manifest, the sync is retried", {"sync-stuck": "FAIL"}, "Bad_Name"),
    ],
)
def test_real_applications(lab, title, levels, cause):
    status = json.loads(find_capture_by_title("argocd-3.4.7.out", title, "GET").stdout)["status"]
    status["operationState"]["startedAt"] = timestamp(hours=1)
    result = h27(lab, application(**status))
    assert result.levels == {f"H27.{kind} argocd/root": level for kind, level in levels.items()}
    assert cause in result.text


@pytest.mark.parametrize(
    "change",
    [
        lambda: application(health=health("Progressing", 10)),
        lambda: application(sync=OUT_OF_SYNC, operationState=running(10)),
        lambda: application(
            sync=OUT_OF_SYNC, health=health("Missing", 1), operationState=running(1)
        ),
        lambda: application(sync=OUT_OF_SYNC, operationState={"finishedAt": timestamp(seconds=0)}),
        lambda: merge(
            "Application",
            {"metadata": {"creationTimestamp": timestamp()}},
            namespace="argocd",
            name="new",
        ),
    ],
    ids=["rollout", "sync", "first sync", "just synced", "just created"],
)
def test_a_deployment_in_progress_is_no_finding(lab, change):
    assert h27(lab, change(), limits={"argocd_sync": 120}).findings == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "kind", "level"),
    [
        (application(health=health("Progressing", 20)), "unhealthy", "FAIL"),
        (application(health=health("Degraded", 0)), "unhealthy", "FAIL"),
        (application(health=health("Missing", 0)), "unhealthy", "FAIL"),
        (application(health=health("Suspended", 0)), "suspended", "WARN"),
        (application(operationState=running(20)), "sync-stuck", "FAIL"),
        (application(sync={"status": "Unknown"}), "out-of-sync", "FAIL"),
        (application(sync=OUT_OF_SYNC), "out-of-sync", "FAIL"),
        (application(sync=OUT_OF_SYNC, operationState={"phase": "Failed"}), "out-of-sync", "FAIL"),
        (application(spec=MANUAL, sync=OUT_OF_SYNC), "out-of-sync", "WARN"),
        (
            application(spec={"syncPolicy": {"automated": {"selfHeal": False}}}, sync=OUT_OF_SYNC),
            "out-of-sync",
            "WARN",
        ),
        (delete("Application", namespace="argocd", name="root"), "missing", "FAIL"),
        (
            merge(
                "Application",
                {"metadata": {"deletionTimestamp": timestamp()}},
                namespace="argocd",
                name="root",
            ),
            "deleting",
            "FAIL",
        ),
    ],
)
def test_each_problem_gives_one_finding(lab, change, kind, level):
    assert h27(lab, change).levels == {f"H27.{kind} argocd/root": level}


@pytest.mark.thorough
def test_a_stopped_controller_is_one_cause_whatever_the_status_says(lab):
    old = timestamp(minutes=20)
    result = h27(
        lab, fault("gitops-stalled"), application(reconciledAt=old), shop(reconciledAt=old)
    )
    assert result.levels == {"H27.stale argocd/root": "FAIL", "H27.stale argocd/shop": "FAIL"}
    assert {f.cause for f in result.findings} == {"workload argocd/argocd-application-controller"}
    assert h27(lab, shop(reconciledAt=old), limits={"argocd_status_age": 3600}).findings == []


@pytest.mark.thorough
def test_a_rollout_without_a_timestamp_is_timed_by_earlier_runs(lab):
    progressing = shop(health={"status": "Progressing"})
    assert h27(lab, progressing, ago=timedelta(minutes=20)).findings == []
    assert h27(lab, progressing).codes == {"H27.unhealthy"}


@pytest.mark.thorough
@pytest.mark.parametrize(("revision", "codes"), [("a", {"H27.out-of-sync"}), ("b", set())])
def test_syncs_that_never_correct_the_same_commit_are_a_finding(lab, revision, codes):
    def just_synced(commit):
        sync = OUT_OF_SYNC | {"revision": commit}
        return application(sync=sync, operationState={"finishedAt": timestamp()})

    limits = {"argocd_sync": 120}
    assert h27(lab, just_synced("a"), ago=timedelta(minutes=20), limits=limits).findings == []
    assert h27(lab, just_synced(revision), limits=limits).codes == codes


@pytest.mark.thorough
def test_a_tenant_does_not_fail_the_platform_but_the_root_application_does(lab):
    degraded, platform = {"status": "Degraded"}, {"platform_namespaces": ("argocd",)}
    result = h27(lab, shop(health=degraded), **platform)
    assert (result.verdict, result.codes) == ("PASS", {"H27.tenants"})
    assert h27(lab, application(health=degraded), **platform).verdict == "FAIL"


def test_a_waiver_names_the_application_as_in_release_0_2(lab):
    waiver = Waiver("H27", "argocd/shop", "Ada", date.max)
    assert h27(lab, shop(health={"status": "Degraded"}), waivers=(waiver,)).verdict == "PASS"


def test_an_unreadable_application_does_not_hide_the_others(lab):
    result = h27(lab, shop(conditions="broken"), application(health={"status": "Degraded"}))
    assert result.levels == {"H27.unknown argocd": "UNKNOWN", "H27.unhealthy argocd/root": "FAIL"}


@pytest.mark.thorough
def test_a_cluster_without_argo_cd_only_warns_unless_it_had_it_before(lab):
    assert h27(lab, phase="e").levels == {"H27.not-installed argocd": "WARN"}
    h27(lab)
    assert [h27(lab, CRD_GONE).verdict for _ in range(2)] == ["FAIL", "FAIL"]
    assert h27(lab, CRD_GONE, names={}).verdict == "PASS"


def test_an_unhealthy_application_is_shown_with_the_command_that_names_its_object(lab):
    result = h27(lab, application(health=health("Degraded", 60)))
    assert "argocd app get argocd/root --port-forward" in result.text
    assert "kubectl" not in result.text


def test_the_repair_of_a_failed_comparison_ends_with_a_refresh(lab):
    (finding,) = h27(lab, fault("gitops-repository", noticed=True)).findings
    assert "argocd app get argocd/root --refresh" in finding.fix[-1]
