"""Namespaces: a new one gets its service account, a deleted one is emptied first."""

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.admission import LINGERS, admits
from rke2_acceptance.lab.api.kinds import activate, new
from rke2_acceptance.lab.api.objects import RESOURCES, Object, Store, is_going, key_of
from rke2_acceptance.lab.cluster.work import soon
from rke2_acceptance.lab.model.world import World


@admits("Namespace")
def _admit(world: World, store: Store, item: Object) -> None:
    name = activate(item)["metadata"]["name"]
    world.timeline.later(world.pace.account, lambda: give_account(world, store, name))


def give_account(world: World, store: Store, name: str) -> None:
    """Make the default service account, without which no pod is made there."""
    home = store.peek("Namespace", "", name)
    if home and not store.peek("ServiceAccount", name, "default"):
        uid = world.seed.uuid("serviceaccount", name, home["metadata"]["uid"])
        store.put(new("ServiceAccount", name, "default", world.now(), uid))


def empty(world: World, name: str) -> None:
    """Delete what is left in the namespace, and look again until nothing is."""
    store = world.objects
    item = store.get("Namespace", "", name)
    if item is None or not is_going(item):
        return
    if item["status"]["phase"] != "Terminating":
        store.merge(*key_of(item), {"status": {"phase": "Terminating"}})
    if not (content := _content(store, name)):
        writes.finish(world, store, item)
        return
    for key in content:
        if (left := store.get(*key)) and not is_going(left):
            writes.remove(world, store, left, {})
    soon(world, world.pace.namespace, empty, name)


def _content(store: Store, namespace: str) -> list[tuple[str, str, str]]:
    kinds = [each.kind for each in RESOURCES if each.namespaced]
    return [key_of(item) for kind in kinds for item in store.each(kind, namespace)]


def _stays(world: World, store: Store, item: Object) -> bool:
    """It is held until it is empty; in a world that stands still it takes all with it at once."""
    if not world.timeline.runs:
        for key in _content(store, item["metadata"]["name"]):
            store.delete(*key)
    return world.timeline.runs


LINGERS["Namespace"] = _stays
