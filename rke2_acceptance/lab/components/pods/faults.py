"""Faults of pods, their controllers, images and budgets, by namespace, label and node."""

from collections.abc import Iterator
from datetime import timedelta

from rke2_acceptance.lab.api import builders
from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import conditions, disruption
from rke2_acceptance.lab.cluster.kubelet import pod_status
from rke2_acceptance.lab.components.nodes.faults import add_pod_to_host
from rke2_acceptance.lab.components.pods.objects import PodTemplate
from rke2_acceptance.lab.components.pods.owners import build_pod_owners
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.injected_faults import PodFilter
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_SYSTEM_NAMESPACE = "kube-system"
_WORKLOAD_IMAGE = "docker.io/library/nginx:1.27"


@fault("pods-crash-loop", "the pods with the label crash as often as they are started")
def inject_pods_crash_loop(
    world: World, label: str, namespace: str = _SYSTEM_NAMESPACE, node: str = ""
) -> None:
    """Those that come in their place, too."""
    world.faults.crashing_pods.append(pods := _parse_pod_selector(label, namespace, node))
    for item in _select_pods(world, pods):
        for status in item["status"].get("containerStatuses", []):
            status["restartCount"] = status.get("restartCount", 0) + 7
        if item["status"].get("containerStatuses"):
            text = f"back-off 5m0s restarting failed container in pod {item['metadata']['name']}"
            pod_status.mark_containers_waiting(item, "CrashLoopBackOff", text, world.now())
        world.objects.put(item)


@fault("pods-missing", "the pods with the label are gone, and nobody makes up for them")
def inject_pods_missing(
    world: World, label: str, namespace: str = _SYSTEM_NAMESPACE, node: str = ""
) -> None:
    """One fewer, all others Running."""
    for item in _select_pods(world, _parse_pod_selector(label, namespace, node)):
        for kind in ("Pod", "CiliumEndpoint"):
            world.objects.delete(kind, namespace, item["metadata"]["name"])


@fault("pods-moved", "the pods with the label on one node run on another, beside those there")
def inject_pods_moved(
    world: World, label: str, source: str, target: str, namespace: str = _SYSTEM_NAMESPACE
) -> None:
    """As many as before: two on one node, none on the other."""
    host = require_host(world, target)
    for item in _select_pods(
        world, _parse_pod_selector(label, namespace, require_host(world, source).name)
    ):
        item["spec"]["nodeName"] = host.name
        item["status"]["hostIP"] = host.machine.address
        if item["spec"].get("hostNetwork"):
            pod_status.set_pod_address(item, host.machine.address)
        world.objects.put(item)


@fault("pod-terminating", "the pods with the label are deleted, and do not go")
def inject_pod_terminating(
    world: World, label: str, namespace: str = _SYSTEM_NAMESPACE, node: str = ""
) -> None:
    """Their phase is Running still."""
    world.faults.stuck_terminating_pods.append(pods := _parse_pod_selector(label, namespace, node))
    for item in _select_pods(world, pods):
        item["metadata"]["deletionTimestamp"] = builders.format_timestamp(world.now())
        item["metadata"]["deletionGracePeriodSeconds"] = 30
        world.objects.put(item)


@fault("eviction-accepted-but-pod-stays", "evictions of pods with the label are accepted: 201")
def inject_stuck_eviction(
    world: World, label: str, namespace: str = _SYSTEM_NAMESPACE, node: str = ""
) -> None:
    """They are deleted then, and do not go."""
    world.faults.stuck_terminating_pods.append(_parse_pod_selector(label, namespace, node))


@fault("pods-pending", "the pods with the label are not scheduled: no node is as they want it")
def inject_pods_pending(
    world: World, label: str, namespace: str = _SYSTEM_NAMESPACE, node: str = ""
) -> None:
    """Their template asks for a label that no node has."""
    count, now = len(list(world.objects.iterate("Node"))), world.now()
    why = (
        f"0/{count} nodes are available: {count} node(s) didn't match Pod's node affinity/selector."
    )
    for pod in _select_pods(world, _parse_pod_selector(label, namespace, node)):
        world.objects.delete("CiliumEndpoint", namespace, pod["metadata"]["name"])
        pod["spec"]["nodeSelector"] = {"lab.example/nowhere": "true"}
        pod["spec"].pop("nodeName", None)
        pod["status"] = {"phase": "Pending", "qosClass": "BestEffort"}
        conditions.set_condition(
            pod, "PodScheduled", now, value=False, message=why, reason="Unschedulable"
        )
        world.objects.put(pod)


@fault("image-pull-fails", "no registry has images whose name contains this")
def inject_image_pull_fails(world: World, image: str) -> None:
    """For pods that are made from now on."""
    world.faults.unpullable_images.append(image)


@fault("component-label-lost", "the pods of a component have lost the label: it selects nothing")
def inject_component_label_lost(
    world: World, label: str, namespace: str = _SYSTEM_NAMESPACE
) -> None:
    """A chart that changed (rke2#5848)."""
    key = label.partition("=")[0]
    for item in _select_pods(world, _parse_pod_selector(label, namespace, "")):
        item["metadata"]["labels"].pop(key)
        world.objects.put(item)


@fault("pdb-forbids", "a budget forbids every eviction of pods with the label")
def inject_blocking_pdb(
    world: World, label: str, namespace: str = _SYSTEM_NAMESPACE, name: str = "nothing-may-go"
) -> None:
    """A drain waits for ever."""
    spec = {
        "maxUnavailable": 0,
        "selector": {"matchLabels": _parse_pod_selector(label, namespace, "").labels},
    }
    if world.etcd:
        uid = world.seed.derive_uuid("budget", namespace, name)
        metadata = build_metadata(
            name, uid, world.seed.created_at, generation=1, namespace=namespace
        )
        kind = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget"}
        world.objects.put({**kind, "metadata": metadata, "spec": spec, "status": {}})
        disruption.update_budget_status(world, world.objects, namespace, name)


@fault("unmanaged-pod", "a pod without a controller runs on the node")
def inject_unmanaged_pod(
    world: World, node: str, name: str = "by-hand", namespace: str = "default"
) -> None:
    """Only --force lets a drain remove it."""
    _add_running_pod(world, node, name, namespace)


@fault("emptydir-pod", "a Deployment's pod with an emptyDir runs on the node")
def inject_emptydir_pod(
    world: World, node: str, name: str = "scratch", namespace: str = "default"
) -> None:
    """What is in it is lost when it is evicted."""
    _add_running_pod(world, node, name, namespace, empty_dirs=("cache",))


def _add_running_pod(
    world: World, node: str, name: str, namespace: str, empty_dirs: tuple[str, ...] = ()
) -> None:
    host, store, seed = require_host(world, node), world.objects, world.seed
    if store.peek("Node", "", node) is None or not world.phase.has_reached(Phase.E):
        return
    shape = PodTemplate(
        name, namespace, node, {"app": name}, None, name, _WORKLOAD_IMAGE, scratch=empty_dirs
    )
    shape.host_address, created = host.machine.address, seed.created_at - timedelta(minutes=4)
    if empty_dirs:
        hashed = shape.labels["pod-template-hash"] = seed.derive_name_suffix(name, digits=9)
        shape.name = f"{name}-{hashed}-{seed.derive_name_suffix(name, node, digits=5)}"
        shape.owner = "ReplicaSet", f"{name}-{hashed}"
    if store.peek("Namespace", "", namespace) is None:
        store.put(builders.build_namespace(seed, namespace, created))
    add_pod_to_host(world, host, shape, created)
    for owner in build_pod_owners(seed, [shape], created):
        store.put(owner)


def _parse_pod_selector(label: str, namespace: str, node: str) -> PodFilter:
    key, equals, value = label.partition("=")
    if not equals:
        raise FaultError(f"`label` is KEY=VALUE, not `{label}`")
    return PodFilter(namespace, {key: value}, node)


def _select_pods(world: World, selector: PodFilter) -> Iterator[KubeObject]:
    return filter(selector.matches, world.objects.select("Pod", selector.namespace))
