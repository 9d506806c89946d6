"""Tests with the statuses that a real kubelet 1.34 and helm-controller gave to broken workloads."""

import pytest

from selftests.health.cluster_changes import WORKER, container, pod, put

EVICTION = 'Usage of EmptyDir volume "data" exceeds the limit "1Mi". '
CHART_LABEL = {"labels": {"helmcharts.helm.cattle.io/chart": "broken-chart"}}


def evicted_pod(since):
    return pod(not_ready_since=since, phase="Failed", reason="Evicted", message=EVICTION)


def test_a_first_run_names_an_evicted_pod_and_the_reason(lab):
    result = lab.run("H34", evicted_pod("now-2m"))
    assert result.levels == {f"H34.evictions {WORKER}": "WARN"}
    assert f"shop/web: Evicted: {EVICTION.strip()}" in result.text


def test_a_pod_that_was_evicted_days_ago_is_no_finding(lab):
    assert lab.run("H34", evicted_pod("now-3d")).codes == set()


def test_a_crash_loop_is_explained_between_two_back_offs(lab):
    ended = {"exitCode": 3, "reason": "Error", "startedAt": "now-1m", "finishedAt": "now-1m"}
    crashed = container(restarts=4, ready=False, state={"terminated": ended})
    result = lab.run("H17", pod("shop/web", crashed, not_ready_since="now-2m"))
    assert "H17.crash-loop" in result.codes
    assert "app: last exited with status 3 (Error)" in result.text


@pytest.mark.parametrize(
    ("metadata", "codes"), [(CHART_LABEL, {"H19.incomplete"}), ({}, set())], ids=["chart", "other"]
)
def test_the_job_of_a_chart_counts_in_any_namespace(lab, metadata, codes):
    job = put("Job", "shop/helm-install-broken-chart", metadata, status={"startTime": "now-1h"})
    assert lab.run("H19", job).codes == codes
