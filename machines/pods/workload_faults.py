"""Faults that break a system workload on real pods, while RKE2 keeps running on every node.

Each is made only through the API, and shows its cause in an object, an event or a pod's log.
"""

import json
from functools import partial
from typing import Any, Final

from machines import cluster, topology, workers
from machines.fault import define_pod_fault
from machines.guest.real import registry
from machines.pods.cluster import list_objects
from machines.pods.layer import BUSYBOX_IMAGE

CHART: Final = "rke2-coredns"
COREDNS: Final = "rke2-coredns-rke2-coredns"
INVALID_ADDRESS: Final = "10.68.0.300"
MISSPELLED_DIRECTIVE: Final = "erors"
CLOUD_TAINT: Final = "node.cloudprovider.kubernetes.io/uninitialized"
REGISTRY_USER: Final = "log-shipper"
SECRET_USER: Final = "storage-driver"
MISSING_SECRET: Final = "storage-login"

_IN_SYSTEM_NAMESPACE: Final = "--namespace=kube-system"
_DNS_PODS: Final = "--selector=k8s-app=kube-dns"
_ENFORCE_LABEL: Final = "pod-security.kubernetes.io/enforce"
_TIMEOUT_SECONDS: Final = 180.0

_kubectl: Final = partial(cluster.kubectl, _IN_SYSTEM_NAMESPACE, timeout=_TIMEOUT_SECONDS)


def _wait_for_text(text: str, kind: str, selector: str) -> None:
    """Wait until the selected objects exist, and each of them contains the text."""

    def check() -> list[str]:
        items = list_objects(kind, _IN_SYSTEM_NAMESPACE, selector)
        if items and all(text in json.dumps(item) for item in items):
            return []
        return [f"the {kind} with {selector} do not show {text}"]

    workers.wait_until_passing(check, _TIMEOUT_SECONDS)


def _create_deployment(name: str, image: str, secret: str | None = None) -> None:
    """Create a Deployment of one pod in kube-system, which mounts the Secret if one is named."""
    container: dict[str, Any] = {"name": name, "image": image, "command": ["sleep", "inf"]}
    pod = {"terminationGracePeriodSeconds": 0, "containers": [container]}
    if secret:
        container["volumeMounts"] = [{"name": "config", "mountPath": "/config"}]
        pod["volumes"] = [{"name": "config", "secret": {"secretName": secret}}]
    labels = {"app": name}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }
    _kubectl("create", "--filename=-", stdin=json.dumps(deployment))


def _delete_deployment(name: str) -> None:
    """Delete the Deployment, and wait until its pods are gone."""
    _kubectl("delete", "deployment", name, "--ignore-not-found", "--cascade=foreground")


def _pull_from_http_registry() -> None:
    """Name the lab's registry in an image. containerd uses HTTP only where it is a mirror."""
    image = f"{topology.BASTION.address}:{registry.PORT}/{BUSYBOX_IMAGE}"
    _create_deployment(REGISTRY_USER, image)
    _wait_for_text("ImagePull", "pods", f"--selector=app={REGISTRY_USER}")


def _mount_missing_secret() -> None:
    """Create a pod that needs a missing Secret, which only an event reports."""
    selector = f"--selector=app={SECRET_USER}"
    _create_deployment(SECRET_USER, BUSYBOX_IMAGE, MISSING_SECRET)
    _wait_for_text("ContainerCreating", "pods", selector)
    pod = _kubectl("get", "pods", selector, "--output=jsonpath={.items[0].metadata.name}")
    events = f"--field-selector=reason=FailedMount,involvedObject.name={pod}"
    _wait_for_text("FailedMount", "events", events)


def _replace_dns_pods() -> None:
    """Delete CoreDNS's pods, so that their replacements meet the current settings."""
    _kubectl("delete", "pods", _DNS_PODS)


def _wait_for_dns_pods() -> None:
    """Wait until CoreDNS has all its pods again."""
    _kubectl("rollout", "status", f"deployment/{COREDNS}")


def _enforce_restricted_policy() -> None:
    """Enforce the restricted Pod Security Standard in kube-system, which CoreDNS does not meet."""
    _kubectl("label", "namespace", "kube-system", f"{_ENFORCE_LABEL}=restricted")
    _replace_dns_pods()
    _wait_for_text("violates PodSecurity", "deployments", _DNS_PODS)


def _lift_restricted_policy() -> None:
    """Remove the policy, and replace CoreDNS's ReplicaSet, which would back off for minutes."""
    _kubectl("label", "namespace", "kube-system", f"{_ENFORCE_LABEL}-")
    _kubectl("delete", "replicasets", _DNS_PODS)
    _wait_for_dns_pods()


def _taint_all_nodes() -> None:
    """Add the taint that kubelets register with, and that only a cloud controller removes."""
    _kubectl("taint", "nodes", "--all", f"{CLOUD_TAINT}=true:NoSchedule")
    _replace_dns_pods()
    _wait_for_text("Unschedulable", "pods", _DNS_PODS)


def _untaint_all_nodes() -> None:
    """Remove the cloud provider's taint from the nodes that have it."""
    for node in list_objects("nodes"):
        if any(taint["key"] == CLOUD_TAINT for taint in node["spec"].get("taints", ())):
            _kubectl("taint", "node", node["metadata"]["name"], f"{CLOUD_TAINT}-")
    _wait_for_dns_pods()


def _edit_corefile(old: str, new: str) -> None:
    """Replace a word in the Corefile, and start CoreDNS with the result."""
    corefile = _kubectl("get", "configmap", COREDNS, "--output=jsonpath={.data.Corefile}")
    patch = {"data": {"Corefile": corefile.replace(old, new)}}
    _kubectl("patch", "configmap", COREDNS, f"--patch={json.dumps(patch)}")
    _replace_dns_pods()


def _break_corefile() -> None:
    """Misspell a directive, and wait until CoreDNS is crash-looping."""
    _edit_corefile("errors", MISSPELLED_DIRECTIVE)
    _wait_for_text("CrashLoopBackOff", "pods", _DNS_PODS)


def _repair_corefile() -> None:
    """Correct the misspelled directive."""
    _edit_corefile(MISSPELLED_DIRECTIVE, "errors")
    _wait_for_dns_pods()


def set_chart_values(values: dict[str, Any]) -> None:
    """Give CoreDNS's chart these values, which makes helm-controller run a new job."""
    config = {
        "apiVersion": "helm.cattle.io/v1",
        "kind": "HelmChartConfig",
        "metadata": {"name": CHART},
        # The default policy of a HelmChartConfig may replace that of its chart.
        "spec": {"failurePolicy": "retry", "valuesContent": json.dumps(values)},
    }
    _kubectl("apply", "--filename=-", stdin=json.dumps(config))


def remove_chart_values() -> None:
    """Delete the values, and wait until Helm has deployed the chart without them."""
    _kubectl("delete", "helmchartconfig", CHART, "--ignore-not-found")
    wait_for_release("deployed")


def wait_for_release(status: str) -> None:
    """Wait until the newest revision of CoreDNS's release has this status."""

    def check() -> list[str]:
        selector = f"--selector=owner=helm,name={CHART}"
        records = list_objects("secrets", _IN_SYSTEM_NAMESPACE, selector)
        labels = [record["metadata"]["labels"] for record in records]
        newest = max(labels, key=lambda item: int(item["version"]))
        return [] if newest["status"] == status else [f"the release is {newest['status']}"]

    workers.wait_until_passing(check, _TIMEOUT_SECONDS)


def _set_bad_chart_values() -> None:
    """Give CoreDNS's chart an invalid address, and wait until Helm has failed to apply it."""
    set_chart_values({"global": {"clusterDNS": INVALID_ADDRESS}})
    wait_for_release("failed")


WORKLOAD_FAULTS: Final = (
    define_pod_fault(
        "registry-speaks-http",
        "a system workload's image is in a registry without TLS",
        _pull_from_http_registry,
        partial(_delete_deployment, REGISTRY_USER),
    ),
    define_pod_fault(
        "secret-missing",
        "a system workload mounts a Secret that does not exist",
        _mount_missing_secret,
        partial(_delete_deployment, SECRET_USER),
    ),
    define_pod_fault(
        "pod-security-refuses",
        "Pod Security admission refuses CoreDNS's pods",
        _enforce_restricted_policy,
        _lift_restricted_policy,
    ),
    define_pod_fault(
        "cloud-provider-taint",
        "every node has the cloud provider's taint, and CoreDNS is Pending",
        _taint_all_nodes,
        _untaint_all_nodes,
    ),
    define_pod_fault(
        "corefile-syntax-error",
        "the Corefile has a misspelled directive",
        _break_corefile,
        _repair_corefile,
    ),
    define_pod_fault(
        "chart-bad-values",
        "a HelmChartConfig gives CoreDNS's Service an invalid address",
        _set_bad_chart_values,
        remove_chart_values,
    ),
)
