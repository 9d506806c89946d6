"""The controllers of the built-in pods, whose templates make up for an evicted one."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from datetime import datetime

from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.subjects.imitation import metadata_of
from rke2_acceptance.lab.subjects.pods.objects import PodShape, owned_by, spec_of

# Labels that a controller adds to what its template says.
ADDED_LABELS = frozenset({"controller-revision-hash", "pod-template-hash"})


def owners(seed: Seed, shapes: Iterable[PodShape], created: datetime) -> Iterator[Object]:
    """The controllers that own these pods."""
    owned = defaultdict(list)
    for shape in shapes:
        if shape.owner and shape.owner[0] in ("DaemonSet", "ReplicaSet", "StatefulSet"):
            owned[*shape.owner, shape.namespace].append(shape)
    for (kind, name, _), pods in owned.items():
        item = _owner(seed, kind, name, pods, created)
        if kind == "ReplicaSet":
            above = name.rpartition("-")[0]
            yield _owner(seed, "Deployment", above, pods, created)
            uid = seed.uuid("deployment", above)
            owner = owned_by("Deployment", above, uid, blockOwnerDeletion=True, controller=True)
            item["metadata"]["ownerReferences"] = owner
        yield item


def _owner(seed: Seed, kind: str, name: str, pods: list[PodShape], created: datetime) -> Object:
    added = () if kind == "ReplicaSet" else ADDED_LABELS
    labels = {key: value for key, value in pods[0].labels.items() if key not in added}
    uid, namespace = seed.uuid(kind.lower(), name), pods[0].namespace
    metadata = metadata_of(name, uid, created, generation=1, labels=labels, namespace=namespace)
    template = {"metadata": {"labels": dict(labels)}, "spec": spec_of(pods[0])}
    spec: Object = {"selector": {"matchLabels": dict(labels)}, "template": template}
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
