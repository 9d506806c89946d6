"""Builds objects as the API server leaves them: any kind's frame, nodes, Leases, namespaces."""

from datetime import datetime
from typing import Any

from rke2_acceptance.lab.api.objects import BY_KIND, Object
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import Part
from rke2_acceptance.lab.model.seed import Seed

NOT_INITIALIZED = (
    "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady "
    "message:Network plugin returns error: cni plugin not initialized"
)
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
# Reason and message of a node's conditions.
READY = ("KubeletReady", "kubelet is posting ready status")
NO_PRESSURE = {
    "MemoryPressure": ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    "DiskPressure": ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    "PIDPressure": ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
}
_VOTER = ("MemberNotLearner", "Node is a voting member of the etcd cluster")


def stamp(moment: datetime) -> str:
    """A time as the API prints it."""
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def precise(moment: datetime) -> str:
    """A time as Leases have it."""
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def new(kind: str, namespace: str, name: str, created: datetime, uid: str, **more: Any) -> Object:
    """An object that has its metadata, `more` among them, and nothing else yet."""
    metadata = {"creationTimestamp": stamp(created), "name": name, "uid": uid, **more}
    if namespace:
        metadata["namespace"] = namespace
    return {"apiVersion": BY_KIND[kind].group_version, "kind": kind, "metadata": metadata}


def reference(item: Object) -> Object:
    """How other objects name it."""
    name, uid = item["metadata"]["name"], item["metadata"]["uid"]
    return {"apiVersion": item["apiVersion"], "kind": item["kind"], "name": name, "uid": uid}


def lease(seed: Seed, name: str, created: datetime) -> Object:
    """The Lease that a node's kubelet renews; when it did so last is filled in by who reads."""
    item = new("Lease", "kube-node-lease", name, created, seed.uuid("lease", name))
    owner = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": seed.uuid("node", name)}
    item["metadata"]["ownerReferences"] = [owner]
    spec = {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": precise(created)}
    return item | {"spec": spec}


def namespace(seed: Seed, name: str, created: datetime) -> Object:
    """An active namespace."""
    return activate(new("Namespace", "", name, created, seed.uuid("namespace", name)))


def activate(item: Object) -> Object:
    """Let a namespace carry its own name as a label, and be held until it is empty."""
    own = item["metadata"]
    own["labels"] = (own.get("labels") or {}) | {"kubernetes.io/metadata.name": own["name"]}
    item |= {"spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}
    return item


def node(
    seed: Seed,
    host: Host,
    created: datetime,
    *,
    ready: bool,
    tainted: bool,
    member: str | None = None,
    pod_cidr: str,
) -> Object:
    """A node; a control plane has `member`, its etcd member's name."""
    taints = [{"effect": "NoSchedule", "key": CONTROL_PLANE, "value": "true"}] if tainted else []
    states = {kind: ("False", *why) for kind, why in NO_PRESSURE.items()}
    states["Ready"] = ("True", *READY) if ready else ("False", "KubeletNotReady", NOT_INITIALIZED)
    if member is not None:
        states["EtcdIsVoter"] = ("True", *_VOTER)
    if not ready:
        key = "node.kubernetes.io/not-ready"
        taints += [{"effect": effect, "key": key} for effect in ("NoSchedule", "NoExecute")]
    since = dict.fromkeys(("lastHeartbeatTime", "lastTransitionTime"), stamp(created))
    item = new("Node", "", host.name, created, seed.uuid("node", host.name))
    item["metadata"] |= {"annotations": _annotations(seed, host, member), "labels": _labels(host)}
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
            since | {"message": message, "reason": reason, "status": status, "type": kind}
            for kind, (status, reason, message) in states.items()
        ],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        "nodeInfo": {
            "architecture": "amd64",
            "bootID": host.boot_id,
            "containerRuntimeVersion": "containerd://2.1.5-k3s1",
            "kernelVersion": "6.8.0-60-generic",
            "kubeProxyVersion": layout.RKE2,
            "kubeletVersion": layout.RKE2,
            "machineID": host.machine_id,
            "operatingSystem": "linux",
            "osImage": "Ubuntu 24.04.3 LTS",
            "systemUUID": seed.uuid("system", host.name),
        },
    }
    return item


def _labels(host: Host) -> dict[str, str]:
    labels = {
        "beta.kubernetes.io/arch": "amd64",
        "beta.kubernetes.io/os": "linux",
        "kubernetes.io/arch": "amd64",
        "kubernetes.io/hostname": host.name,
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": "rke2",
    }
    if host.machine.part is Part.CONTROL_PLANE:
        return labels | {CONTROL_PLANE: "true", "node-role.kubernetes.io/etcd": "true"}
    return labels | {"wetopi.io/role": "platform"}


def _annotations(seed: Seed, host: Host, member: str | None) -> dict[str, str]:
    annotations = {
        "alpha.kubernetes.io/provided-node-ip": host.machine.address,
        "node.alpha.kubernetes.io/ttl": "0",
        "rke2.io/hostname": host.name,
        "rke2.io/internal-ip": host.machine.address,
    }
    if member:
        annotations |= {
            "etcd.rke2.cattle.io/node-address": host.machine.address,
            "etcd.rke2.cattle.io/node-name": member,
            "rke2.io/encryption-config-hash": "start-" + seed.hex("encryption", digits=64),
        }
    return annotations
