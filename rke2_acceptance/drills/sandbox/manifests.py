"""The manifests of the Kubernetes objects that a sandbox creates."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import Object, decode, require_fields
from rke2_acceptance.cluster.queries.ownership import build_ownership_labels
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeChange, Result
lazy from rke2_acceptance.cluster.inventory.cluster import Ceph, Cluster, Label

CONTAINER_NAME: Final = "trial"
"""The name of the only container in each pod."""
APP_LABEL_KEY: Final = "app"
"""The key of the label by which services and policies select a pod. Its value is the pod's name."""
_VOLUME_NAME: Final = "data"
_NOBODY_ID: Final = 65534
# These are the usual taints of servers. A pod must tolerate them if the cluster has no agents.
_SERVER_TAINT_KEYS: Final = (
    "CriticalAddonsOnly",
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/etcd",
)
_CONTAINER_RESOURCES: Final = {
    "requests": {"cpu": "10m", "memory": "16Mi"},
    "limits": {"memory": "128Mi"},
}


@dataclass(frozen=True, slots=True)
class Manifest:
    """The JSON manifest of an object, and the API path of the collection to post it to."""

    kind: str
    name: str
    path: str
    body: str

    def build_create_request(self, timeout: float) -> KubeChange:
        """Return the POST request that creates the object."""
        return KubeChange("POST", self.path, timeout, self.body)

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(frozen=True, slots=True)
class PodSpec:
    """The specification of a pod with one container.

    Attributes:
        argv: The command to run, or empty to run the image's default command.
        node_selector: The label that the pod's node must have.
        claim: The name of a PersistentVolumeClaim in the pod's namespace, or empty for none.
        mount: The path at which the claim's volume is mounted.
        writable_paths: The directories to which the image writes, and which belong to root.
        node: The node to run on, even if it is cordoned or tainted. Such a pod is deleted without
            waiting for its kubelet, so a node that dies cannot hold up the removal.
        restricted: Whether it meets the `restricted` Pod Security level on any cluster.
        labels: Its labels, besides those of every temporary object.
    """

    name: str
    image: str
    argv: tuple[str, ...] = ()
    node_selector: Label | None = None
    claim: str = ""
    mount: str = ""
    writable_paths: tuple[str, ...] = ()
    node: str = ""
    restricted: bool = False
    labels: tuple[Label, ...] = ()


def build_namespace(
    name: str, run: str, *, restricted: bool = False, labels: Iterable[Label] = ()
) -> Manifest:
    """Return the manifest of a namespace with the `restricted` or `baseline` Pod Security level.

    The level is always set, because the cluster's default may reject images that start as root.
    """
    level = "restricted" if restricted else "baseline"
    all_labels = build_ownership_labels(run) | {"pod-security.kubernetes.io/enforce": level}
    all_labels |= {label.key: label.value for label in labels}
    return _build_manifest("Namespace", "/api/v1/namespaces", name, all_labels, {})


def build_pod(namespace: str, pod_spec: PodSpec, run: str, cluster: Cluster) -> Manifest:
    """Return the manifest of a pod that terminates by itself if it is never deleted."""
    container: dict[str, Any] = {
        "name": CONTAINER_NAME,
        "image": pod_spec.image,
        "resources": _CONTAINER_RESOURCES,
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    if pod_spec.argv:
        container["command"] = list(pod_spec.argv)
    spec: dict[str, Any] = {
        "containers": [container],
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 1,
        "activeDeadlineSeconds": int(cluster.limits.trial_lives),
    }
    if pod_spec.node_selector:
        spec["nodeSelector"] = {pod_spec.node_selector.key: pod_spec.node_selector.value}
    if pod_spec.claim:
        spec["volumes"] = [
            {"name": _VOLUME_NAME, "persistentVolumeClaim": {"claimName": pod_spec.claim}}
        ]
        container["volumeMounts"] = [{"name": _VOLUME_NAME, "mountPath": pod_spec.mount}]
    if cluster.cis_profile or pod_spec.restricted:
        _restrict_pod(spec, container, pod_spec.writable_paths)
    if pod_spec.node:
        spec["nodeName"] = pod_spec.node
        spec["tolerations"] = [{"operator": "Exists"}]
        spec["terminationGracePeriodSeconds"] = 0
    elif not cluster.workers:
        own = [cluster.control_plane_taint.key] if cluster.control_plane_taint else []
        keys = dict.fromkeys([*own, *_SERVER_TAINT_KEYS])
        spec["tolerations"] = [{"key": key, "operator": "Exists"} for key in keys]
    labels = build_ownership_labels(run) | {APP_LABEL_KEY: pod_spec.name}
    labels |= {label.key: label.value for label in pod_spec.labels}
    return _build_manifest(
        "Pod", f"/api/v1/namespaces/{namespace}/pods", pod_spec.name, labels, {"spec": spec}
    )


def _restrict_pod(
    spec: dict[str, Any], container: dict[str, Any], writable_paths: tuple[str, ...]
) -> None:
    """Change a pod so that it meets the `restricted` Pod Security level and still starts."""
    container["securityContext"]["capabilities"] = {"drop": ["ALL"]}
    spec["securityContext"] = {
        "runAsNonRoot": True,
        "runAsUser": _NOBODY_ID,
        "runAsGroup": _NOBODY_ID,
        "fsGroup": _NOBODY_ID,
        # This sysctl is allowed at every level. It lets a web server bind port 80 without root.
        "sysctls": [{"name": "net.ipv4.ip_unprivileged_port_start", "value": "0"}],
    }
    for number, path in enumerate(writable_paths):
        name = f"writable-{number}"
        spec.setdefault("volumes", []).append({"name": name, "emptyDir": {}})
        container.setdefault("volumeMounts", []).append({"name": name, "mountPath": path})


def build_volume_claim(namespace: str, name: str, size: str, ceph: Ceph, run: str) -> Manifest:
    """Return the manifest of a claim of this size for the Ceph StorageClass."""
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": ceph.storage_class,
        "resources": {"requests": {"storage": size}},
    }
    path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
    return _build_manifest(
        "PersistentVolumeClaim", path, name, build_ownership_labels(run), {"spec": spec}
    )


def build_service(
    namespace: str, pod_spec: PodSpec, port: int, run: str, *, dual_stack: bool = False
) -> Manifest:
    """Return the manifest of a service that selects the pod and has the same name."""
    spec: dict[str, Any] = {
        "selector": {APP_LABEL_KEY: pod_spec.name},
        "ports": [{"port": port, "protocol": "TCP"}],
    }
    if dual_stack:
        spec["ipFamilyPolicy"] = "PreferDualStack"
    path = f"/api/v1/namespaces/{namespace}/services"
    return _build_manifest(
        "Service", path, pod_spec.name, build_ownership_labels(run), {"spec": spec}
    )


def build_default_deny_policy(namespace: str, name: str, run: str) -> Manifest:
    """Return the manifest of a NetworkPolicy that denies all ingress in the namespace."""
    return _build_policy(namespace, name, run, {"policyTypes": ["Ingress"]})


def build_allow_all_policy(namespace: str, name: str, run: str) -> Manifest:
    """Return the manifest of a NetworkPolicy that allows all traffic of the namespace's pods."""
    rules = {"policyTypes": ["Ingress", "Egress"], "ingress": [{}], "egress": [{}]}
    return _build_policy(namespace, name, run, rules)


def _build_policy(namespace: str, name: str, run: str, rules: dict[str, Any]) -> Manifest:
    """Return the manifest of a NetworkPolicy that selects all pods of the namespace."""
    path = f"/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies"
    spec = {"podSelector": {}, **rules}
    extra_fields = {"apiVersion": "networking.k8s.io/v1", "spec": spec}
    return _build_manifest("NetworkPolicy", path, name, build_ownership_labels(run), extra_fields)


def _build_manifest(
    kind: str, path: str, name: str, object_labels: dict[str, str], extra_fields: dict[str, Any]
) -> Manifest:
    """Build the JSON manifest of a core v1 Kubernetes object."""
    header = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": object_labels}}
    return Manifest(kind, name, path, json.dumps(header | extra_fields))


def build_delete_request(path: str, uid: str, timeout: float) -> KubeChange:
    """Return a request that deletes the object only if it still has the given UID."""
    options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": uid}}
    return KubeChange("DELETE", path, timeout, json.dumps(options))


def parse_uid(text: str) -> str:
    """Return the UID of a Kubernetes object in JSON."""
    item = decode(text, Object, strict=True)
    require_fields(item, "uid")
    return item.uid


def describe_change_failure(result: Result) -> str:
    """Describe a failed write request by the API's error or the reason for no response."""
    if isinstance(result, HttpResponse):
        return f"HTTP {result.status}: {objects.get_api_error_message(result)}"
    return str(getattr(result, "reason", "no response"))
