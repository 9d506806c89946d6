"""Single situations, and the level at which the checks of the Kubernetes API report them."""

from base64 import b64encode
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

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
from selftests.operations.health.harness import delete, fault

OOM = {"terminated": {"reason": "OOMKilled", "exitCode": 137, "finishedAt": "now-1h"}}
OLD_OOM = {"terminated": OOM["terminated"] | {"finishedAt": "now-25h"}}
NO_CHART = delete("HelmChart", labels={})
DISABLE_COREDNS = '["server", "--disable", "rke2-coredns"]'
CRASH = {"terminated": {"exitCode": 1, "startedAt": "now-70s", "finishedAt": "now-60s"}}
REBOOT = {"terminated": {"exitCode": 255, "startedAt": "now-9d", "finishedAt": "now-60s"}}
NO_PROXY = {"annotations": {"rke2.io/node-args": '["server","--disable-kube-proxy","true"]'}}
DAY = timedelta(days=1)


def restarted(last_state):
    status = container(restarts=5, ready=False, lastState=last_state)
    return pod("shop/web", status, not_ready_since="now-1m")


def cron_run(number, outcome, started):
    status = {"startTime": started, **condition(outcome, "True")}
    return put("Job", f"shop/backup-{number}", owned_by("CronJob", "backup"), status=status)


def released(policy, since):
    status = {"phase": "Released", "lastPhaseTransitionTime": since}
    return put(
        "PersistentVolume", "a", spec={"persistentVolumeReclaimPolicy": policy}, status=status
    )


def webhook(policy="Fail", **client):
    hooks = [{"name": "a.example", "failurePolicy": policy, "clientConfig": client}]
    return put("ValidatingWebhookConfiguration", "policy", webhooks=hooks)


def ca_bundle(*days_left):
    key, name, now = ed25519.Ed25519PrivateKey.generate(), x509.Name([]), datetime.now(UTC)
    certificates = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - 900 * DAY, now + days * DAY)
        .sign(key, None)
        .public_bytes(serialization.Encoding.PEM)
        for days in days_left
    )
    return b64encode(b"".join(certificates)).decode()


# Each row is the check, its findings as `kind level`, and the changes to the healthy cluster.
CASES = {
    "init container OOM": (
        "H14",
        "container FAIL",
        pod("kube-system/a", initContainerStatuses=[container(lastState=OOM)]),
    ),
    "OOM elsewhere": ("H14", "container WARN", pod("shop/a", container(lastState=OOM))),
    "old OOM": ("H14", "", pod("kube-system/a", container(lastState=OLD_OOM))),
    "cordoned": ("H16", "cordoned FAIL", fault("node-cordoned", node=WORKER)),
    "unregistered": ("H16", "missing FAIL", fault("node-unregistered", node=WORKER)),
    "stale heartbeat": ("H16", "heartbeat FAIL", fault("lease-stale", node=WORKER, seconds=300)),
    "any bad condition": (
        "H16",
        "condition FAIL",
        put("Node", WORKER, status=condition("KernelDeadlock", "True")),
    ),
    "good condition": ("H16", "", put("Node", WORKER, status=condition("StorageReady", "True"))),
    "unlisted and down": (
        "H16",
        "not-ready FAIL, unlisted WARN",
        fault("node-stranger"),
        put("Node", "rke-cp99", status=condition("Ready", "False")),
    ),
    "no kube-proxy": ("H17", "static-pod FAIL", fault("kube-proxy-missing", node=WORKER)),
    "kube-proxy disabled": (
        "H17",
        "",
        fault("kube-proxy-missing", node=WORKER),
        put("Node", "rke-cp01", NO_PROXY),
    ),
    "between back-offs": ("H17", "crash-loop FAIL", restarted(CRASH)),
    "after a reboot": ("H17", "", restarted(REBOOT)),
    "young pod": ("H17", "restarts FAIL", pod("shop/a", container(restarts=3), startTime="now-1h")),
    "stuck terminating": ("H17", "terminating FAIL", pod(metadata={"deletionTimestamp": "now-1h"})),
    "Job cannot start": (
        "H17",
        "not-ready FAIL",
        pod(
            "shop/a",
            waiting("ErrImagePull"),
            not_ready_since="now-1h",
            metadata=owned_by("Job", "a"),
        ),
    ),
    "host name in capitals": (
        "H18",
        "",
        put(
            "Lease", "kube-system/kube-scheduler", spec={"holderIdentity": "RKE-CP01.example.com_1"}
        ),
    ),
    "no Lease": (
        "H18",
        "no-leader FAIL",
        delete("Lease", namespace="kube-system", name="kube-scheduler"),
    ),
    "failed chart": (
        "H19",
        "failed FAIL",
        put("HelmChart", "kube-system/a", status=condition("Failed", "True")),
    ),
    "no chart": ("H19", "missing FAIL", NO_CHART),
    "all charts disabled": (
        "H19",
        "",
        NO_CHART,
        put("Node", "rke-cp01", {"annotations": {"rke2.io/node-args": DISABLE_COREDNS}}),
    ),
    "stuck installer": (
        "H19",
        "incomplete FAIL",
        put("Job", "kube-system/helm-install-a", status={"startTime": "now-1h"}),
    ),
    "pending claim": (
        "H20",
        "claim FAIL",
        put("PersistentVolumeClaim", "shop/a", spec={}, status={"phase": "Pending"}),
    ),
    "attach error": (
        "H20",
        "attachment FAIL",
        put("VolumeAttachment", "a", status={"attachError": {"message": "rbd"}}),
    ),
    "retained volume": ("H20", "", released("Retain", "now-9d")),
    "neglected volume": ("H20", "released FAIL", released("Delete", "now-2d")),
    "ended driver pod": (
        "H20",
        "ended-pod WARN",
        pod("kube-system/a", metadata={"labels": {"app": "ceph-csi-rbd"}}, phase="Failed"),
    ),
    "no node plugin": (
        "H20",
        "driver FAIL",
        fault("pods-missing", label="component=nodeplugin", node=WORKER),
    ),
    "dead webhook": ("H21", "no-endpoint FAIL", webhook(service={"namespace": "x", "name": "y"})),
    "optional webhook": ("H21", "", webhook("Ignore", service={"namespace": "x", "name": "y"})),
    "expiring CA": ("H21", "ca-bundle FAIL", webhook(caBundle=ca_bundle(5))),
    "rotated CA": ("H21", "", webhook(caBundle=ca_bundle(-5, 300))),
    "unreadable CA": ("H21", "unknown UNKNOWN", webhook(caBundle="AAAA")),
    "quota refuses pods": (
        "H30",
        "unavailable FAIL",
        controller(
            "Deployment", availableReplicas=None, **condition("ReplicaFailure", "True", "now-5s")
        ),
    ),
    "paused rollout": (
        "H30",
        "",
        controller("Deployment", spec={"paused": True}, updatedReplicas=1),
    ),
    "manual update": (
        "H30",
        "",
        controller(
            "DaemonSet", spec={"updateStrategy": {"type": "OnDelete"}}, updatedNumberScheduled=0
        ),
    ),
    "deleted add-on": ("H30", "add-on FAIL", put("HelmChart", "kube-system/rke2-canal")),
    "CronJob recovered": (
        "H32",
        "",
        cron_run(1, "Failed", "now-3d"),
        cron_run(2, "Complete", "now-2d"),
    ),
    "CronJob neglected": (
        "H32",
        "cron-job FAIL",
        cron_run(1, "Complete", "now-3d"),
        cron_run(2, "Failed", "now-2d"),
    ),
    "hanging kubelet": ("H34", "unreachable FAIL", fault("api-stuck", request=f"{WORKER}/proxy")),
    "forbidden kubelet": ("H34", "unknown UNKNOWN", api_answers(f"{WORKER}/proxy", "no", 403)),
    "neglected namespace": (
        "H36",
        "terminating FAIL",
        put("Namespace", "a", {"deletionTimestamp": "now-2d"}),
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize("name", CASES)
def test_situation(lab, name):
    check, expected, *changes = CASES[name]
    # The other kubelets have to respond within this time, even on a busy machine.
    limits = {"kubelet_request": 4.0} if name == "hanging kubelet" else {}
    findings = lab.run(check, *changes, limits=limits).findings
    assert ", ".join(f"{f.code.partition('.')[2]} {f.level}" for f in findings) == expected
