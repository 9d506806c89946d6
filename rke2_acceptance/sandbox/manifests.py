"""The objects a trial is made of, as they are sent to the API."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any, Final

from msgspec import Meta

from rke2_acceptance.inventory.ownership import build_ownership_labels
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.requests import HttpResponse, KubeChange, Result

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Ceph, Cluster, Label

CONTAINER_NAME: Final = "trial"
"""The name of the one container of each pod."""
APP_LABEL_KEY: Final = "app"
"""The key of the label that services and policies select a pod by; its value is the pod's name."""
_VOLUME_NAME: Final = "data"
_CONTAINER_RESOURCES: Final = {
    "requests": {"cpu": "10m", "memory": "16Mi"},
    "limits": {"memory": "128Mi"},
}


@dataclass(frozen=True, slots=True)
class Manifest:
    """An object to be made: what it is, and the collection it is posted to."""

    kind: str
    name: str
    path: str
    body: str

    def build_create_request(self, timeout: float) -> KubeChange:
        """The request that makes it."""
        return KubeChange("POST", self.path, timeout, self.body)

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(frozen=True, slots=True)
class PodSpec:
    """A pod of one container.

    Attributes:
        argv: what it runs instead of the image's own program; empty for that one.
        node_selector: the node label it asks for; it tolerates no taint.
        claim, mount: a claim in its namespace, and where its volume is mounted; empty is none.
    """

    name: str
    image: str
    argv: tuple[str, ...] = ()
    node_selector: Label | None = None
    claim: str = ""
    mount: str = ""


def build_namespace(name: str, run: str) -> Manifest:
    """A namespace.

    It asks for the baseline of Pod Security, where the cluster's own default may be `restricted`:
    nginx as it is published begins as root.
    """
    own = build_ownership_labels(run) | {"pod-security.kubernetes.io/enforce": "baseline"}
    return _build_manifest("Namespace", "/api/v1/namespaces", name, own, {})


def build_pod(namespace: str, pod_spec: PodSpec, run: str, cluster: Cluster) -> Manifest:
    """A pod that ends by itself should nobody be left to remove it."""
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
    own = build_ownership_labels(run) | {APP_LABEL_KEY: pod_spec.name}
    return _build_manifest(
        "Pod", f"/api/v1/namespaces/{namespace}/pods", pod_spec.name, own, {"spec": spec}
    )


def build_volume_claim(namespace: str, name: str, ceph: Ceph, run: str) -> Manifest:
    """A claim for a volume of the inventory's StorageClass, as large as the runbook's."""
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": ceph.storage_class,
        "resources": {"requests": {"storage": "1Gi"}},
    }
    path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
    return _build_manifest(
        "PersistentVolumeClaim", path, name, build_ownership_labels(run), {"spec": spec}
    )


def build_service(namespace: str, pod_spec: PodSpec, port: int, run: str) -> Manifest:
    """A service of a pod, under the pod's name."""
    spec = {
        "selector": {APP_LABEL_KEY: pod_spec.name},
        "ports": [{"port": port, "protocol": "TCP"}],
    }
    path = f"/api/v1/namespaces/{namespace}/services"
    return _build_manifest(
        "Service", path, pod_spec.name, build_ownership_labels(run), {"spec": spec}
    )


def build_default_deny_policy(namespace: str, name: str, run: str) -> Manifest:
    """A policy that lets nothing into any pod of the namespace."""
    path = f"/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies"
    spec = {"podSelector": {}, "policyTypes": ["Ingress"]}
    rest = {"apiVersion": "networking.k8s.io/v1", "spec": spec}
    return _build_manifest("NetworkPolicy", path, name, build_ownership_labels(run), rest)


def _build_manifest(
    kind: str, path: str, name: str, object_labels: dict[str, str], extra_fields: dict[str, Any]
) -> Manifest:
    about = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": object_labels}}
    return Manifest(kind, name, path, json.dumps(about | extra_fields))


def build_delete_request(path: str, uid: str, timeout: float) -> KubeChange:
    """The request that removes exactly that object, and not another one of its name."""
    options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": uid}}
    return KubeChange("DELETE", path, timeout, json.dumps(options))


class _Metadata(JsonModel, frozen=True):
    uid: Annotated[str, Meta(min_length=1)]


class _Object(JsonModel, frozen=True):
    metadata: _Metadata


def parse_uid(text: str) -> str:
    """The UID of any object."""
    return as_json(_Object)(text).metadata.uid


def describe_change_failure(result: Result) -> str:
    """What the API said against a change, or why it said nothing."""
    if isinstance(result, HttpResponse):
        return f"HTTP {result.status}: {objects.get_api_error_message(result)}"
    return str(getattr(result, "reason", "not answered"))
