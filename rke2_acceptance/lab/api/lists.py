"""List requests of the Kubernetes API, paginated over one consistent snapshot."""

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
# The remaining items of each paginated list by continue token, as of its first page.
_REMAINING_ITEMS_BY_TOKEN: WeakKeyDictionary[
    ObjectStore, dict[str, tuple[int, list[KubeObject]]]
] = WeakKeyDictionary()


def handle_list_request(store: ObjectStore, target: RequestTarget) -> ApiResponse:
    """Return the response with the requested list, or the requested page of it."""
    token, limit = target.get_parameter("continue"), target.get_parameter("limit") or "0"
    selectors = target.get_parameter("labelSelector"), target.get_parameter("fieldSelector")
    remaining_by_token, resource = _REMAINING_ITEMS_BY_TOKEN.setdefault(store, {}), target.resource
    if not limit.isdigit():
        raise bad_request_error(f'strconv.ParseInt: parsing "{limit}": invalid syntax')
    if token and not token.startswith("eyJ2"):  # `{"v` in base64
        message = "continue key is not valid: illegal base64 data at input byte 0"
        raise bad_request_error(f"invalid continue token: {message}")
    if token and token not in remaining_by_token:
        raise StatusError(410, "Expired", _TOKEN_EXPIRED_MESSAGE)
    if token:
        version, items = remaining_by_token[token]
    else:
        version, items = (
            store.version,
            list_matching_objects(store, resource.kind, target.namespace, *selectors),
        )
        if target.get_parameter("watch").lower() in {"true", "1"}:
            # A server may end a watch at any time. This one ends it after the existing objects.
            events = (json.dumps({"type": "ADDED", "object": item}) + "\n" for item in items)
            return ApiResponse(200, "".join(events))
    metadata: KubeObject = {"resourceVersion": str(version)}
    if 0 < (size := int(limit)) < len(items):
        items, remaining = items[:size], items[size:]
        start = "/".join(get_object_key(remaining[0])[1:]) + "\0"
        token_json = json.dumps({"v": "meta.k8s.io/v1", "rv": version, "start": start})
        metadata["continue"] = urlsafe_b64encode(token_json.encode()).decode().rstrip("=")
        remaining_by_token[metadata["continue"]] = version, remaining
        if len(remaining_by_token) > _MAX_CONTINUE_TOKENS:
            del remaining_by_token[next(iter(remaining_by_token))]
        if not any(selectors):
            metadata["remainingItemCount"] = len(remaining)
    head = {"kind": f"{resource.kind}List", "apiVersion": resource.group_version}
    # Items of a typed list carry neither kind nor version on the wire.
    untyped_items = [
        {key: value for key, value in item.items() if key not in head} for item in items
    ]
    return build_json_response(200, {**head, "metadata": metadata, "items": untyped_items})


def expire_continue_tokens(store: ObjectStore) -> None:
    """Invalidate all continue tokens of the store, as an etcd compaction does."""
    _REMAINING_ITEMS_BY_TOKEN.pop(store, None)
