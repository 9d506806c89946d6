"""Builders of Kubernetes objects, such as Leases and namespaces."""

from datetime import datetime
from typing import Any

from rke2_acceptance.lab.api.objects import RESOURCE_TYPES_BY_KIND, KubeObject
from rke2_acceptance.lab.model.seed import Seed

CNI_NOT_INITIALIZED_MESSAGE = (
    "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady "
    "message:Network plugin returns error: cni plugin not initialized"
)
CONTROL_PLANE_ROLE_KEY = "node-role.kubernetes.io/control-plane"
ETCD_ROLE_KEY = "node-role.kubernetes.io/etcd"
# Reason and message of a node's conditions.
READY_CONDITION = ("KubeletReady", "kubelet is posting ready status")
NO_PRESSURE_CONDITIONS = {
    "MemoryPressure": ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    "DiskPressure": ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    "PIDPressure": ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
}


def format_timestamp(moment: datetime) -> str:
    """Format a time as the API does, in RFC 3339 with whole seconds."""
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def format_micro_timestamp(moment: datetime) -> str:
    """Format a time in RFC 3339 with microseconds, as Leases use it."""
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def build_object(
    kind: str, namespace: str, name: str, created: datetime, uid: str, **extra_metadata: Any
) -> KubeObject:
    """Return an object that has only an API version, a kind and metadata."""
    metadata = {
        "creationTimestamp": format_timestamp(created),
        "name": name,
        "uid": uid,
        **extra_metadata,
    }
    if namespace:
        metadata["namespace"] = namespace
    return {
        "apiVersion": RESOURCE_TYPES_BY_KIND[kind].group_version,
        "kind": kind,
        "metadata": metadata,
    }


def build_object_reference(item: KubeObject) -> KubeObject:
    """Return a reference to the object, with its API version, kind, name and UID."""
    name, uid = item["metadata"]["name"], item["metadata"]["uid"]
    return {"apiVersion": item["apiVersion"], "kind": item["kind"], "name": name, "uid": uid}


def build_node_lease(seed: Seed, name: str, created: datetime) -> KubeObject:
    """Return a node's Lease. A read hook updates its renewal time later."""
    item = build_object("Lease", "kube-node-lease", name, created, seed.derive_uuid("lease", name))
    owner = {
        "apiVersion": "v1",
        "kind": "Node",
        "name": name,
        "uid": seed.derive_uuid("node", name),
    }
    item["metadata"]["ownerReferences"] = [owner]
    spec = {
        "holderIdentity": name,
        "leaseDurationSeconds": 40,
        "renewTime": format_micro_timestamp(created),
    }
    return item | {"spec": spec}


def build_namespace(seed: Seed, name: str, created: datetime) -> KubeObject:
    """Return a Namespace object in the Active phase."""
    return activate_namespace(
        build_object("Namespace", "", name, created, seed.derive_uuid("namespace", name))
    )


def activate_namespace(item: KubeObject) -> KubeObject:
    """Add the name label, the finalizer and the Active phase to a namespace and return it."""
    metadata = item["metadata"]
    metadata["labels"] = (metadata.get("labels") or {}) | {
        "kubernetes.io/metadata.name": metadata["name"]
    }
    item |= {"spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}
    return item


def build_metadata(name: str, uid: str, created: datetime, **extra_fields: object) -> KubeObject:
    """Return an object's metadata with its keys sorted, as the API does."""
    fields = {
        "creationTimestamp": format_timestamp(created),
        "name": name,
        "uid": uid,
        **extra_fields,
    }
    return dict(sorted(fields.items()))
