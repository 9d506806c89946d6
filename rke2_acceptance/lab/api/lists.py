"""Lists of the Kubernetes API, in pages of one consistent snapshot."""

import json
from base64 import urlsafe_b64encode
from weakref import WeakKeyDictionary

from rke2_acceptance.lab.api.objects import Object, Store, key_of
from rke2_acceptance.lab.api.paths import Target
from rke2_acceptance.lab.api.selectors import selected
from rke2_acceptance.lab.api.statuses import Answer, StatusError, bad_request, document

_KEPT = 64
_EXPIRED = (
    "The provided continue parameter is too old to display a consistent list result. You can start "
    "a new list without the continue parameter, or use the continue token in this response to "
    "retrieve the remainder of the results. Continuing with the provided token results in an "
    "inconsistent list - objects that were created, modified, or deleted between the time the "
    "first chunk was returned and now may show up in the list."
)
# What is left of lists that somebody reads page by page, by token, as it was at the first page.
_LEFT: WeakKeyDictionary[Store, dict[str, tuple[int, list[Object]]]] = WeakKeyDictionary()


def answer(store: Store, target: Target) -> Answer:
    """The list, or the page of it that is asked for."""
    token, limit = target.asked("continue"), target.asked("limit") or "0"
    selectors = target.asked("labelSelector"), target.asked("fieldSelector")
    known, resource = _LEFT.setdefault(store, {}), target.resource
    if not limit.isdigit():
        raise bad_request(f'strconv.ParseInt: parsing "{limit}": invalid syntax')
    if token and not token.startswith("eyJ2"):  # `{"v` in base64
        why = "continue key is not valid: illegal base64 data at input byte 0"
        raise bad_request(f"invalid continue token: {why}")
    if token and token not in known:
        raise StatusError(410, "Expired", _EXPIRED)
    if token:
        version, items = known[token]
    else:
        version, items = store.version, selected(store, resource.kind, target.namespace, *selectors)
        if target.asked("watch").lower() in {"true", "1"}:
            # A server may end a watch at any time: this one does after what is there.
            events = (json.dumps({"type": "ADDED", "object": item}) + "\n" for item in items)
            return Answer(200, "".join(events))
    metadata: Object = {"resourceVersion": str(version)}
    if 0 < (size := int(limit)) < len(items):
        items, left = items[:size], items[size:]
        start = "/".join(key_of(left[0])[1:]) + "\0"
        plain = json.dumps({"v": "meta.k8s.io/v1", "rv": version, "start": start})
        metadata["continue"] = urlsafe_b64encode(plain.encode()).decode().rstrip("=")
        known[metadata["continue"]] = version, left
        if len(known) > _KEPT:
            del known[next(iter(known))]
        if not any(selectors):
            metadata["remainingItemCount"] = len(left)
    head = {"kind": f"{resource.kind}List", "apiVersion": resource.group_version}
    # Items of a typed list carry neither kind nor version on the wire.
    bare = [{key: value for key, value in item.items() if key not in head} for item in items]
    return document(200, {**head, "metadata": metadata, "items": bare})


def forget(store: Store) -> None:
    """Let no token hold any more, as after etcd was compacted."""
    _LEFT.pop(store, None)
