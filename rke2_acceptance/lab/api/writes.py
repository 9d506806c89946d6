"""Creating, changing and deleting objects, for the API, kubectl and the controllers."""

import re
from datetime import timedelta

from rke2_acceptance.lab.api.admission import ADMITS, LINGERS
from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import (
    BY_KIND,
    Object,
    Resource,
    Store,
    is_going,
    key_of,
    merged,
    owns,
)
from rke2_acceptance.lab.api.paths import Target
from rke2_acceptance.lab.api.selectors import dig
from rke2_acceptance.lab.api.statuses import (
    SUCCESS,
    Answer,
    StatusError,
    bad_request,
    details,
    document,
    existing,
    invalid,
)
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

_NAME = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
_NAME_WANTED = (
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or "
    "'.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used "
    f"for validation is '{_NAME.pattern}')"
)
_COUNTS_GENERATIONS = frozenset({"apps/v1", "policy/v1", "networking.k8s.io/v1"})
_PRECONDITIONS = (
    ("uid", "UID", "deleted and then recreated"),
    ("resourceVersion", "ResourceVersion", "modified"),
)


def create(world: World, host: Host, target: Target, body: Object) -> Answer:
    """`POST` to that control plane's API: 201 and the object, or why not."""
    try:
        return document(201, add(world, host, target, body))
    except StatusError as error:
        return error.answer


def add(
    world: World, host: Host, target: Target, body: Object, store: Store | None = None
) -> Object:
    """Store a new object, by default in the host's store; its name is in `body`."""
    resource, namespace, store = target.resource, target.namespace, store or world.objects_of(host)
    metadata = dict(body.get("metadata") or {})
    item: Object = {"apiVersion": resource.group_version, "kind": resource.kind} | body
    item["metadata"] = metadata
    _check_type(resource, item["apiVersion"], item["kind"])
    if not metadata.get("name") and not metadata.get("generateName"):
        raise invalid(item, "metadata.name", "Required value: name or generateName is required")
    if resource.namespaced:
        _check_home(store, target, metadata)
    serial, base = world.next_serial(), metadata.get("generateName", "")
    name = metadata.get("name") or base + world.seed.suffix(base, serial, digits=5)
    uid = world.seed.uuid(resource.kind, namespace, name, serial)
    metadata |= {"name": name, "creationTimestamp": stamp(world.now(host)), "uid": uid}
    if not _NAME.fullmatch(name):
        raise invalid(item, "metadata.name", f'Invalid value: "{name}": {_NAME_WANTED}')
    if there := store.peek(resource.kind, namespace, name):
        dying = "object is being deleted: " if is_going(there) else ""
        text = f'{dying}{resource.grouped()} "{name}" already exists'
        raise StatusError(409, "AlreadyExists", text, details(resource, name))
    if resource.group_version in _COUNTS_GENERATIONS:
        metadata["generation"] = 1
    for admit in ADMITS[resource.kind]:
        admit(world, store, item)
    store.put(item)
    world.timeline.changed()
    return item


def merge(world: World, store: Store, item: Object, patch: Object) -> Object:
    """`PATCH` with a merge patch: what the object is then."""
    key, metadata = key_of(item), item["metadata"]
    given = metadata | (patch.get("metadata") or {})
    resource, name = BY_KIND[item["kind"]], metadata["name"]
    if given["name"] != name:
        raise bad_request(
            f"the name of the object ({given['name']}) does not match the name on the URL ({name})"
        )
    if given["uid"] != metadata["uid"]:
        why = f'Invalid value: "{given["uid"]}": field is immutable'
        raise invalid(item, "metadata.uid", why, times=2)
    if given["resourceVersion"] != metadata["resourceVersion"]:
        text = (
            f'Operation cannot be fulfilled on {resource.grouped()} "{name}": the object has been '
            "modified; please apply your changes to the latest version and try again"
        )
        raise StatusError(409, "Conflict", text, details(resource, name))
    if (after := merged(item, patch)) == item:
        return item
    store.merge(*key, patch)
    if "generation" in metadata and after.get("spec") != item.get("spec"):
        store.merge(*key, {"metadata": {"generation": metadata["generation"] + 1}})
    if is_going(item):
        _settle(world, store, after)
    world.timeline.changed()
    return store.get(*key) or after


def remove(world: World, store: Store, item: Object, options: Object) -> Object:
    """`DELETE` with DeleteOptions: what is left of the object, or a Status."""
    kind, _, name = key = key_of(item)
    metadata, resource = item["metadata"], BY_KIND[kind]
    wanted = metadata | (options.get("preconditions") or {})
    for field, title, consequence in _PRECONDITIONS:
        if wanted[field] != metadata[field]:
            text = (
                f'Operation cannot be fulfilled on {kind} "{name}": the {title} in the '
                f"precondition ({wanted[field]}) does not match the {title} in record "
                f"({metadata[field]}). The object might have been {consequence}"
            )
            raise StatusError(409, "Conflict", text, details(resource, name, kind=kind))
    if options.get("propagationPolicy") == "Orphan":
        for each in _dependents(store, item):
            owners = each["metadata"]["ownerReferences"]
            others = [owner for owner in owners if owner["uid"] != metadata["uid"]]
            store.merge(*key_of(each), {"metadata": {"ownerReferences": others}})
    item = _begin_to_delete(world, store, item, options.get("gracePeriodSeconds"))
    world.timeline.changed()
    status = SUCCESS | {"details": details(resource, name, uid=metadata["uid"])}
    return store.get(*key) or (item if kind in ("Namespace", "Pod") else status)


def finish(world: World, store: Store, item: Object) -> None:
    """Let an object be gone, and whatever it owns: nobody holds it any more."""
    store.delete(*key_of(item))
    for dependent in _dependents(store, item):
        _begin_to_delete(world, store, dependent, None)


def _begin_to_delete(world: World, store: Store, item: Object, grace: int | None) -> Object:
    if is_going(item) and grace != 0:
        return item
    if grace is None:
        grace = int(item.get("spec", {}).get("terminationGracePeriodSeconds", 0))
    moment = stamp(world.now() + timedelta(seconds=grace))
    dying = {"deletionTimestamp": item["metadata"].get("deletionTimestamp", moment)}
    patch: Object = {"metadata": dying | {"deletionGracePeriodSeconds": grace}}
    if item["kind"] == "Namespace":  # It has no grace, and its state is the API's own.
        patch = {"metadata": dying, "status": {"phase": "Terminating"}}
    store.merge(*key_of(item), patch)
    item = merged(item, patch)
    _settle(world, store, item)
    return item


def _settle(world: World, store: Store, item: Object) -> None:
    """Let a deleted object be gone unless something still holds it."""
    stays = LINGERS.get(item["kind"])
    if not item["metadata"].get("finalizers") and not (stays and stays(world, store, item)):
        finish(world, store, item)


def _dependents(store: Store, owner: Object) -> list[Object]:
    return [item for kind in BY_KIND for item in store.each(kind) if owns(owner, item)]


def _check_type(resource: Resource, version: str, kind: str) -> None:
    cannot = f'{kind} in version "{version}" cannot be handled as a {resource.kind}'
    if version != resource.group_version:
        why = f'no kind "{kind}" is registered for version "{version}"'
        raise bad_request(f'{cannot}: {why} in scheme "pkg/runtime/scheme.go:111"')
    if kind != resource.kind:
        wanted = f"{resource.group.partition('.')[0] or 'core'}.{resource.kind}"
        raise bad_request(f"{cannot}: converting (v1.{kind}) to ({wanted}): unknown conversion")


def _check_home(store: Store, target: Target, metadata: Object) -> None:
    resource, namespace, name = target.resource, target.namespace, metadata.get("name", "")
    if metadata.setdefault("namespace", namespace) != namespace:
        raise bad_request(
            "the namespace of the provided object does not match the namespace sent on the request"
        )
    if dig(existing(store, "Namespace", "", namespace), "status.phase") == "Terminating":
        text = (
            f'{resource.grouped()} "{name}" is forbidden: unable to create new content in '
            f"namespace {namespace} because it is being terminated"
        )
        why = f"namespace {namespace} is being terminated"
        cause = {"reason": "NamespaceTerminating", "message": why, "field": "metadata.namespace"}
        raise StatusError(403, "Forbidden", text, details(resource, name, causes=[cause]))
