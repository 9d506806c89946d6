"""An index of pods by node and by owner, updated on every change."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, get_object_key, is_terminating
from rke2_acceptance.lab.cluster import conditions


class PodIndex:
    """Pods grouped by node name (empty if unscheduled) and by their controller's UID."""

    def __init__(self) -> None:
        self._groups: dict[str, dict[tuple[str, str, str], KubeObject]] = defaultdict(dict)

    def update(self, before: KubeObject | None, after: KubeObject | None) -> None:
        """Update the index for one pod that was created, changed or deleted."""
        if before:
            for group in _get_index_keys(before):
                self._groups[group].pop(get_object_key(before), None)
        if after:
            for group in _get_index_keys(after):
                self._groups[group][get_object_key(after)] = after

    def list_pods(self, group: str) -> list[KubeObject]:
        """Return the pods of a node name or controller UID in API order. Do not modify them."""
        return [pod for _, pod in sorted(self._groups[group].items())]


def _get_index_keys(pod: KubeObject) -> Iterator[str]:
    """Yield the keys that index the pod: its node name and its controller's UID."""
    yield pod.get("spec", {}).get("nodeName") or ""
    if owner := get_controller_reference(pod):
        yield owner["uid"]


def get_controller_reference(item: KubeObject) -> KubeObject | None:
    """Return the reference to the controller that owns the object."""
    references: list[KubeObject] = item["metadata"].get("ownerReferences") or []
    return next((reference for reference in references if reference.get("controller")), None)


def is_pod_ready(pod: KubeObject) -> bool:
    """Return whether the pod is Ready and not terminating."""
    return not is_terminating(pod) and conditions.get_condition_status(pod, "Ready") == "True"


def list_pod_addresses(pod: KubeObject) -> list[str]:
    """Return the pod's IP addresses, starting with the primary one."""
    status = pod.get("status", {})
    others = [entry["ip"] for entry in status.get("podIPs", [])[1:]]
    return [status["podIP"], *others] if status.get("podIP") else []


def resolve_target_port(service_port: KubeObject, pods: Iterable[KubeObject]) -> int | None:
    """Return the number of a Service's target port, or None if no pod has a port of that name."""
    target = service_port.get("targetPort", service_port["port"])
    if isinstance(target, int):
        return target
    protocol = service_port.get("protocol", "TCP")
    numbers = (
        port["containerPort"]
        for pod in pods
        for container in pod["spec"].get("containers", [])
        for port in container.get("ports") or []
        if port.get("name") == target and port.get("protocol", "TCP") == protocol
    )
    return next(numbers, None)


def is_pod_finished(pod: KubeObject) -> bool:
    """Return whether the pod's phase is Succeeded or Failed."""
    return pod.get("status", {}).get("phase") in ("Succeeded", "Failed")


def get_owning_controller(store: ObjectStore, item: KubeObject) -> KubeObject | None:
    """Return the controller that owns the object, or None. Do not modify it."""
    owner = get_controller_reference(item)
    return owner and store.peek(owner["kind"], item["metadata"]["namespace"], owner["name"])
