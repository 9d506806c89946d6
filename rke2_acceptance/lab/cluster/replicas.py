"""ReplicaSets, StatefulSets, DaemonSets and Deployments: as many pods as they want."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.admission import ADMISSION_HOOKS
from rke2_acceptance.lab.api.builders import build_object, build_object_reference
from rke2_acceptance.lab.api.objects import (
    KubeObject,
    apply_merge_patch,
    copy_json,
    get_object_key,
    is_owner,
    is_terminating,
)
from rke2_acceptance.lab.api.responses import StatusError
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster.pod_index import is_pod_finished, is_pod_ready
from rke2_acceptance.lab.cluster.scheduler import get_unschedulable_reason
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.world import World

_TEMPLATE_HASH_LABEL = "pod-template-hash"
# What the DaemonSet controller lets its pods tolerate beside their own.
_PRESSURE_TAINTS = [f"node.kubernetes.io/{what}-pressure" for what in ("disk", "memory", "pid")]
_DAEMON_SET_TOLERATED_TAINTS = (
    taints.NOT_READY,
    taints.UNREACHABLE,
    taints.UNSCHEDULABLE,
    *_PRESSURE_TAINTS,
)


def reconcile_workload(world: World, kind: str, namespace: str, name: str) -> None:
    """Make up for what is missing, remove what is too much, count what is there."""
    owner = world.objects.get(kind, namespace, name)
    if owner is None or is_terminating(owner) or not _has_template(owner):
        return
    if kind == "Deployment":
        _reconcile_deployment(world, owner)
    elif (kind, namespace, name) not in world.faults.stalled_controllers:
        _scale_pods(world, owner)
    status = _build_workload_status(world, owner)
    if any(owner.get("status", {}).get(key) != value for key, value in status.items()):
        world.objects.merge(kind, namespace, name, {"status": status})


def _has_template(owner: KubeObject) -> bool:
    """Return whether it can make pods. One that a scenario only sketches stays as it is."""
    return "template" in owner.get("spec", {})


def find_workloads_missing_pods(world: World) -> Iterator[tuple[str, str, str]]:
    """The controllers that have too few pods now: a scenario has taken them away."""
    store = world.objects
    daemon_sets = filter(_has_template, store.iterate("DaemonSet"))
    yield from (
        get_object_key(owner) for owner in daemon_sets if _list_nodes_missing_pod(world, owner)
    )
    for owner in (*store.iterate("ReplicaSet"), *store.iterate("StatefulSet")):
        if len(_list_unfinished_pods(world, owner)) < owner["spec"].get("replicas", 1):
            yield get_object_key(owner)


def _list_unfinished_pods(world: World, owner: KubeObject) -> list[KubeObject]:
    return [
        pod
        for pod in world.cluster.pod_index.list_pods(owner["metadata"]["uid"])
        if not is_pod_finished(pod)
    ]


def _build_pod_spec(owner: KubeObject) -> KubeObject:
    spec: KubeObject = copy_json(owner["spec"]["template"]["spec"])
    if owner["kind"] == "DaemonSet":
        added = [{"key": key, "operator": "Exists"} for key in _DAEMON_SET_TOLERATED_TAINTS]
        spec["tolerations"] = (spec.get("tolerations") or []) + added
    return spec


def _list_eligible_nodes(world: World, owner: KubeObject) -> list[str]:
    spec, nodes = _build_pod_spec(owner), world.objects.iterate("Node")
    return [node["metadata"]["name"] for node in nodes if not get_unschedulable_reason(spec, node)]


def _list_nodes_missing_pod(world: World, owner: KubeObject) -> list[str]:
    taken = {pod["spec"].get("nodeName") for pod in _list_unfinished_pods(world, owner)}
    return [node for node in _list_eligible_nodes(world, owner) if node not in taken]


def _scale_pods(world: World, owner: KubeObject) -> None:
    live, wanted = _list_unfinished_pods(world, owner), owner["spec"].get("replicas", 1)
    staying, spare = [pod for pod in live if not is_terminating(pod)], []
    if owner["kind"] == "DaemonSet":
        for node in _list_nodes_missing_pod(world, owner):
            _create_pod(world, owner, nodeName=node)
    elif owner["kind"] == "StatefulSet":
        names = [f"{owner['metadata']['name']}-{number}" for number in range(wanted)]
        for name in names:
            if all(pod["metadata"]["name"] != name for pod in live):
                _create_pod(world, owner, name)
        spare = [pod for pod in staying if pod["metadata"]["name"] not in names]
    else:
        for _ in range(wanted - len(staying)):
            _create_pod(world, owner)
        # What is not ready goes first, then what is youngest.
        staying.sort(key=lambda pod: (is_pod_ready(pod), -int(pod["metadata"]["resourceVersion"])))
        spare = staying[: max(0, len(staying) - wanted)]
    for pod in spare:
        writes.delete_object(world, world.objects, pod, {})


def _create_pod(world: World, owner: KubeObject, name: str = "", **spec: str) -> None:
    metadata: KubeObject = {
        "labels": dict(get_nested_field(owner, "spec.template.metadata.labels") or {})
    }
    if not name:
        base, uid = f"{owner['metadata']['name']}-", owner["metadata"]["uid"]
        name = base + world.seed.derive_name_suffix("replica", uid, world.next_serial(), digits=5)
        metadata["generateName"] = base
    world.serial += 1
    pod = _build_owned_object(world, owner, "Pod", name, **metadata) | {
        "spec": _build_pod_spec(owner) | spec
    }
    with suppress(StatusError):
        for admit in ADMISSION_HOOKS["Pod"]:
            admit(world, world.objects, pod)
        world.objects.put(pod)


def _build_owned_object(
    world: World, owner: KubeObject, kind: str, name: str, **extra_metadata: Any
) -> KubeObject:
    extra_metadata["ownerReferences"] = [
        build_object_reference(owner) | {"blockOwnerDeletion": True, "controller": True}
    ]
    uid = world.seed.derive_uuid(kind.lower(), name, str(world.serial))
    return build_object(
        kind, owner["metadata"]["namespace"], name, world.now(), uid, **extra_metadata
    )


def _list_replica_sets(world: World, owner: KubeObject) -> list[KubeObject]:
    sets = world.objects.iterate("ReplicaSet", owner["metadata"]["namespace"])
    return [each for each in sets if is_owner(owner, each)]


def _reconcile_deployment(world: World, owner: KubeObject) -> None:
    """Keep one ReplicaSet of the present template at the wanted number."""
    spec, sets = owner["spec"], _list_replica_sets(world, owner)
    wanted, unhashed = (
        spec.get("replicas", 1),
        {"metadata": {"labels": {_TEMPLATE_HASH_LABEL: None}}},
    )
    same = [
        each
        for each in sets
        if apply_merge_patch(each["spec"]["template"], unhashed) == spec["template"]
    ]
    if not same:
        hashed = world.seed.derive_name_suffix(
            owner["metadata"]["uid"], world.next_serial(), digits=9
        )
        template = apply_merge_patch(
            spec["template"], {"metadata": {"labels": {_TEMPLATE_HASH_LABEL: hashed}}}
        )
        selector = apply_merge_patch(
            spec["selector"], {"matchLabels": {_TEMPLATE_HASH_LABEL: hashed}}
        )
        name, labels = f"{owner['metadata']['name']}-{hashed}", dict(template["metadata"]["labels"])
        made = _build_owned_object(world, owner, "ReplicaSet", name, generation=1, labels=labels)
        made["spec"] = {"replicas": wanted, "selector": selector, "template": template}
        world.objects.put(made | {"status": {"replicas": 0}})
    for each in sets:
        replicas = wanted if each in same[:1] else 0
        if each["spec"].get("replicas") != replicas:
            world.objects.merge(*get_object_key(each), {"spec": {"replicas": replicas}})


def _build_workload_status(world: World, owner: KubeObject) -> KubeObject:
    deploys = owner["kind"] == "Deployment"
    owners = _list_replica_sets(world, owner) if deploys else [owner]
    pods = [
        pod
        for each in owners
        for pod in _list_unfinished_pods(world, each)
        if not is_terminating(pod)
    ]
    there, ready = len(pods), sum(map(is_pod_ready, pods))
    status = {"observedGeneration": owner["metadata"].get("generation", 1)}
    if owner["kind"] != "DaemonSet":
        status["unavailableReplicas"] = (there - ready or None) if deploys else None
        return status | {"availableReplicas": ready, "readyReplicas": ready, "replicas": there}
    # The lab replaces no pod for its template: a rollout that a scenario began stays half done.
    told, nodes = owner.get("status", {}), len(_list_eligible_nodes(world, owner))
    old = told.get("currentNumberScheduled", 0) - told.get("updatedNumberScheduled", 0)
    return status | {
        "currentNumberScheduled": there,
        "desiredNumberScheduled": nodes,
        "numberAvailable": ready,
        "numberReady": ready,
        "numberUnavailable": nodes - ready or None,
        "updatedNumberScheduled": max(0, there - max(0, old)),
    }
