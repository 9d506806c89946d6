"""Builds Pod objects as kubelet and API server leave them."""

from dataclasses import dataclass
from datetime import datetime

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.subjects.imitation import metadata_of

# The annotation of what stands for a static pod in the API; its value is the manifest's hash.
MIRROR = "kubernetes.io/config.mirror"


@dataclass(slots=True)
class PodShape:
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


def pod(seed: Seed, shape: PodShape, created: datetime) -> Object:
    """A pod of that shape."""
    uid, labels = seed.uuid("pod", shape.namespace, shape.name), dict(shape.labels)
    metadata = metadata_of(shape.name, uid, created, labels=labels, namespace=shape.namespace)
    kind, owner = shape.owner or ("", "")
    if kind:
        uid = seed.uuid(kind.lower(), owner)
        metadata["ownerReferences"] = owned_by(kind, owner, uid, controller=True)
    if kind == "Node":
        hashed = seed.hex("static", shape.name, digits=32)
        config = {"hash": hashed, "mirror": hashed, "seen": stamp(created), "source": "file"}
        metadata["annotations"] = {f"kubernetes.io/config.{key}": config[key] for key in config}
    if kind in ("ReplicaSet", "DaemonSet"):
        metadata["generateName"] = f"{owner}-"
    spec = spec_of(shape) | ({"nodeName": shape.node} if shape.node else {})
    status = {"phase": shape.phase, "qosClass": "BestEffort"} | _pod_status(shape, stamp(created))
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}


def spec_of(shape: PodShape) -> Object:
    """What a pod of that shape runs, wherever it runs: also its controller's template."""
    names, exists = (shape.container, *shape.sidecars), {"operator": "Exists"}
    spec = {
        "containers": [{"image": shape.image, "name": name} for name in names],
        "dnsPolicy": "ClusterFirst",
        "restartPolicy": "OnFailure" if shape.phase == "Succeeded" else "Always",
        "terminationGracePeriodSeconds": 30,
        "hostNetwork": shape.host_network,
        "nodeSelector": dict(shape.node_selector or {}),
        "tolerations": [({"key": key} if key else {}) | exists for key in shape.tolerates],
        "volumes": [{"emptyDir": {}, "name": name} for name in shape.scratch],
    }
    return {key: value for key, value in spec.items() if value}


def owned_by(kind: str, name: str, uid: str, **flags: bool) -> list[Object]:
    """The `ownerReferences` of what belongs to that object."""
    group = "" if kind in ("Node", "Pod", "Service") else "batch/" if kind == "Job" else "apps/"
    return [{"apiVersion": f"{group}v1", **flags, "kind": kind, "name": name, "uid": uid}]


def _pod_status(shape: PodShape, since: str) -> Object:
    def condition(kind: str, holds: bool, **more: str) -> Object:
        return {"lastTransitionTime": since, "status": str(holds), "type": kind, **more}

    if shape.phase == "Pending":
        why = "0/3 nodes are available: 3 node(s) had untolerated taint(s)."
        return {
            "conditions": [condition("PodScheduled", False, message=why, reason="Unschedulable")]
        }
    runs = shape.phase == "Running"
    ended = {"exitCode": 0, "finishedAt": since, "reason": "Completed", "startedAt": since}
    state: Object = {"running": {"startedAt": since}} if runs else {"terminated": ended}
    holds = {"Initialized": True, "Ready": runs, "ContainersReady": runs, "PodScheduled": True}
    life = {"ready": runs, "restartCount": 0, "started": runs}
    status = {
        "conditions": [condition(*each) for each in holds.items()],
        "containerStatuses": [
            {"image": shape.image, "imageID": "", "name": name, **life, "state": dict(state)}
            for name in (shape.container, *shape.sidecars)
        ],
        "startTime": since,
        "hostIP": shape.host_address,
        "podIP": shape.address,
        "podIPs": shape.address and [{"ip": shape.address}],
    }
    return {key: value for key, value in status.items() if value}
