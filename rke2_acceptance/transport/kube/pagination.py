"""Reads a Kubernetes list page by page and merges the pages."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.queries.kube.lists import LIST_CHANGED_MESSAGE, PAGE_SIZE, PageCursor
from rke2_acceptance.queries.kube.model import ListMetadata
from rke2_acceptance.queries.results import ParseError
from rke2_acceptance.transport.errors import ResponseTooLargeError, TransportError

if TYPE_CHECKING:
    from collections.abc import Callable

SLIM_LIST_SIZE_FACTOR: Final = 64
"""A slim list may be this many times the read cap: 1 GiB, or about 60,000 pods."""

_HTTP_GONE: Final = 410
_PAGINATION_KEYS: Final = ("continue", "remainingItemCount")
# A page is parsed here only if it may contain the key "continue", in any JSON encoding.
_CONTINUE_KEY_MARKERS: Final = (b'"continue"', b"\\u006", b"\\u007", b"\0")
_LIST_PATH_PATTERN = re.compile(
    r"/(?:api/v1|apis/[^/?]+/[^/?]+)/(?:namespaces/[^/?]+/)?[^/?]+(?:\?.*)?"
)


def fetch_all_pages(
    fetch: Callable[[str, int], tuple[int, bytes]], path: str, max_bytes: int, *, slim: bool = False
) -> tuple[int, bytes]:
    """Return the HTTP status and body for `path`, merging all pages if it is a list.

    The pages together may have `max_bytes` bytes, and `fetch` is called with a path and the bytes
    that remain. With `slim`, fields that no gate checks are dropped, and the list may be longer.

    Raises:
        TransportError: The list changed while it was read, or it is too long.
    """
    if not _LIST_PATH_PATTERN.fullmatch(path) or re.search(r"[?&](?:limit|watch)=", path):
        return fetch(path, max_bytes)
    paged_path = f"{path}{'&' if '?' in path else '?'}limit={PAGE_SIZE}"
    status, body = fetch(paged_path, max_bytes)
    may_have_more = status == 200 and any(marker in body for marker in _CONTINUE_KEY_MARKERS)
    first_page = _parse_page(body, slim=slim) if may_have_more else None
    if first_page is None or not _get_continue_token(first_page):
        return status, body
    cursor = PageCursor(paged_path)
    _advance(cursor, first_page)
    items = list(first_page["items"])
    size = len(body)
    max_total_bytes = max_bytes * SLIM_LIST_SIZE_FACTOR if slim else max_bytes
    while cursor.path:
        status, body = fetch(cursor.path, min(max_bytes, max_total_bytes - size))
        if status == _HTTP_GONE:
            raise TransportError(LIST_CHANGED_MESSAGE)
        if status != 200:
            return status, body
        size += len(body)
        if size > max_total_bytes:
            raise ResponseTooLargeError
        page = _parse_page(body, slim=slim)
        if page is None:
            raise TransportError("a page of the list cannot be read")
        _advance(cursor, page)
        items += page["items"]
    metadata = {
        key: value for key, value in first_page["metadata"].items() if key not in _PAGINATION_KEYS
    }
    return 200, json.dumps({**first_page, "metadata": metadata, "items": items}).encode()


def _advance(cursor: PageCursor, page: dict[str, Any]) -> None:
    """Move the cursor past the page, or raise `TransportError` if it does not fit the others."""
    version = str(page["metadata"].get("resourceVersion"))
    try:
        cursor.advance(ListMetadata(_get_continue_token(page), version))
    except ParseError as error:
        raise TransportError(str(error)) from None


def _parse_page(body: bytes, *, slim: bool) -> dict[str, Any] | None:
    """Return the page as a JSON object, or None if it is not a Kubernetes list."""
    try:
        document = json.loads(body, object_hook=_drop_unused_fields if slim else None)
    except (ValueError, RecursionError):
        return None
    if not isinstance(document, dict) or not isinstance(document.get("items"), list):
        return None
    return document if isinstance(document.get("metadata"), dict) else None


def _drop_unused_fields(item: dict[str, Any]) -> dict[str, Any]:
    """Return the JSON object without the bulky fields that no gate checks."""
    for key in ("managedFields", "projected", "kubectl.kubernetes.io/last-applied-configuration"):
        item.pop(key, None)
    if "image" in item and "name" in item:
        container_keys = ("name", "image", "ready", "state", "lastState", "restartCount")
        return {key: item[key] for key in container_keys if key in item}
    return item


def _get_continue_token(page: dict[str, Any]) -> str:
    """Return the token for the next page of a Kubernetes list, or "" on the last page."""
    token = page["metadata"].get("continue")
    return token if isinstance(token, str) else ""
