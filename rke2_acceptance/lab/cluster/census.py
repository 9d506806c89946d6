"""Which pods there are by node and by owner, kept from the changes instead of being counted."""

from collections import defaultdict
from collections.abc import Iterator

from rke2_acceptance.lab.api.objects import Object, Store, is_going, key_of
from rke2_acceptance.lab.cluster import conditions


class Census:
    """The pods by group: their node's name (empty without one), and their controller's UID."""

    def __init__(self) -> None:
        self._groups: dict[str, dict[tuple[str, str, str], Object]] = defaultdict(dict)

    def notice(self, before: Object | None, after: Object | None) -> None:
        """Follow the change of one pod."""
        if before:
            for group in _groups(before):
                self._groups[group].pop(key_of(before), None)
        if after:
            for group in _groups(after):
                self._groups[group][key_of(after)] = after

    def pods(self, group: str) -> list[Object]:
        """The group's pods themselves, not to be changed, in the API's order."""
        return [pod for _, pod in sorted(self._groups[group].items())]


def _groups(pod: Object) -> Iterator[str]:
    yield pod.get("spec", {}).get("nodeName") or ""
    if owner := owner_of(pod):
        yield owner["uid"]


def owner_of(item: Object) -> Object | None:
    """The reference to the controller that owns the object."""
    references: list[Object] = item["metadata"].get("ownerReferences") or []
    return next((each for each in references if each.get("controller")), None)


def is_ready(pod: Object) -> bool:
    """Whether the pod's condition Ready is True and it is not on its way out."""
    return not is_going(pod) and conditions.of(pod, "Ready") == "True"


def is_over(pod: Object) -> bool:
    """Whether its containers have ended for good."""
    return pod.get("status", {}).get("phase") in ("Succeeded", "Failed")


def controller_of(store: Store, item: Object) -> Object | None:
    """The controller that owns the object, if it is there; not to be changed."""
    owner = owner_of(item)
    return owner and store.peek(owner["kind"], item["metadata"]["namespace"], owner["name"])
