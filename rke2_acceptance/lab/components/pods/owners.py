"""The controllers of the built-in pods, whose templates make up for an evicted one."""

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

# Labels that a controller adds to what its template says.
CONTROLLER_ADDED_LABELS = frozenset({"controller-revision-hash", "pod-template-hash"})


def build_pod_owners(
    seed: Seed, templates: Iterable[PodTemplate], created: datetime
) -> Iterator[KubeObject]:
    """The controllers that own these pods."""
    owned = defaultdict(list)
    for shape in templates:
        if shape.owner and shape.owner[0] in ("DaemonSet", "ReplicaSet", "StatefulSet"):
            owned[*shape.owner, shape.namespace].append(shape)
    for (kind, name, _), pods in owned.items():
        item = _build_owner(seed, kind, name, pods, created)
        if kind == "ReplicaSet":
            above = name.rpartition("-")[0]
            yield _build_owner(seed, "Deployment", above, pods, created)
            uid = seed.derive_uuid("deployment", above)
            owner = build_owner_references(
                "Deployment", above, uid, blockOwnerDeletion=True, controller=True
            )
            item["metadata"]["ownerReferences"] = owner
        yield item


def _build_owner(
    seed: Seed, kind: str, name: str, pods: list[PodTemplate], created: datetime
) -> KubeObject:
    added = () if kind == "ReplicaSet" else CONTROLLER_ADDED_LABELS
    labels = {key: value for key, value in pods[0].labels.items() if key not in added}
    uid, namespace = seed.derive_uuid(kind.lower(), name), pods[0].namespace
    metadata = build_metadata(name, uid, created, generation=1, labels=labels, namespace=namespace)
    template = {"metadata": {"labels": dict(labels)}, "spec": build_pod_spec(pods[0])}
    spec: KubeObject = {"selector": {"matchLabels": dict(labels)}, "template": template}
    count, running = len(pods), sum(shape.phase == "Running" for shape in pods)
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
