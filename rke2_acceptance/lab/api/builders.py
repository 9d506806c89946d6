"""Builders of Kubernetes objects, such as nodes, Leases and namespaces."""

from datetime import datetime
from typing import Any

from rke2_acceptance.lab.api.objects import RESOURCE_TYPES_BY_KIND, KubeObject
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.seed import Seed

CNI_NOT_INITIALIZED_MESSAGE = (
    "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady "
    "message:Network plugin returns error: cni plugin not initialized"
)
CONTROL_PLANE_ROLE_KEY = "node-role.kubernetes.io/control-plane"
# Reason and message of a node's conditions.
READY_CONDITION = ("KubeletReady", "kubelet is posting ready status")
NO_PRESSURE_CONDITIONS = {
    "MemoryPressure": ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    "DiskPressure": ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    "PIDPressure": ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
}
_ETCD_VOTER_CONDITION = ("MemberNotLearner", "Node is a voting member of the etcd cluster")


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


def build_node(
    seed: Seed,
    host: Host,
    created: datetime,
    *,
    ready: bool,
    tainted: bool,
    etcd_member_name: str | None = None,
    pod_cidr: str,
) -> KubeObject:
    """Return a Node object. Pass `etcd_member_name` for a control-plane node."""
    taints = (
        [{"effect": "NoSchedule", "key": CONTROL_PLANE_ROLE_KEY, "value": "true"}]
        if tainted
        else []
    )
    states = {
        kind: ("False", *reason_and_message)
        for kind, reason_and_message in NO_PRESSURE_CONDITIONS.items()
    }
    states["Ready"] = (
        ("True", *READY_CONDITION)
        if ready
        else ("False", "KubeletNotReady", CNI_NOT_INITIALIZED_MESSAGE)
    )
    if etcd_member_name is not None:
        states["EtcdIsVoter"] = ("True", *_ETCD_VOTER_CONDITION)
    if not ready:
        key = "node.kubernetes.io/not-ready"
        taints += [{"effect": effect, "key": key} for effect in ("NoSchedule", "NoExecute")]
    timestamps = dict.fromkeys(
        ("lastHeartbeatTime", "lastTransitionTime"), format_timestamp(created)
    )
    item = build_object("Node", "", host.name, created, seed.derive_uuid("node", host.name))
    item["metadata"] |= {
        "annotations": _build_node_annotations(seed, host, etcd_member_name),
        "labels": _build_node_labels(host),
    }
    spec = {"podCIDR": pod_cidr, "podCIDRs": [pod_cidr], "providerID": f"rke2://{host.name}"}
    item["spec"] = spec | ({"taints": taints} if taints else {})
    item["status"] = {
        "addresses": [
            {"address": host.machine.address, "type": "InternalIP"},
            {"address": host.name, "type": "Hostname"},
        ],
        "allocatable": {"cpu": "8", "memory": "32861248Ki", "pods": "110"},
        "capacity": {"cpu": "8", "memory": "32861248Ki", "pods": "110"},
        "conditions": [
            timestamps | {"message": message, "reason": reason, "status": status, "type": kind}
            for kind, (status, reason, message) in states.items()
        ],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        "nodeInfo": {
            "architecture": "amd64",
            "bootID": host.boot_id,
            "containerRuntimeVersion": "containerd://2.1.5-k3s1",
            "kernelVersion": "6.8.0-60-generic",
            "kubeProxyVersion": layout.RKE2_VERSION,
            "kubeletVersion": layout.RKE2_VERSION,
            "machineID": host.machine_id,
            "operatingSystem": "linux",
            "osImage": "Ubuntu 24.04.3 LTS",
            "systemUUID": seed.derive_uuid("system", host.name),
        },
    }
    return item


def _build_node_labels(host: Host) -> dict[str, str]:
    """Return the labels of the host's Kubernetes Node, including its role labels."""
    labels = {
        "beta.kubernetes.io/arch": "amd64",
        "beta.kubernetes.io/os": "linux",
        "kubernetes.io/arch": "amd64",
        "kubernetes.io/hostname": host.name,
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": "rke2",
    }
    if host.machine.role is MachineRole.CONTROL_PLANE:
        return labels | {CONTROL_PLANE_ROLE_KEY: "true", "node-role.kubernetes.io/etcd": "true"}
    return labels | {"wetopi.io/role": "platform"}


def _build_node_annotations(seed: Seed, host: Host, etcd_member_name: str | None) -> dict[str, str]:
    """Return the annotations of the host's Node, plus etcd's if it is an etcd member."""
    annotations = {
        "alpha.kubernetes.io/provided-node-ip": host.machine.address,
        "node.alpha.kubernetes.io/ttl": "0",
        "rke2.io/hostname": host.name,
        "rke2.io/internal-ip": host.machine.address,
    }
    if etcd_member_name:
        annotations |= {
            "etcd.rke2.cattle.io/node-address": host.machine.address,
            "etcd.rke2.cattle.io/node-name": etcd_member_name,
            "rke2.io/encryption-config-hash": "start-" + seed.derive_hex("encryption", digits=64),
        }
    return annotations


def build_metadata(name: str, uid: str, created: datetime, **extra_fields: object) -> KubeObject:
    """Return an object's metadata with its keys sorted, as the API does."""
    fields = {
        "creationTimestamp": format_timestamp(created),
        "name": name,
        "uid": uid,
        **extra_fields,
    }
    return dict(sorted(fields.items()))
