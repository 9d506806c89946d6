"""H19 judges a chart by its newest Helm release, because the Job completes even if Helm fails."""

import json
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import ANY, MagicMock

import pytest

from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
from rke2_acceptance.cluster.queries.kube.lists import METADATA_ONLY
from rke2_acceptance.cluster.queries.kube.model import Object, Reference, decode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import Job
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.control_plane.charts import PendingChart
from rke2_acceptance.components.control_plane.helm_releases import (
    find_newest_release,
    read_releases,
)
from rke2_acceptance.operations.diagnosis.examination.helm_log import find_failed_attempt
from rke2_acceptance.operations.diagnosis.examination.object_reader import (
    ContainerLog,
    LogIsGoneError,
    Usage,
)
from rke2_acceptance.operations.diagnosis.examination.subjects import Kind, Subject, list_subjects
from rke2_acceptance.operations.health.checks import charts
from rke2_acceptance.operations.health.policy import apply_waivers, summarize_tenants
from rke2_acceptance.operations.roll_checks import charts as roll_charts
from rke2_acceptance.session.rolls.health import _find_acceptance
from selftests.operations.health.cluster_changes import api_answers
from selftests.operations.health.harness import merge
from selftests.operations.rolls.refusals.answers import build_query

NOW = datetime(2026, 12, 1, tzinfo=UTC)
CHART = Reference("app", "kube-system")
INSTALLER = Reference("helm-install-app", "kube-system")
ERROR = "Error: UPGRADE FAILED: spec.selector: Invalid value: {}: field is immutable"
GAVE_UP = "Current release revision 2 does not match expected revision 1"


def build_metadata(name, minutes=0, **fields):
    created = (NOW - timedelta(minutes=minutes)).isoformat()
    return {"name": name, "namespace": "kube-system", "creationTimestamp": created, **fields}


def build_chart(metadata=None, **spec):
    document = {"metadata": build_metadata("app", 600) | (metadata or {}), "spec": spec}
    return decode(json.dumps(document), HelmChart)


def build_record(version, status, minutes=0, name="app"):
    labels = {"owner": "helm", "name": name, "status": status, "version": str(version)}
    return {"metadata": build_metadata(f"{name}.v{version}", minutes, labels=labels)}


def build_history(count, minutes_apart, earlier="superseded"):
    """Return that many revisions, of which the newest is deployed."""
    return [
        build_record(count - age, earlier if age else "deployed", age * minutes_apart)
        for age in range(count)
    ]


def build_job(minutes, *, is_complete):
    changed = (NOW - timedelta(minutes=minutes)).isoformat()
    condition = {"type": "Complete", "status": str(is_complete), "lastTransitionTime": changed}
    metadata = build_metadata(INSTALLER.name, minutes)
    return decode(json.dumps({"metadata": metadata, "status": {"conditions": [condition]}}), Job)


def build_context(*pages, status=200):
    """Return a context whose API answers with these pages, and keeps the requests in `sent`."""
    bodies = iter(pages)
    ctx = MagicMock(now=NOW, is_speculative=False, sent=[])
    ctx.limits.transition = 900

    def send_one(request):
        ctx.sent.append(request)
        return HttpResponse(request, status, json.dumps(next(bodies)).encode(), NOW, 0.0)

    ctx.client.send = lambda requests: {request: send_one(request) for request in requests}
    ctx.client.send_uncached = send_one
    return ctx


def build_page(*records, token=""):
    metadata = {"resourceVersion": "1", "continue": token}
    # The API server writes an empty list of metadata as null.
    return {"kind": "PartialObjectMetadataList", "metadata": metadata, "items": records or None}


OLD_JOB = build_job(600, is_complete=True)
DEPLOYED = build_record(9, "deployed", 600)
CASES = {
    "deployed": ("", OLD_JOB, {}, [DEPLOYED]),
    "failed": ("H19.release", OLD_JOB, {}, [build_record(10, "failed"), DEPLOYED]),
    "failed without a Job": ("H19.release", None, {}, [build_record(1, "failed")]),
    "repaired": ("", OLD_JOB, {}, [build_record(10, "deployed"), build_record(9, "failed")]),
    "another release": ("", OLD_JOB, {}, [DEPLOYED, build_record(10, "failed", name="app-crd")]),
    "uninstalled": ("H19.release", OLD_JOB, {}, []),
    "uninstalled, and its Job cleaned up": ("H19.release", None, {"chart": "app"}, []),
    "being installed": ("", build_job(1, is_complete=False), {"chart": "app"}, []),
    "installed between the two lists": ("", build_job(0, is_complete=True), {}, []),
    "never installed": ("H19.incomplete", build_job(70, is_complete=False), {"chart": "app"}, []),
    "ignored by the controller": ("", None, {}, []),
    "upgraded in a loop": ("H19.loop", OLD_JOB, {}, build_history(10, minutes_apart=0.1)),
    "upgraded in a slow loop": ("H19.loop", OLD_JOB, {}, build_history(10, minutes_apart=2)),
    "upgraded by a person": ("", OLD_JOB, {}, build_history(6, minutes_apart=2)),
    "upgraded every hour": ("", OLD_JOB, {}, build_history(10, minutes_apart=60)),
    "repaired after many retries": ("", OLD_JOB, {}, build_history(10, 0.1, earlier="failed")),
    "no number": ("", OLD_JOB, {}, [DEPLOYED, build_record("x", "failed")]),
    "superseded": ("H19.release", OLD_JOB, {}, [build_record(1, "superseded")]),
    "under way": ("", OLD_JOB, {}, [DEPLOYED, build_record(10, "pending-upgrade", 4)]),
    "under way after a repair": (
        "",
        OLD_JOB,
        {},
        [build_record(8, "failed"), DEPLOYED, build_record(10, "pending-upgrade")],
    ),
    "retried": (
        "H19.release",
        build_job(0, is_complete=False),
        {},
        [DEPLOYED, build_record(10, "failed"), build_record(11, "pending-upgrade")],
    ),
    "abandoned": ("H19.release", OLD_JOB, {}, [build_record(1, "pending-install", 6)]),
    "several slow hooks": (
        "",
        build_job(10, is_complete=False),
        {},
        [build_record(1, "pending-install", 10)],
    ),
    "a long timeout": (
        "",
        build_job(70, is_complete=False),
        {"timeout": "1h30m0s"},
        [build_record(1, "pending-install", 70)],
    ),
    "reinstalled again and again": (
        "H19.incomplete",
        build_job(70, is_complete=False),
        {},
        [build_record(1, "pending-install")],
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_the_newest_revision_decides(monkeypatch, name):
    expected, job, spec, records = CASES[name]
    monkeypatch.setattr(charts, "get_objects", lambda *_: [job] if job else [])
    ctx = build_context(build_page(*records))
    findings = charts._check_installations(ctx, [build_chart(**spec)])
    assert " ".join(finding.code for finding in findings) == expected
    ctx.leave_out.assert_not_called()


@pytest.mark.parametrize(
    "metadata",
    [
        {"creationTimestamp": NOW.isoformat()},
        {"deletionTimestamp": NOW.isoformat()},
        {"annotations": {"helmcharts.helm.cattle.io/unmanaged": "true"}},
    ],
    ids=["new", "being deleted", "unmanaged"],
)
def test_a_chart_may_lack_its_release_on_purpose(monkeypatch, metadata):
    monkeypatch.setattr(charts, "get_objects", lambda *_: [])
    chart = build_chart(metadata, chart="app")
    assert not list(charts._check_installations(build_context(build_page()), [chart]))


@pytest.mark.parametrize(
    ("check", "subject", "is_waived"),
    [
        ("H19.failed", "*", True),
        ("H19.failed", "kube-system/app", True),
        ("H19", "kube-system/app", True),
        ("H19.incomplete", "kube-system/helm-install-app", True),
        ("H19.failed", "kube-system/other", False),
    ],
)
def test_the_waiver_of_an_earlier_code_covers_a_failed_release(check, subject, is_waived):
    waiver = SimpleNamespace(check=check, object=subject, who="Ada", until=NOW.date())
    finding = charts._build_release_finding(PendingChart(CHART), "")
    assert apply_waivers(finding, [waiver], NOW.date()).waived is is_waived


@pytest.mark.parametrize(("subject", "reason"), [("kube-system/app", "known"), ("a/b", None)])
def test_a_roll_s_acceptance_of_a_failed_chart_covers_its_release(subject, reason):
    finding = charts._build_release_finding(PendingChart(CHART), "")
    assert _find_acceptance(finding, {f"H19.failed={subject}": "known"}) == reason


@pytest.mark.parametrize(
    ("namespace", "target", "code"),
    [
        ("charts", "platform", "H19.release"),
        ("platform", "shop", "H19.release"),
        ("charts", "shop", "H19.tenants"),
    ],
)
def test_a_release_is_the_platform_s_if_either_namespace_is(monkeypatch, namespace, target, code):
    chart = build_chart({"namespace": namespace}, targetNamespace=target)
    monkeypatch.setattr(charts, "get_objects", lambda _, kind: [chart] if kind is HelmChart else [])
    page = build_page(build_record(1, "failed"))
    ctx = build_context(page, page)
    ctx.cluster.platform_namespaces = ["platform"]
    findings = summarize_tenants(charts.check_charts.__wrapped__(ctx), ["platform"])
    assert [finding.code for finding in findings] == [code]


@pytest.mark.parametrize("was_accepted", [False, True])
def test_a_roll_stops_at_an_uninstalled_chart(monkeypatch, was_accepted):
    objects = ({str(CHART): build_chart()}, {str(CHART): OLD_JOB})
    monkeypatch.setattr(roll_charts, "_query_charts", build_query(objects))
    roll = build_context(build_page())
    roll.baseline = {}
    roll.state.facts = {"health": {"failures": [f"H19.release {INSTALLER}"] * was_accepted}}
    findings = run_query(MagicMock(), roll_charts.check_charts(roll))
    assert ["Helm has no release" in finding for finding in findings] == [True] * (not was_accepted)


def test_a_record_without_a_status_is_not_deployed():
    record = {"metadata": {"labels": {"name": "app", "version": "1"}}}
    release = find_newest_release(build_chart(), [decode(json.dumps(record), Object)])
    assert release.has_failed(NOW)


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        ({}, "kube-system/secrets"),
        ({"targetNamespace": "shop"}, "shop/secrets"),
        ({"driver": "configmap", "targetNamespace": "shop"}, "shop/configmaps"),
    ],
)
def test_every_page_of_the_records_is_requested_without_contents(spec, path):
    ctx = build_context(build_page(DEPLOYED, token="a"), build_page(build_record(10, "failed")))
    assert read_releases(ctx, [build_chart(**spec)]).newest[CHART].status == "failed"
    assert [request.headers for request in ctx.sent] == [(METADATA_ONLY,)] * 2
    assert all(request.path.startswith(f"/api/v1/namespaces/{path}?") for request in ctx.sent)


@pytest.mark.parametrize(
    ("status", "body", "reason"),
    [
        (403, {}, "the user may not list secrets in kube-system"),
        (406, {}, "the server cannot list secrets without their contents"),
        (500, {"message": "no matching key was found"}, "the API server cannot decrypt secrets"),
    ],
)
def test_a_release_that_cannot_be_read_is_not_checked(monkeypatch, status, body, reason):
    monkeypatch.setattr(charts, "get_objects", lambda *_: [OLD_JOB])
    ctx = build_context(body, status=status)
    assert not list(charts._check_installations(ctx, [build_chart()]))
    ctx.leave_out.assert_called_once_with(ANY, f"not checked, because {reason}")


def build_pod(uid, exit_code=None, minutes=0):
    state = {"running": {}} if exit_code is None else {"terminated": {"exitCode": exit_code}}
    status = {"containerStatuses": [{"name": "helm", "state": state}]}
    document = {"metadata": build_metadata(uid, minutes, uid=uid), "status": status}
    return decode(json.dumps(document), PodObject)


def build_reader(pod_lists, logs):
    """Return a reader that gives these answers in turn, and then repeats the last list of pods."""
    usage = Usage()

    def pause(seconds):
        usage.seconds += seconds

    answers = [ContainerLog(log, "") if isinstance(log, str) else log for log in logs]
    return SimpleNamespace(
        ctx=SimpleNamespace(now=NOW),
        usage=usage,
        pause=pause,
        read_job_pods=lambda _: pod_lists.pop(0) if pod_lists[1:] else pod_lists[0],
        read_log=MagicMock(side_effect=answers),
    )


def test_the_error_is_found_although_the_job_keeps_being_replaced():
    pods = [[build_pod("a", 0)], [], [build_pod("b")], [build_pod("b", 0)], [build_pod("c", 0)]]
    reader = build_reader(pods, [GAVE_UP, GAVE_UP, LogIsGoneError(), ERROR])
    attempt = find_failed_attempt(reader, INSTALLER, None)
    assert (attempt.log.text, attempt.has_exited_zero) == (ERROR, True)


@pytest.mark.parametrize(
    ("pods", "waits"),
    [
        ([build_pod("succeeded", 0)], False),
        ([build_pod("stuck", minutes=10)], False),
        ([], False),
        ([build_pod("running")], True),
    ],
)
def test_only_a_running_attempt_is_waited_for_and_only_briefly(pods, waits):
    reader = build_reader([pods], ["Error: release: not found\nSTATUS: deployed"])
    assert find_failed_attempt(reader, INSTALLER, OLD_JOB) is None
    assert bool(reader.usage.seconds) is waits


@pytest.mark.parametrize(("exit_code", "codes"), [(0, ["H19.release"]), (1, [])])
def test_without_the_release_a_new_job_is_judged_by_its_log(monkeypatch, exit_code, codes):
    reader = build_reader([[build_pod("a", exit_code)]], [ERROR])
    target = "rke2_acceptance.operations.health.checks.charts.ObjectReader"
    monkeypatch.setattr(target, lambda _: reader)
    jobs = [build_job(0, is_complete=True)]
    findings = charts._check_logs(build_context(), [build_chart()], jobs, [CHART])
    assert [finding.code for finding in findings] == codes


@pytest.mark.parametrize(
    ("had_job", "annotations", "log", "codes", "waits"),
    [
        (True, {}, ERROR, ["H19.release"], True),
        (True, {}, "STATUS: deployed", [], True),
        (True, {"helmcharts.helm.cattle.io/unmanaged": "true"}, ERROR, [], False),
        (False, {}, ERROR, [], False),
    ],
)
def test_without_the_release_a_deleted_job_is_judged_by_the_log_of_the_next(
    monkeypatch, *, had_job, annotations, log, codes, waits
):
    reader = build_reader([[], [build_pod("next", 0)]], [log])
    target = "rke2_acceptance.operations.health.checks.charts.ObjectReader"
    monkeypatch.setattr(target, lambda _: reader)
    monkeypatch.setattr(charts, "get_objects", lambda *_: [])
    document = {
        "metadata": build_metadata("app", 600, annotations=annotations),
        "status": {"conditions": [{"type": "JobCreated", "status": str(had_job)}]},
    }
    chart = decode(json.dumps(document), HelmChart)
    findings = charts._check_installations(build_context({}, status=403), [chart])
    assert [finding.code for finding in findings] == codes
    assert bool(reader.usage.seconds) is waits


@pytest.mark.parametrize("status", [403, 500])
def test_a_roll_says_that_it_could_not_read_the_releases(monkeypatch, status):
    monkeypatch.setattr(roll_charts, "_query_charts", build_query(({"app": build_chart()}, {})))
    roll = build_context({}, status=status)
    roll.baseline = {}
    check = roll_charts.check_charts(roll)
    if status == 500:
        with pytest.raises(InconclusiveError, match="HTTP 500"):
            run_query(MagicMock(), check)
    else:
        assert not run_query(MagicMock(), check)
        assert "were not checked" in roll.warn.call_args.args[0]


def test_the_finding_of_a_roll_leads_to_the_job_of_its_chart():
    finding = roll_charts._describe_pending(PendingChart(CHART))
    assert list_subjects(finding) == [Subject(Kind.WORKLOAD, str(INSTALLER))]


@pytest.mark.thorough
def test_the_releases_need_no_request_after_the_batch(lab):
    record = build_record(2, "failed", name="rke2-coredns")
    labels = {"metadata": {"labels": record["metadata"]["labels"]}}
    result = lab.run("H19", merge("Secret", labels, namespace="kube-system", name="v2"), batch=True)
    assert result.levels == {"H19.release kube-system/helm-install-rke2-coredns": "FAIL"}
    assert {request for request in lab.requests if isinstance(request, KubeGet)} <= lab.batched


@pytest.mark.thorough
def test_a_failed_list_is_unknown_and_its_advice_prints_no_contents(lab):
    result = lab.run("H19", api_answers("secrets", "broken", 500))
    assert result.verdict == "UNKNOWN"
    assert "kubectl -n kube-system get --selector=owner=helm secrets" in result.text
    assert "--raw" not in result.text


@pytest.mark.parametrize(("age", "codes"), [("10m", set()), ("2d", {"H19.uninstalling"})])
def test_an_uninstallation_must_end(lab, age, codes):
    metadata = {"deletionTimestamp": f"now-{age}", "finalizers": ["wrangler.cattle.io/remove"]}
    change = merge(
        "HelmChart", {"metadata": metadata}, namespace="kube-system", name="rke2-coredns"
    )
    assert lab.run("H19", change).codes == codes
