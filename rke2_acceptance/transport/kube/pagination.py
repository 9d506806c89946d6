"""A list of the API, read page by page and put together again."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from rke2_acceptance.transport.errors import ResponseTooLargeError, TransportError

if TYPE_CHECKING:
    from collections.abc import Callable

PAGE_SIZE: Final = 500
"""Objects of one page: kubectl's own chunk size."""
SLIM_LIST_SIZE_FACTOR: Final = 64
"""A slim list may be so many read caps long: 1 GiB, some 60,000 pods."""

_LIST_CHANGED_MESSAGE: Final = "the list changed while it was read"
_HTTP_GONE: Final = 410
_PAGINATION_KEYS: Final = ("continue", "remainingItemCount")
# Only a page that may have this key, in whatever spelling of JSON, is worth parsing here.
_CONTINUE_KEY_MARKERS: Final = (b'"continue"', b"\\u006", b"\\u007", b"\0")
_LIST_PATH_PATTERN = re.compile(
    r"/(?:api/v1|apis/[^/?]+/[^/?]+)/(?:namespaces/[^/?]+/)?[^/?]+(?:\?.*)?"
)


def fetch_all_pages(
    fetch: Callable[[str, int], tuple[int, bytes]], path: str, max_bytes: int, *, slim: bool = False
) -> tuple[int, bytes]:
    """Status and body of the answer to `path`; a list is complete, whatever its length.

    All pages together may have `max_bytes` bytes, and `fetch` is told what is left. A `slim` list loses
    what no gate judges. One that changes meanwhile, or is too long, is a `TransportError`.
    """
    if not _LIST_PATH_PATTERN.fullmatch(path) or re.search(r"[?&](?:limit|watch)=", path):
        return fetch(path, max_bytes)
    paged = f"{path}{'&' if '?' in path else '?'}limit={PAGE_SIZE}"
    status, body = fetch(paged, max_bytes)
    more = status == 200 and any(sign in body for sign in _CONTINUE_KEY_MARKERS)
    first = _parse_page(body, slim=slim) if more else None
    if first is None or not (token := _get_continue_token(first)):
        return status, body
    items, seen, size = list(first["items"]), {token}, len(body)
    most = max_bytes * SLIM_LIST_SIZE_FACTOR if slim else max_bytes
    while token:
        status, body = fetch(
            f"{paged}&continue={quote(token, safe='')}", min(max_bytes, most - size)
        )
        if status == _HTTP_GONE:
            raise TransportError(_LIST_CHANGED_MESSAGE)
        if status != 200:
            return status, body
        size += len(body)
        if size > most:
            raise ResponseTooLargeError
        page = _parse_page(body, slim=slim)
        if page is None:
            raise TransportError("a page of the list cannot be read")
        if page["metadata"].get("resourceVersion") != first["metadata"].get("resourceVersion"):
            raise TransportError(_LIST_CHANGED_MESSAGE)
        items += page["items"]
        token = _get_continue_token(page)
        if token in seen:
            raise TransportError("the list never ends: a page was given twice")
        seen.add(token)
    kept = {key: each for key, each in first["metadata"].items() if key not in _PAGINATION_KEYS}
    return 200, json.dumps({**first, "metadata": kept, "items": items}).encode()


def _parse_page(body: bytes, *, slim: bool) -> dict[str, Any] | None:
    try:
        document = json.loads(body, object_hook=_drop_unused_fields if slim else None)
    except (ValueError, RecursionError):
        return None
    if not isinstance(document, dict) or not isinstance(document.get("items"), list):
        return None
    return document if isinstance(document.get("metadata"), dict) else None


def _drop_unused_fields(item: dict[str, Any]) -> dict[str, Any]:
    for key in ("managedFields", "projected", "kubectl.kubernetes.io/last-applied-configuration"):
        item.pop(key, None)
    if "image" in item and "name" in item:
        kept = ("name", "image", "ready", "state", "lastState", "restartCount")
        return {key: item[key] for key in kept if key in item}
    return item


def _get_continue_token(page: dict[str, Any]) -> str:
    token = page["metadata"].get("continue")
    return token if isinstance(token, str) else ""
