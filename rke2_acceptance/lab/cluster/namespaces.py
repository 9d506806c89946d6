"""The namespace controller, which creates service accounts and empties deleted namespaces."""

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.admission import DELETION_BLOCKERS, admission_hook
from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES,
    KubeObject,
    ObjectStore,
    activate_namespace,
    build_object,
    get_object_key,
    is_terminating,
)
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.model.world import World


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
