"""The checks that read the Kubernetes API: levels, normal situations, causes and history."""

import json
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.cluster import Waiver
from rke2_acceptance.cluster.queries.kube.model import parse_quantity
from rke2_acceptance.records.applylog.health.history import Counter
from rke2_acceptance.records.report.problems import group_by_cause
from selftests.operations.health.cluster_changes import (
    WORKER,
    api_answers,
    condition,
    container,
    controller,
    owned_by,
    pod,
    put,
    waiting,
)
from selftests.operations.health.harness import IDENTITY, fault, reply
from selftests.scenarios.replay import SCENARIOS

CHECKS = [f"H{number}" for number in (14, *range(16, 23), *range(30, 37))]
COREDNS = "kube-system/rke2-coredns-rke2-coredns"
OOM = {"terminated": {"reason": "OOMKilled", "exitCode": 137, "finishedAt": "now-1h"}}
CRASH_LOOP = pod(
    "shop/web-5d8f7-x", waiting("CrashLoopBackOff"), metadata=owned_by("ReplicaSet", "web-5d8f7")
)
DAY = timedelta(hours=24)


def find_all(lab, *changes, **options):
    results = lab.run_all(CHECKS, *changes, **options).values()
    return [finding for result in results for finding in result.findings]


@pytest.mark.thorough
def test_a_healthy_cluster_has_no_findings_and_every_check_records_a_value(lab):
    results = lab.run_all(CHECKS).values()
    assert [(r.findings, bool(r.measurements)) for r in results] == [([], True)] * len(CHECKS)


@pytest.mark.thorough
@pytest.mark.parametrize(("status", "body"), [(403, "no"), (200, "<html>"), (200, "{}")])
def test_a_refused_or_unreadable_response_is_unknown(lab, status, body):
    results = lab.run_all(CHECKS, api_answers("GET /", body, status))
    assert {result.verdict for result in results.values()} == {"UNKNOWN"}


def test_null_is_read_as_absent(lab):
    item = {"metadata": {"name": "a", "creationTimestamp": None, "labels": None}, "status": None}
    body = json.dumps({"kind": "NamespaceList", "items": [item]})
    assert lab.run("H36", api_answers("/namespaces", body)).verdict == "PASS"


def test_a_list_that_repeats_a_page_is_unknown(lab):
    body = json.dumps({"kind": "NamespaceList", "metadata": {"continue": "a"}, "items": []})
    assert lab.run("H36", api_answers("/namespaces", body)).verdict == "UNKNOWN"


def test_pods_after_the_first_page_are_checked(lab):
    def add_pods(world):
        for number in range(600):
            metadata = {"name": f"a-{number}", "namespace": "default", "uid": str(number)}
            world.objects.put({"kind": "Pod", "metadata": metadata, "spec": {}, "status": {}})

    result = lab.run("H14", add_pods, pod("kube-system/z", container(lastState=OOM)))
    assert result.levels == {"H14.container kube-system/z": "FAIL"}


def mark_pods_not_ready(world):
    for item in world.objects.select("Pod", node_name=WORKER):
        status = condition("Ready", "False", "2020-01-01T00:00:00Z")
        world.objects.merge(
            "Pod", *map(item["metadata"].get, ("namespace", "name")), {"status": status}
        )


@pytest.mark.thorough
def test_a_dead_node_is_one_problem_and_its_kubelet_is_not_queried(lab):
    changes = fault("node-not-ready", node=WORKER), CRASH_LOOP, mark_pods_not_ready
    (problem,) = group_by_cause(find_all(lab, *changes, platform_namespaces=()))
    assert problem.findings[0].id == f"H16.not-ready {WORKER}"
    symptoms = {finding.id for finding in problem.symptoms}
    assert {"H30.unavailable kube-system/cilium", "H17.crash-loop shop/web"} <= symptoms
    assert not [r for r in lab.requests if f"{WORKER}/proxy" in getattr(r, "path", "")]


@pytest.mark.thorough
@pytest.mark.parametrize(
    "changes",
    [
        # The lab's controller would remove the pods too, but perhaps only after they were listed.
        [
            put("Deployment", COREDNS, spec={"replicas": 0}),
            fault("pods-missing", label="k8s-app=kube-dns"),
        ],
        [fault("pods-missing", label="k8s-app=kube-dns")],
        [fault("pods-crash-loop", label="k8s-app=kube-dns")],
    ],
    ids=["scaled to 0", "no pods", "crash loop"],
)
def test_coredns_is_one_problem(lab, changes):
    (problem,) = group_by_cause(find_all(lab, *changes))
    assert problem.findings[0].code == "H31.no-endpoint"


@pytest.mark.thorough
def test_a_tenant_gives_one_warning_that_does_not_notify(lab):
    changes = CRASH_LOOP, controller("Deployment", availableReplicas=0)
    (problem,) = group_by_cause(find_all(lab, *changes, platform_namespaces=("argocd",)))
    assert {(finding.level, finding.notify) for finding in problem.findings} == {("WARN", False)}


@pytest.mark.thorough
def test_a_waiver_for_a_pod_also_covers_its_controller(lab):
    waivers = (Waiver("H17", "shop/web-*", "Ada", date.max),)
    findings = find_all(
        lab, CRASH_LOOP, controller("Deployment", availableReplicas=2), waivers=waivers
    )
    assert [(f.check, f.waived) for f in findings] == [("H17", True), ("H30", True)]


@pytest.mark.thorough
@pytest.mark.parametrize(("updated_before", "codes"), [(1, set()), (2, {"H30.rollout"})])
def test_a_rollout_that_is_active_but_makes_no_progress_is_stuck(lab, updated_before, codes):
    def rollout(updated):
        return controller(
            "Deployment", updatedReplicas=updated, **condition("Progressing", "True", "now-1m")
        )

    assert lab.run("H30", rollout(updated_before), ago=timedelta(minutes=20)).codes == set()
    assert lab.run("H30", rollout(2)).codes == codes


def untouched_pod(created="now-5m", metadata=None, **status):
    """Create a pod that is bound to a node, and has only the status that the API server gives."""
    spec = {"nodeName": WORKER, "containers": [{"name": "app", "image": "app:1"}]}
    metadata = {"creationTimestamp": created} | (metadata or {})
    return put("Pod", "shop/web", metadata, spec=spec, status={"phase": "Pending"} | status)


@pytest.mark.thorough
def test_a_ready_node_that_ignores_a_pod_is_one_problem_and_costs_no_request(lab):
    lab.run_all(["H16", "H17"])
    usual_paths = {getattr(request, "path", "") for request in lab.requests}
    results = lab.run_all(["H16", "H17"], untouched_pod("now-1h"))
    (problem,) = group_by_cause(results["H17"].findings)
    assert problem.findings[0].id == f"H17.ignored {WORKER}"
    assert results["H17"].verdict == "FAIL"
    paths = {getattr(request, "path", "") for request in lab.requests} - usual_paths
    assert not [path for path in paths if "/events" not in path]


@pytest.mark.thorough
@pytest.mark.parametrize(
    "changes",
    [
        [untouched_pod("now-10s")],
        [untouched_pod("now-1h", **condition("PodScheduled", "True", "now-10s"))],
        [untouched_pod(startTime="now-5m")],
        [untouched_pod(metadata=owned_by("Node", WORKER))],
        [untouched_pod(), put("Node", WORKER, status=condition("Ready", "True", "now-10s"))],
        [untouched_pod(), put("Node", WORKER, status=condition("Ready", "Unknown"))],
        [untouched_pod(), put("Lease", f"kube-node-lease/{WORKER}", spec={"renewTime": "now-4m"})],
    ],
    ids=["new", "just bound", "accepted", "mirror", "just Ready", "NotReady", "silent kubelet"],
)
def test_a_pod_without_a_status_need_not_be_ignored(lab, changes):
    assert lab.run("H17", untouched_pod()).codes >= {"H17.ignored"}
    assert "H17.ignored" not in lab.run("H17", *changes).codes


def restarts(count):
    return pod("shop/web", container("app", count), container("proxy", 60), metadata={"uid": "u"})


@pytest.mark.thorough
@pytest.mark.parametrize(("count", "level"), [(2, "WARN"), (25, "FAIL")])
def test_restarts_are_counted_for_each_container(lab, count, level):
    assert lab.run("H17", restarts(0), ago=DAY).codes == set()
    assert lab.run("H17", restarts(count)).levels == {"H17.restarts shop/web": level}


@pytest.mark.thorough
@pytest.mark.parametrize(("before", "most"), [(60, 0), (55, 5)])
def test_the_restart_counters_of_release_0_2_are_continued(lab, before, most):
    read_at = datetime.now(UTC) - timedelta(hours=1)
    counters = {"*": Counter(0, read_at), "u": Counter(before, read_at)}
    lab.history.get(IDENTITY, "H17").counters = counters
    assert [lab.run("H17", restarts(7)).value("container_restarts") for _ in range(2)] == [most] * 2


@pytest.mark.thorough
def test_a_recreated_mirror_pod_keeps_its_count(lab):
    def mirror(uid):
        return pod(
            "kube-system/etcd-rke-cp01",
            container(restarts=9),
            metadata={"uid": uid},
            startTime="now-1m",
        )

    lab.run("H17", mirror("a"), ago=timedelta(hours=1))
    assert lab.run("H17", mirror("b")).codes == set()


@pytest.mark.thorough
def test_kernel_oom_kills_are_reported_when_their_counter_grows(lab):
    assert lab.run("H14", reply(WORKER, "oom_kill", "oom_kill 4\n"), ago=DAY).codes == set()
    result = lab.run("H14", reply(WORKER, "oom_kill", "oom_kill 6\n"))
    assert (result.verdict, result.value("kernel_oom_kills", WORKER)) == ("PASS", 2)
    assert result.codes == {"H14.kernel"}


@pytest.mark.thorough
@given(
    st.integers(0, 10**6), st.sampled_from([("m", 0.001), ("k", 1e3), ("Mi", 2**20), ("e3", 1e3)])
)
def test_quantities(number, unit):
    assert parse_quantity(f"{number}{unit[0]}") == pytest.approx(number * unit[1])


@given(st.text("0123456789.+-eEimKMx ", max_size=8))
def test_any_text_is_a_quantity_or_a_value_error(text):
    with suppress(ValueError):
        assert isinstance(parse_quantity(text), float)


@pytest.mark.thorough
def test_a_busy_cluster_has_only_the_warnings_that_it_should_have(lab):
    results = lab.run_all(["H5", "H6", *CHECKS], SCENARIOS / "health/busy-cluster.yaml")
    findings = [finding for result in results.values() for finding in result.findings]
    assert {finding.level for finding in findings} == {"WARN"}
    codes = [finding.code for finding in findings]
    assert codes == ["H6.token", "H16.unlisted", "H20.released", "H32.cron-job", "H36.terminating"]
