"""Builds Pod objects as kubelet and API server leave them."""

from dataclasses import dataclass
from datetime import datetime

from rke2_acceptance.lab.api.builders import build_metadata, format_timestamp
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.model.seed import Seed

# The annotation of what stands for a static pod in the API; its value is the manifest's hash.
MIRROR_ANNOTATION = "kubernetes.io/config.mirror"


@dataclass(slots=True)
class PodTemplate:
    """What differs between pods."""

    name: str
    namespace: str
    node: str | None
    labels: dict[str, str]
    owner: tuple[str, str] | None  # kind and name of the controller; `Node` makes a mirror pod
    container: str
    image: str
    phase: str = "Running"  # `Running`, `Pending` or `Succeeded`
    address: str | None = None  # the pod IP; the host's own with `host_network`
    host_address: str | None = None
    host_network: bool = False
    node_selector: dict[str, str] | None = None
    tolerates: tuple[str, ...] = ()  # keys of taints that it tolerates; an empty key is every taint
    scratch: tuple[str, ...] = ()  # names of its emptyDir volumes, which a drain empties
    sidecars: tuple[str, ...] = ()  # names of containers beside the first one


def build_pod(seed: Seed, template: PodTemplate, created: datetime) -> KubeObject:
    """A pod of that shape."""
    uid, labels = seed.derive_uuid("pod", template.namespace, template.name), dict(template.labels)
    metadata = build_metadata(
        template.name, uid, created, labels=labels, namespace=template.namespace
    )
    kind, owner = template.owner or ("", "")
    if kind:
        uid = seed.derive_uuid(kind.lower(), owner)
        metadata["ownerReferences"] = build_owner_references(kind, owner, uid, controller=True)
    if kind == "Node":
        hashed = seed.derive_hex("static", template.name, digits=32)
        config = {
            "hash": hashed,
            "mirror": hashed,
            "seen": format_timestamp(created),
            "source": "file",
        }
        metadata["annotations"] = {f"kubernetes.io/config.{key}": config[key] for key in config}
    if kind in ("ReplicaSet", "DaemonSet"):
        metadata["generateName"] = f"{owner}-"
    spec = build_pod_spec(template) | ({"nodeName": template.node} if template.node else {})
    status = {"phase": template.phase, "qosClass": "BestEffort"} | _build_pod_status(
        template, format_timestamp(created)
    )
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}


def build_pod_spec(template: PodTemplate) -> KubeObject:
    """What a pod of that shape runs, wherever it runs: also its controller's template."""
    names, exists = (template.container, *template.sidecars), {"operator": "Exists"}
    spec = {
        "containers": [{"image": template.image, "name": name} for name in names],
        "dnsPolicy": "ClusterFirst",
        "restartPolicy": "OnFailure" if template.phase == "Succeeded" else "Always",
        "terminationGracePeriodSeconds": 30,
        "hostNetwork": template.host_network,
        "nodeSelector": dict(template.node_selector or {}),
        "tolerations": [({"key": key} if key else {}) | exists for key in template.tolerates],
        "volumes": [{"emptyDir": {}, "name": name} for name in template.scratch],
    }
    return {key: value for key, value in spec.items() if value}


def build_owner_references(kind: str, name: str, uid: str, **flags: bool) -> list[KubeObject]:
    """The `ownerReferences` of what belongs to that object."""
    group = "" if kind in ("Node", "Pod", "Service") else "batch/" if kind == "Job" else "apps/"
    return [{"apiVersion": f"{group}v1", **flags, "kind": kind, "name": name, "uid": uid}]


def _build_pod_status(template: PodTemplate, since: str) -> KubeObject:
    def condition(kind: str, holds: bool, **more: str) -> KubeObject:
        return {"lastTransitionTime": since, "status": str(holds), "type": kind, **more}

    if template.phase == "Pending":
        why = "0/3 nodes are available: 3 node(s) had untolerated taint(s)."
        return {
            "conditions": [condition("PodScheduled", False, message=why, reason="Unschedulable")]
        }
    runs = template.phase == "Running"
    ended = {"exitCode": 0, "finishedAt": since, "reason": "Completed", "startedAt": since}
    state: KubeObject = {"running": {"startedAt": since}} if runs else {"terminated": ended}
    holds = {"Initialized": True, "Ready": runs, "ContainersReady": runs, "PodScheduled": True}
    life = {"ready": runs, "restartCount": 0, "started": runs}
    status = {
        "conditions": [condition(*each) for each in holds.items()],
        "containerStatuses": [
            {"image": template.image, "imageID": "", "name": name, **life, "state": dict(state)}
            for name in (template.container, *template.sidecars)
        ],
        "startTime": since,
        "hostIP": template.host_address,
        "podIP": template.address,
        "podIPs": template.address and [{"ip": template.address}],
    }
    return {key: value for key, value in status.items() if value}
