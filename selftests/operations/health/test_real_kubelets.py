"""Tests with the statuses and metrics of a real Kubernetes 1.34 and of helm-controller."""

from datetime import timedelta

import pytest

from selftests.operations.health.cluster_changes import WORKER, container, pod, put
from selftests.operations.health.harness import reply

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


@pytest.mark.thorough
@pytest.mark.parametrize(("subresource", "codes"), [("/readyz", set()), ("log", {"H35.errors"})])
def test_the_probes_of_a_starting_api_server_are_no_errors(lab, subresource, codes):
    def metrics(errors, others):
        labels = f'code="500",component="",scope="",subresource="{subresource}",verb="GET"'
        name = "apiserver_request_total"
        return reply(
            "rke-cp02",
            "6443/metrics",
            f'{name}{{{labels}}} {errors}\n{name}{{code="200"}} {others}\n',
        )

    lab.run("H35", metrics(0, 1), ago=timedelta(hours=1))
    assert lab.run("H35", metrics(220, 11042)).codes == codes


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
