"""Builders for the built-in pods, and for the controllers that replace them after an eviction."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime

from rke2_acceptance.lab.api.objects import KubeObject, build_metadata, copy_json, format_timestamp
from rke2_acceptance.lab.model.seed import Seed

# This annotation marks the mirror pod of a static pod. Its value is the manifest's hash.
MIRROR_ANNOTATION = "kubernetes.io/config.mirror"

# A controller adds these labels to those in its template.
CONTROLLER_ADDED_LABELS = frozenset({"controller-revision-hash", "pod-template-hash"})

_PRIORITIES = {"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}


@dataclass(slots=True)
class PodTemplate:
    """The properties from which a Pod object is built."""

    name: str
    namespace: str
    node: str | None
    labels: dict[str, str]
    # The kind and name of the controller. The kind `Node` makes it a mirror pod.
    owner: tuple[str, str] | None
    container: str
    image: str
    phase: str = "Running"  # `Running`, `Pending` or `Succeeded`
    # The pod IP, which is the host's address with `host_network`.
    address: str | None = None
    host_address: str | None = None
    host_network: bool = False
    node_selector: dict[str, str] | None = None
    # The keys of the tolerated taints. An empty key tolerates every taint.
    tolerates: tuple[str, ...] = ()
    # The names of its emptyDir volumes, whose data a drain deletes.
    scratch: tuple[str, ...] = ()
    # The names of the containers other than the first.
    sidecars: tuple[str, ...] = ()
    # The pod's IPv6 address in a dual-stack cluster.
    other_addresses: tuple[str, ...] = ()
    # The environment variables of the first container.
    environment: dict[str, str] = field(default_factory=dict)
    # Whether the pod has the settings that the Pod Security level `restricted` requires.
    is_restricted: bool = False
    priority_class: str = ""
    # The resources and the ports of the first container.
    resources: KubeObject = field(default_factory=dict)
    ports: list[KubeObject] = field(default_factory=list)
    # The label selector of the pods with which it may not share a node.
    anti_affinity: KubeObject | None = None


def get_priority(spec: KubeObject) -> int:
    """Return the priority that admission gives to a pod with this spec."""
    return _PRIORITIES.get(spec.get("priorityClassName", ""), 0)


def get_qos_class(spec: KubeObject) -> str:
    """Return the quality of service class of a pod with this spec."""
    resources = [container.get("resources") or {} for container in spec["containers"]]
    if not any(resources):
        return "BestEffort"
    is_guaranteed = all(
        (limit := entry.get("limits", {}).get(name))
        and entry.get("requests", {}).get(name, limit) == limit
        for entry in resources
        for name in ("cpu", "memory")
    )
    return "Guaranteed" if is_guaranteed else "Burstable"


def derive_manifest_hash(seed: Seed, pod_name: str, image: str) -> str:
    """Return the hash of a static pod's manifest, which is its UID in the container runtime."""
    return seed.derive_hex("static", pod_name, image, digits=32)


def build_pod(seed: Seed, template: PodTemplate, created: datetime) -> KubeObject:
    """Return a Pod object built from the template."""
    uid, labels = seed.derive_uuid("pod", template.namespace, template.name), dict(template.labels)
    metadata = build_metadata(
        template.name, uid, created, labels=labels, namespace=template.namespace
    )
    kind, owner = template.owner or ("", "")
    if kind:
        uid = seed.derive_uuid(kind.lower(), owner)
        metadata["ownerReferences"] = build_owner_references(kind, owner, uid, controller=True)
    if kind == "Node":
        manifest_hash = derive_manifest_hash(seed, template.name, template.image)
        config = {
            "hash": manifest_hash,
            "mirror": manifest_hash,
            "seen": format_timestamp(created),
            "source": "file",
        }
        metadata["annotations"] = {f"kubernetes.io/config.{key}": config[key] for key in config}
    if kind in ("ReplicaSet", "DaemonSet"):
        metadata["generateName"] = f"{owner}-"
    spec = _build_pod_spec(template) | ({"nodeName": template.node} if template.node else {})
    spec["priority"] = get_priority(spec)
    status = {"phase": template.phase, "qosClass": get_qos_class(spec)} | _build_pod_status(
        template, format_timestamp(created)
    )
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}


def _build_pod_spec(template: PodTemplate) -> KubeObject:
    """Return the pod's spec without a node name, which also serves as a controller's template."""
    names, exists = (template.container, *template.sidecars), {"operator": "Exists"}
    containers: list[KubeObject] = [{"image": template.image, "name": name} for name in names]
    if template.resources:
        containers[0]["resources"] = copy_json(template.resources)
    if template.ports:
        containers[0]["ports"] = [dict(port) for port in template.ports]
    if template.environment:
        variables = template.environment.items()
        containers[0]["env"] = [{"name": name, "value": value} for name, value in variables]
    for container in containers if template.is_restricted else ():
        container["securityContext"] = {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "runAsNonRoot": True,
            "runAsUser": 999,
            "seccompProfile": {"type": "RuntimeDefault"},
        }
    spec = {
        "affinity": template.anti_affinity and _build_anti_affinity(template.anti_affinity),
        "containers": containers,
        "priorityClassName": template.priority_class,
        "dnsPolicy": "ClusterFirst",
        "restartPolicy": "OnFailure" if template.phase == "Succeeded" else "Always",
        "terminationGracePeriodSeconds": 30,
        "hostNetwork": template.host_network,
        "nodeSelector": dict(template.node_selector or {}),
        "tolerations": [({"key": key} if key else {}) | exists for key in template.tolerates],
        "volumes": [{"emptyDir": {}, "name": name} for name in template.scratch],
    }
    return {key: value for key, value in spec.items() if value}


def _build_anti_affinity(selector: KubeObject) -> KubeObject:
    """Return the affinity of a pod that may not share a node with the selected pods."""
    term = {"labelSelector": copy_json(selector), "topologyKey": "kubernetes.io/hostname"}
    return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


def build_owner_references(kind: str, name: str, uid: str, **flags: bool) -> list[KubeObject]:
    """Return the `ownerReferences` for an object that belongs to this owner."""
    group = "" if kind in ("Node", "Pod", "Service") else "batch/" if kind == "Job" else "apps/"
    return [{"apiVersion": f"{group}v1", **flags, "kind": kind, "name": name, "uid": uid}]


def _build_pod_status(template: PodTemplate, since: str) -> KubeObject:
    """Build the conditions and container statuses that match the pod's phase."""

    def condition(kind: str, is_true: bool, **extra_fields: str) -> KubeObject:
        return {"lastTransitionTime": since, "status": str(is_true), "type": kind, **extra_fields}

    if template.phase == "Pending":
        message = "0/3 nodes are available: 3 node(s) had untolerated taint(s)."
        return {
            "conditions": [
                condition("PodScheduled", False, message=message, reason="Unschedulable")
            ]
        }
    is_running = template.phase == "Running"
    terminated = {"exitCode": 0, "finishedAt": since, "reason": "Completed", "startedAt": since}
    state: KubeObject = (
        {"running": {"startedAt": since}} if is_running else {"terminated": terminated}
    )
    conditions = {
        "Initialized": True,
        "Ready": is_running,
        "ContainersReady": is_running,
        "PodScheduled": True,
    }
    readiness = {"ready": is_running, "restartCount": 0, "started": is_running}
    status = {
        "conditions": [condition(*pair) for pair in conditions.items()],
        "containerStatuses": [
            {
                "image": template.image,
                "imageID": "",
                "name": name,
                **readiness,
                "state": dict(state),
            }
            for name in (template.container, *template.sidecars)
        ],
        "startTime": since,
        "hostIP": template.host_address,
        "podIP": template.address,
        "podIPs": [{"ip": ip} for ip in (template.address, *template.other_addresses) if ip],
    }
    return {key: value for key, value in status.items() if value}


def build_pod_owners(
    seed: Seed, templates: Iterable[PodTemplate], created: datetime
) -> Iterator[KubeObject]:
    """Yield the DaemonSets, Deployments, ReplicaSets and StatefulSets that own these pods."""
    owned = defaultdict(list)
    for pod in templates:
        if pod.owner and pod.owner[0] in ("DaemonSet", "ReplicaSet", "StatefulSet"):
            owned[*pod.owner, pod.namespace].append(pod)
    for (kind, name, _), pods in owned.items():
        item = _build_owner(seed, kind, name, pods, created)
        if kind == "ReplicaSet":
            deployment_name = name.rpartition("-")[0]
            yield _build_owner(seed, "Deployment", deployment_name, pods, created)
            uid = seed.derive_uuid("deployment", deployment_name)
            owner = build_owner_references(
                "Deployment", deployment_name, uid, blockOwnerDeletion=True, controller=True
            )
            item["metadata"]["ownerReferences"] = owner
        yield item


def _build_owner(
    seed: Seed, kind: str, name: str, pods: list[PodTemplate], created: datetime
) -> KubeObject:
    """Build the controller object, such as a DaemonSet, that owns the given pods."""
    added = () if kind == "ReplicaSet" else CONTROLLER_ADDED_LABELS
    labels = {key: value for key, value in pods[0].labels.items() if key not in added}
    uid, namespace = seed.derive_uuid(kind.lower(), name), pods[0].namespace
    metadata = build_metadata(name, uid, created, generation=1, labels=labels, namespace=namespace)
    template = {"metadata": {"labels": dict(labels)}, "spec": _build_pod_spec(pods[0])}
    spec: KubeObject = {"selector": {"matchLabels": dict(labels)}, "template": template}
    count, running = len(pods), sum(pod.phase == "Running" for pod in pods)
    if kind == "DaemonSet":
        template["spec"].setdefault("volumes", []).extend(
            {"name": f"cni-{index}", "hostPath": {"path": path, "type": "DirectoryOrCreate"}}
            for index, path in enumerate(("/opt/cni/bin", "/etc/cni/net.d"))
            if name == "cilium"
        )
        status = {f"{which}NumberScheduled": count for which in ("current", "desired", "updated")}
        status |= {"numberAvailable": running, "numberMisscheduled": 0, "numberReady": running}
    else:
        spec["replicas"] = count
        status = {"availableReplicas": running, "readyReplicas": running, "replicas": count}
    item = {"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}
    return {**item, "status": dict(sorted({**status, "observedGeneration": 1}.items()))}
