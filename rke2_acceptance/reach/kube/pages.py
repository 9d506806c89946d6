"""A list of the API, read page by page and put together again."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from rke2_acceptance.reach.errors import LinkError, TooMuchError

if TYPE_CHECKING:
    from collections.abc import Callable

PAGE: Final = 500
"""Objects of one page: kubectl's own chunk size."""
LONGER: Final = 64
"""A slim list may be so many read caps long: 1 GiB, some 60,000 pods."""

_CHANGED: Final = "the list changed while it was read"
_GONE: Final = 410
_OF_A_PAGE: Final = ("continue", "remainingItemCount")
# Only a page that may have this key, in whatever spelling of JSON, is worth parsing here.
_MAY_GO_ON: Final = (b'"continue"', b"\\u006", b"\\u007", b"\0")
_LIST = re.compile(r"/(?:api/v1|apis/[^/?]+/[^/?]+)/(?:namespaces/[^/?]+/)?[^/?]+(?:\?.*)?")


def whole(
    ask: Callable[[str, int], tuple[int, bytes]], path: str, cap: int, *, slim: bool = False
) -> tuple[int, bytes]:
    """Status and body of the answer to `path`; a list is complete, whatever its length.

    All pages together may have `cap` bytes, and `ask` is told what is left. A `slim` list loses
    what no gate judges. One that changes meanwhile, or is too long, is a `LinkError`.
    """
    if not _LIST.fullmatch(path) or re.search(r"[?&](?:limit|watch)=", path):
        return ask(path, cap)
    paged = f"{path}{'&' if '?' in path else '?'}limit={PAGE}"
    status, body = ask(paged, cap)
    more = status == 200 and any(sign in body for sign in _MAY_GO_ON)
    first = _list_of(body, slim=slim) if more else None
    if first is None or not (token := _token(first)):
        return status, body
    items, seen, size = list(first["items"]), {token}, len(body)
    most = cap * LONGER if slim else cap
    while token:
        status, body = ask(f"{paged}&continue={quote(token, safe='')}", min(cap, most - size))
        if status == _GONE:
            raise LinkError(_CHANGED)
        if status != 200:
            return status, body
        size += len(body)
        if size > most:
            raise TooMuchError
        page = _list_of(body, slim=slim)
        if page is None:
            raise LinkError("a page of the list cannot be read")
        if page["metadata"].get("resourceVersion") != first["metadata"].get("resourceVersion"):
            raise LinkError(_CHANGED)
        items += page["items"]
        token = _token(page)
        if token in seen:
            raise LinkError("the list never ends: a page was given twice")
        seen.add(token)
    kept = {key: each for key, each in first["metadata"].items() if key not in _OF_A_PAGE}
    return 200, json.dumps({**first, "metadata": kept, "items": items}).encode()


def _list_of(body: bytes, *, slim: bool) -> dict[str, Any] | None:
    try:
        document = json.loads(body, object_hook=_slim if slim else None)
    except (ValueError, RecursionError):
        return None
    if not isinstance(document, dict) or not isinstance(document.get("items"), list):
        return None
    return document if isinstance(document.get("metadata"), dict) else None


def _slim(item: dict[str, Any]) -> dict[str, Any]:
    for key in ("managedFields", "projected", "kubectl.kubernetes.io/last-applied-configuration"):
        item.pop(key, None)
    if "image" in item and "name" in item:
        kept = ("name", "image", "ready", "state", "lastState", "restartCount")
        return {key: item[key] for key in kept if key in item}
    return item


def _token(page: dict[str, Any]) -> str:
    token = page["metadata"].get("continue")
    return token if isinstance(token, str) else ""
