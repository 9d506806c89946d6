"""Lists of the Kubernetes API, in pages of one consistent snapshot."""

import json
from base64 import urlsafe_b64encode
from weakref import WeakKeyDictionary

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, get_object_key
from rke2_acceptance.lab.api.paths import RequestTarget
from rke2_acceptance.lab.api.responses import (
    ApiResponse,
    StatusError,
    bad_request_error,
    build_json_response,
)
from rke2_acceptance.lab.api.selectors import list_matching_objects

_MAX_CONTINUE_TOKENS = 64
_TOKEN_EXPIRED_MESSAGE = (
    "The provided continue parameter is too old to display a consistent list result. You can start "
    "a new list without the continue parameter, or use the continue token in this response to "
    "retrieve the remainder of the results. Continuing with the provided token results in an "
    "inconsistent list - objects that were created, modified, or deleted between the time the "
    "first chunk was returned and now may show up in the list."
)
# What is left of lists that somebody reads page by page, by token, as it was at the first page.
_REMAINING_ITEMS_BY_TOKEN: WeakKeyDictionary[
    ObjectStore, dict[str, tuple[int, list[KubeObject]]]
] = WeakKeyDictionary()


def handle_list_request(store: ObjectStore, target: RequestTarget) -> ApiResponse:
    """The list, or the page of it that is asked for."""
    token, limit = target.get_parameter("continue"), target.get_parameter("limit") or "0"
    selectors = target.get_parameter("labelSelector"), target.get_parameter("fieldSelector")
    known, resource = _REMAINING_ITEMS_BY_TOKEN.setdefault(store, {}), target.resource
    if not limit.isdigit():
        raise bad_request_error(f'strconv.ParseInt: parsing "{limit}": invalid syntax')
    if token and not token.startswith("eyJ2"):  # `{"v` in base64
        why = "continue key is not valid: illegal base64 data at input byte 0"
        raise bad_request_error(f"invalid continue token: {why}")
    if token and token not in known:
        raise StatusError(410, "Expired", _TOKEN_EXPIRED_MESSAGE)
    if token:
        version, items = known[token]
    else:
        version, items = (
            store.version,
            list_matching_objects(store, resource.kind, target.namespace, *selectors),
        )
        if target.get_parameter("watch").lower() in {"true", "1"}:
            # A server may end a watch at any time: this one does after what is there.
            events = (json.dumps({"type": "ADDED", "object": item}) + "\n" for item in items)
            return ApiResponse(200, "".join(events))
    metadata: KubeObject = {"resourceVersion": str(version)}
    if 0 < (size := int(limit)) < len(items):
        items, left = items[:size], items[size:]
        start = "/".join(get_object_key(left[0])[1:]) + "\0"
        plain = json.dumps({"v": "meta.k8s.io/v1", "rv": version, "start": start})
        metadata["continue"] = urlsafe_b64encode(plain.encode()).decode().rstrip("=")
        known[metadata["continue"]] = version, left
        if len(known) > _MAX_CONTINUE_TOKENS:
            del known[next(iter(known))]
        if not any(selectors):
            metadata["remainingItemCount"] = len(left)
    head = {"kind": f"{resource.kind}List", "apiVersion": resource.group_version}
    # Items of a typed list carry neither kind nor version on the wire.
    bare = [{key: value for key, value in item.items() if key not in head} for item in items]
    return build_json_response(200, {**head, "metadata": metadata, "items": bare})


def expire_continue_tokens(store: ObjectStore) -> None:
    """Let no token hold any more, as after etcd was compacted."""
    _REMAINING_ITEMS_BY_TOKEN.pop(store, None)
