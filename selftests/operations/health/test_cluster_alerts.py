"""Each Kubernetes alert that has a counterpart: a cluster with only its condition is reported."""

import json
from datetime import timedelta

import pytest
import yaml

from rke2_acceptance.cluster.inventory.health_checks import find_check
from selftests.operations.health.cluster_changes import (
    WORKER,
    api_answers,
    condition,
    controller,
    pod,
    put,
    waiting,
)
from selftests.operations.health.harness import ROOT, delete, fault, reply

ALERTS = yaml.safe_load((ROOT / "docs/alerts/cluster.yaml").read_text())
FINDINGS = {row["alert"]: row["finding"] for row in ALERTS if "finding" in row}


def quota(resource, hard, used="0"):
    status = {"hard": {resource: hard}, "used": {resource: used}}
    return [put("ResourceQuota", "shop/quota", status=status)]


def requests(**resources):
    containers = [{"name": "app", "image": "app:1", "resources": {"requests": resources}}]
    return [pod(spec={"containers": containers})]


def autoscaler(current, desired):
    status = {"currentReplicas": current, "desiredReplicas": desired, "lastScaleTime": "now-1h"}
    spec = {"minReplicas": 1, "maxReplicas": 9}
    return [put("HorizontalPodAutoscaler", "shop/web", spec=spec, status=status)]


def volume(**usage):
    stats = {"pvcRef": {"namespace": "shop", "name": "data"}, **usage}
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    summary = json.dumps({"pods": [{"volume": [stats]}]})
    return [pod(spec={"volumes": volumes}), api_answers("stats/summary", summary)]


def node(**status):
    return [put("Node", WORKER, status=status)]


def kubelet(*lines):
    return [api_answers(f"{WORKER}/proxy/metrics", "\n".join(lines))]


def histogram(name):
    buckets = (f'{name}_bucket{{le="10"}} 8000', f'{name}_bucket{{le="+Inf"}} 9000')
    return kubelet(*buckets)


def api_server(*lines):
    healthy = 'apiserver_request_total{code="200"} 60000'
    return [reply("rke-cp02", "6443/metrics", "\n".join((healthy, *lines)))]


def stale_lease(name):
    return [put("Lease", f"kube-system/{name}", spec={"renewTime": "now-5m"})]


def missing(component):
    return [delete("Pod", namespace="kube-system", name=f"{component}-rke-cp02")]


CASES = {
    "KubePodCrashLooping": [pod("shop/web", waiting("CrashLoopBackOff"), not_ready_since="now-5s")],
    "KubePodNotReady": [pod(not_ready_since="now-16m")],
    "KubeContainerWaiting": [
        pod("shop/web", waiting("ImagePullBackOff"), not_ready_since="now-1h", phase="Pending")
    ],
    "KubeDeploymentGenerationMismatch": [controller("Deployment", {"generation": 2})],
    "KubeDeploymentReplicasMismatch": [controller("Deployment", availableReplicas=2)],
    "KubeDeploymentRolloutStuck": [
        controller("Deployment", **condition("Progressing", "False", "now-1m"))
    ],
    "KubeStatefulSetReplicasMismatch": [controller("StatefulSet", readyReplicas=2)],
    "KubeStatefulSetGenerationMismatch": [controller("StatefulSet", {"generation": 2})],
    "KubeStatefulSetUpdateNotRolledOut": [
        controller("StatefulSet", currentRevision="a", updateRevision="b", updatedReplicas=1)
    ],
    "KubeDaemonSetRolloutStuck": [controller("DaemonSet", updatedNumberScheduled=1)],
    "KubeDaemonSetNotScheduled": [controller("DaemonSet", currentNumberScheduled=2)],
    "KubeDaemonSetMisScheduled": [controller("DaemonSet", numberMisscheduled=1)],
    "KubeJobNotCompleted": [put("Job", "shop/a", status={"active": 1, "startTime": "now-13h"})],
    "KubeJobFailed": [put("Job", "shop/a", status=condition("Failed", "True"))],
    "KubeHpaReplicasMismatch": autoscaler(3, 5),
    "KubeHpaMaxedOut": autoscaler(9, 9),
    "KubePdbNotEnoughHealthyPods": [
        put("PodDisruptionBudget", "shop/web", spec={}, status={"desiredHealthy": 2})
    ],
    "KubeCPUOvercommit": requests(cpu="41000m"),
    "KubeMemoryOvercommit": requests(memory="170Gi"),
    "KubeCPUQuotaOvercommit": quota("requests.cpu", "73"),
    "KubeMemoryQuotaOvercommit": quota("memory", "1Ti"),
    "KubeQuotaAlmostFull": quota("pods", "100", "91"),
    "KubeQuotaFullyUsed": quota("requests.storage", "1Gi", "1024Mi"),
    "KubeQuotaExceeded": quota("pods", "10", "11"),
    "KubePersistentVolumeFillingUp": volume(capacityBytes=100, usedBytes=98, availableBytes=2),
    "KubePersistentVolumeInodesFillingUp": volume(inodes=100, inodesUsed=100, inodesFree=0),
    "KubePersistentVolumeErrors": [put("PersistentVolume", "a", status={"phase": "Failed"})],
    "KubeAPIDown": [api_answers("GET /readyz", "[-]etcd failed", 500)],
    "KubeAPIInstanceUnreachable": [fault("api-refused", node="rke-cp02")],
    "KubeAggregatedAPIDown": [put("APIService", "v1.a", status=condition("Available", "False"))],
    "KubeNodeNotReady": node(**condition("Ready", "False")),
    "KubeNodeUnreachable": node(**condition("Ready", "Unknown")),
    "KubeNodePressure": node(**condition("PIDPressure", "True")),
    "KubeletTooManyPods": node(allocatable={"pods": "4"}),
    "KubeletInstanceUnreachable": [api_answers(f"{WORKER}/proxy", "error dialing backend", 502)],
    "KubeletDown": [api_answers("/proxy/metrics", "error dialing backend", 502)],
    "KubeSchedulerDown": stale_lease("kube-scheduler"),
    "KubeControllerManagerDown": stale_lease("kube-controller-manager"),
    "KubeSchedulerInstanceUnreachable": missing("kube-scheduler"),
    "KubeControllerManagerInstanceUnreachable": missing("kube-controller-manager"),
}
# These are detected by their change since a run on the healthy cluster a day earlier.
COUNTER_CASES = {
    "KubeClientErrors": kubelet(
        'rest_client_requests_total{code="200"} 3000', 'rest_client_requests_total{code="503"} 90'
    ),
    "KubeAPIErrorBudgetBurn": api_server('apiserver_request_total{code="500"} 400'),
    "KubeAPITerminatedRequests": api_server("apiserver_request_terminations_total 9000"),
    "KubeAggregatedAPIErrors": api_server('aggregator_unavailable_apiservice_total{name="a"} 11'),
    "KubeNodeEviction": kubelet('kubelet_evictions{eviction_signal="memory.available"} 1'),
    "KubeletPlegDurationHigh": histogram("kubelet_pleg_relist_duration_seconds"),
    "KubeletPodStartUpLatencyHigh": histogram("kubelet_pod_worker_duration_seconds"),
    "KubeletClientCertificateRenewalErrors": kubelet(
        "kubelet_certificate_manager_client_expiration_renew_errors 3"
    ),
    "KubeletServerCertificateRenewalErrors": kubelet("kubelet_server_expiration_renew_errors 3"),
}
FLAPPING = "KubeNodeReadinessFlapping"


def test_every_alert_with_a_finding_has_a_case_and_a_known_code():
    assert FINDINGS.keys() == {*CASES, *COUNTER_CASES, FLAPPING}
    assert all(code in find_check(code.partition(".")[0]).codes for code in FINDINGS.values())


@pytest.mark.thorough
@pytest.mark.parametrize("alert", CASES)
def test_the_alert_is_detected_from_one_reading(lab, alert):
    code = FINDINGS[alert]
    assert lab.run(code.partition(".")[0], *CASES[alert]).codes == {code}


@pytest.mark.thorough
@pytest.mark.parametrize("alert", COUNTER_CASES)
def test_the_alert_is_detected_from_a_daily_counter(lab, alert):
    check = FINDINGS[alert].partition(".")[0]
    assert lab.run(check, ago=timedelta(hours=24)).codes == set()
    assert lab.run(check, *COUNTER_CASES[alert]).codes == {FINDINGS[alert]}


@pytest.mark.thorough
@pytest.mark.parametrize("alert", [FLAPPING])
def test_a_node_that_keeps_becoming_ready_is_flapping(lab, alert):
    changes = [node(**condition("Ready", "True", f"now-{hours}h")) for hours in (9, 3, 2, 1)]
    assert [lab.run("H16", *change).codes for change in changes] == [set()] * 3 + [
        {FINDINGS[alert]}
    ]
