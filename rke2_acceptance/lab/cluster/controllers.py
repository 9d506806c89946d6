"""The controllers of ReplicaSets, StatefulSets, DaemonSets, Deployments and namespaces."""

from collections.abc import Iterator
from typing import Any

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.admission import ADMISSION_HOOKS, DELETION_BLOCKERS, admission_hook
from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES,
    UNMANAGED_ANNOTATION,
    KubeObject,
    ObjectStore,
    activate_namespace,
    apply_merge_patch,
    build_object,
    build_object_reference,
    copy_json,
    get_object_key,
    is_owner,
    is_terminating,
)
from rke2_acceptance.lab.api.protocol import StatusError
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import events
from rke2_acceptance.lab.cluster.containers import get_container_command
from rke2_acceptance.lab.cluster.pod_index import (
    get_controller_reference,
    is_pod_finished,
    is_pod_ready,
)
from rke2_acceptance.lab.cluster.scheduler import get_unschedulable_reason
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.world import World

_TEMPLATE_HASH_LABEL = "pod-template-hash"
# The DaemonSet controller adds tolerations for these taints to its pods.
_PRESSURE_TAINTS = [
    f"node.kubernetes.io/{resource}-pressure" for resource in ("disk", "memory", "pid")
]
_DAEMON_SET_TOLERATED_TAINTS = (
    taints.NOT_READY,
    taints.UNREACHABLE,
    taints.UNSCHEDULABLE,
    *_PRESSURE_TAINTS,
)


def reconcile_workload(world: World, kind: str, namespace: str, name: str) -> None:
    """Create missing pods, delete surplus ones, and update the workload's status."""
    owner = world.objects.get(kind, namespace, name)
    if owner is None or is_terminating(owner) or not _is_managed(owner):
        return
    if kind == "Deployment":
        _reconcile_deployment(world, owner)
    elif (kind, namespace, name) not in world.faults.stalled_controllers:
        _scale_pods(world, owner)
    status = _build_workload_status(world, owner)
    if any(owner.get("status", {}).get(key) != value for key, value in status.items()):
        world.objects.merge(kind, namespace, name, {"status": status})


def _is_managed(owner: KubeObject) -> bool:
    """Return whether the lab runs the workload's pods. A scenario may define one without any."""
    annotations = owner["metadata"].get("annotations", {})
    return "template" in owner.get("spec", {}) and UNMANAGED_ANNOTATION not in annotations


def find_workloads_missing_pods(world: World) -> Iterator[tuple[str, str, str]]:
    """Yield the keys of workloads that have too few pods because a scenario removed some."""
    store = world.objects
    daemon_sets = filter(_is_managed, store.iterate("DaemonSet"))
    yield from (
        get_object_key(owner) for owner in daemon_sets if _list_nodes_missing_pod(world, owner)
    )
    for owner in (*store.iterate("ReplicaSet"), *store.iterate("StatefulSet")):
        if len(_list_unfinished_pods(world, owner)) < owner["spec"].get("replicas", 1):
            yield get_object_key(owner)


def _list_unfinished_pods(world: World, owner: KubeObject) -> list[KubeObject]:
    """Return the controller's pods that have neither succeeded nor failed."""
    return [
        pod
        for pod in world.cluster.pod_index.list_pods(owner["metadata"]["uid"])
        if not is_pod_finished(pod)
    ]


def _build_pod_spec(owner: KubeObject) -> KubeObject:
    """Return a copy of the controller's pod spec, adding tolerations for a DaemonSet."""
    spec: KubeObject = copy_json(owner["spec"]["template"]["spec"])
    if owner["kind"] == "DaemonSet":
        added = [{"key": key, "operator": "Exists"} for key in _DAEMON_SET_TOLERATED_TAINTS]
        spec["tolerations"] = (spec.get("tolerations") or []) + added
    return spec


def _list_eligible_nodes(world: World, owner: KubeObject) -> list[str]:
    """Return the names of the nodes on which the controller's pods can be scheduled."""
    spec, nodes = _build_pod_spec(owner), world.objects.iterate("Node")
    return [node["metadata"]["name"] for node in nodes if not get_unschedulable_reason(spec, node)]


def _list_nodes_missing_pod(world: World, owner: KubeObject) -> list[str]:
    """Return the names of the nodes that should run a pod of the DaemonSet but do not."""
    taken = {pod["spec"].get("nodeName") for pod in _list_unfinished_pods(world, owner)}
    return [node for node in _list_eligible_nodes(world, owner) if node not in taken]


def _scale_pods(world: World, owner: KubeObject) -> None:
    """Create and delete pods until the workload has the desired ones."""
    live, desired = _list_unfinished_pods(world, owner), owner["spec"].get("replicas", 1)
    staying, surplus = [pod for pod in live if not is_terminating(pod)], []
    if owner["kind"] == "DaemonSet":
        for node in _list_nodes_missing_pod(world, owner):
            _create_pod(world, owner, nodeName=node)
    elif owner["kind"] == "StatefulSet":
        names = [f"{owner['metadata']['name']}-{number}" for number in range(desired)]
        for name in names:
            if all(pod["metadata"]["name"] != name for pod in live):
                _create_pod(world, owner, name)
        surplus = [pod for pod in staying if pod["metadata"]["name"] not in names]
    else:
        for _ in range(desired - len(staying)):
            _create_pod(world, owner)
        # Delete pods that are not ready first, and then the youngest.
        staying.sort(key=lambda pod: (is_pod_ready(pod), -int(pod["metadata"]["resourceVersion"])))
        surplus = staying[: max(0, len(staying) - desired)]
    for pod in surplus:
        writes.delete_object(world, world.objects, pod, {})


def _create_pod(world: World, owner: KubeObject, name: str = "", **spec: str) -> None:
    """Create a pod from the controller's template, unless admission rejects it."""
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
    try:
        for admit in ADMISSION_HOOKS["Pod"]:
            admit(world, world.objects, pod)
    except StatusError as error:
        source, message = f"{owner['kind'].lower()}-controller", f"Error creating: {error}"
        events.record_event(world, world.objects, owner, "FailedCreate", message, source=source)
    else:
        world.objects.put(pod)


def replace_drained_operator_pod(world: World, pod: KubeObject) -> None:
    """Recreate a custom resource's pod that has left a cordoned node, as its operator would."""
    reference = get_controller_reference(pod)
    if not reference or "." not in reference.get("apiVersion", ""):
        return
    spec = copy_json(pod["spec"])
    node = world.objects.peek("Node", "", spec.pop("nodeName", ""))
    is_task = spec.get("restartPolicy", "Always") != "Always"
    if is_task or not get_nested_field(node, "spec.unschedulable"):
        return
    for container in spec["containers"]:
        # A scenario's pod runs without a command, whereas the shell of a new one would exit.
        if get_container_command(pod, container["name"]) == ("sh",):
            container["command"] = ["sleep", "86400"]
    metadata = pod["metadata"]
    owner = {
        "apiVersion": reference["apiVersion"],
        "kind": reference["kind"],
        "metadata": {
            "namespace": metadata["namespace"],
            "name": reference["name"],
            "uid": reference.get("uid", ""),
        },
        "spec": {"template": {"metadata": metadata, "spec": spec}},
    }
    _create_pod(world, owner, metadata["name"])


def _build_owned_object(
    world: World, owner: KubeObject, kind: str, name: str, **extra_metadata: Any
) -> KubeObject:
    """Build a Kubernetes object whose owner reference points to the given controller."""
    extra_metadata["ownerReferences"] = [
        build_object_reference(owner) | {"blockOwnerDeletion": True, "controller": True}
    ]
    uid = world.seed.derive_uuid(kind.lower(), name, str(world.serial))
    return build_object(
        kind, owner["metadata"]["namespace"], name, world.now(), uid, **extra_metadata
    )


def _list_replica_sets(world: World, owner: KubeObject) -> list[KubeObject]:
    """Return the ReplicaSets that the Deployment owns."""
    sets = world.objects.iterate("ReplicaSet", owner["metadata"]["namespace"])
    return [replica_set for replica_set in sets if is_owner(owner, replica_set)]


def _reconcile_deployment(world: World, owner: KubeObject) -> None:
    """Scale the ReplicaSet of the current template to the desired count, and others to 0."""
    spec, sets = owner["spec"], _list_replica_sets(world, owner)
    desired, unhashed = (
        spec.get("replicas", 1),
        {"metadata": {"labels": {_TEMPLATE_HASH_LABEL: None}}},
    )
    matching_sets = [
        replica_set
        for replica_set in sets
        if apply_merge_patch(replica_set["spec"]["template"], unhashed) == spec["template"]
    ]
    if not matching_sets:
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
        new_set = _build_owned_object(world, owner, "ReplicaSet", name, generation=1, labels=labels)
        new_set["spec"] = {"replicas": desired, "selector": selector, "template": template}
        world.objects.put(new_set | {"status": {"replicas": 0}})
    for replica_set in sets:
        replicas = desired if replica_set in matching_sets[:1] else 0
        if replica_set["spec"].get("replicas") != replicas:
            world.objects.merge(*get_object_key(replica_set), {"spec": {"replicas": replicas}})


def _build_workload_status(world: World, owner: KubeObject) -> KubeObject:
    """Build the status of a workload, such as a Deployment, by counting its pods."""
    is_deployment = owner["kind"] == "Deployment"
    owners = _list_replica_sets(world, owner) if is_deployment else [owner]
    pods = [
        pod
        for replica_set in owners
        for pod in _list_unfinished_pods(world, replica_set)
        if not is_terminating(pod)
    ]
    pod_count, ready = len(pods), sum(map(is_pod_ready, pods))
    status = {"observedGeneration": owner["metadata"].get("generation", 1)}
    if owner["kind"] != "DaemonSet":
        status["unavailableReplicas"] = (pod_count - ready or None) if is_deployment else None
        return status | {"availableReplicas": ready, "readyReplicas": ready, "replicas": pod_count}
    # The lab does not roll out template changes, so a scenario's rollout stays incomplete.
    previous_status, nodes = owner.get("status", {}), len(_list_eligible_nodes(world, owner))
    outdated_count = previous_status.get("currentNumberScheduled", 0) - previous_status.get(
        "updatedNumberScheduled", 0
    )
    return status | {
        "currentNumberScheduled": pod_count,
        "desiredNumberScheduled": nodes,
        "numberAvailable": ready,
        "numberReady": ready,
        "numberUnavailable": nodes - ready or None,
        "updatedNumberScheduled": max(0, pod_count - max(0, outdated_count)),
    }


@admission_hook("Namespace")
def _admit_namespace(world: World, store: ObjectStore, item: KubeObject) -> None:
    """Activate a new namespace and schedule the creation of its default service account."""
    name = activate_namespace(item)["metadata"]["name"]
    world.timeline.call_later(
        world.delays.service_account_creation,
        lambda: create_default_service_account(world, store, name),
    )


def create_default_service_account(world: World, store: ObjectStore, namespace: str) -> None:
    """Create the namespace's default service account, which pods require."""
    namespace_object = store.peek("Namespace", "", namespace)
    if namespace_object and not store.peek("ServiceAccount", namespace, "default"):
        uid = world.seed.derive_uuid(
            "serviceaccount", namespace, namespace_object["metadata"]["uid"]
        )
        store.put(build_object("ServiceAccount", namespace, "default", world.now(), uid))


def purge_namespace(world: World, name: str) -> None:
    """Delete the contents of a terminating namespace, and remove it once it is empty."""
    store = world.objects
    item = store.get("Namespace", "", name)
    if item is None or not is_terminating(item):
        return
    if item["status"]["phase"] != "Terminating":
        store.merge(*get_object_key(item), {"status": {"phase": "Terminating"}})
    if not (content := _list_object_keys(store, name)):
        writes.finalize_deletion(world, store, item)
        return
    for key in content:
        if (remaining := store.get(*key)) and not is_terminating(remaining):
            writes.delete_object(world, store, remaining, {})
    schedule_action(world, world.delays.namespace_purge_interval, purge_namespace, name)


def _list_object_keys(store: ObjectStore, namespace: str) -> list[tuple[str, str, str]]:
    """Return the kind, namespace and name of every object in the namespace."""
    kinds = [resource.kind for resource in RESOURCE_TYPES if resource.namespaced]
    return [get_object_key(item) for kind in kinds for item in store.iterate(kind, namespace)]


def _defer_or_purge_namespace(world: World, store: ObjectStore, item: KubeObject) -> bool:
    """Return whether a deleted namespace must stay until it is empty.

    If the timeline is not running, delete its contents immediately instead.
    """
    if not world.timeline.is_running:
        for key in _list_object_keys(store, item["metadata"]["name"]):
            store.delete(*key)
    return world.timeline.is_running


DELETION_BLOCKERS["Namespace"] = _defer_or_purge_namespace
