"""The controllers of the built-in pods, which replace a pod after it is evicted."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from datetime import datetime

from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.pods.objects import (
    PodTemplate,
    build_owner_references,
    build_pod_spec,
)
from rke2_acceptance.lab.model.seed import Seed

# A controller adds these labels to those in its template.
CONTROLLER_ADDED_LABELS = frozenset({"controller-revision-hash", "pod-template-hash"})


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
    template = {"metadata": {"labels": dict(labels)}, "spec": build_pod_spec(pods[0])}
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
