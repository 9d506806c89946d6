"""Which pods there are by node and by owner, kept from the changes instead of being counted."""

from collections import defaultdict
from collections.abc import Iterator

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, get_object_key, is_terminating
from rke2_acceptance.lab.cluster import conditions


class PodIndex:
    """The pods by group: their node's name (empty without one), and their controller's UID."""

    def __init__(self) -> None:
        self._groups: dict[str, dict[tuple[str, str, str], KubeObject]] = defaultdict(dict)

    def update(self, before: KubeObject | None, after: KubeObject | None) -> None:
        """Follow the change of one pod."""
        if before:
            for group in _get_index_keys(before):
                self._groups[group].pop(get_object_key(before), None)
        if after:
            for group in _get_index_keys(after):
                self._groups[group][get_object_key(after)] = after

    def list_pods(self, group: str) -> list[KubeObject]:
        """The group's pods themselves, not to be changed, in the API's order."""
        return [pod for _, pod in sorted(self._groups[group].items())]


def _get_index_keys(pod: KubeObject) -> Iterator[str]:
    yield pod.get("spec", {}).get("nodeName") or ""
    if owner := get_controller_reference(pod):
        yield owner["uid"]


def get_controller_reference(item: KubeObject) -> KubeObject | None:
    """The reference to the controller that owns the object."""
    references: list[KubeObject] = item["metadata"].get("ownerReferences") or []
    return next((each for each in references if each.get("controller")), None)


def is_pod_ready(pod: KubeObject) -> bool:
    """Whether the pod's condition Ready is True and it is not on its way out."""
    return not is_terminating(pod) and conditions.get_condition_status(pod, "Ready") == "True"


def is_pod_finished(pod: KubeObject) -> bool:
    """Whether its containers have ended for good."""
    return pod.get("status", {}).get("phase") in ("Succeeded", "Failed")


def get_owning_controller(store: ObjectStore, item: KubeObject) -> KubeObject | None:
    """The controller that owns the object, if it is there; not to be changed."""
    owner = get_controller_reference(item)
    return owner and store.peek(owner["kind"], item["metadata"]["namespace"], owner["name"])
