"""Reads a long list of objects page by page, so that only one page is in memory at a time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast
from urllib.parse import quote

from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import decode_page
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.kube.model import ListMetadata, StructT
    from rke2_acceptance.queries.prefetch import BatchClient
    from rke2_acceptance.queries.requests import Client, Result

PAGE_SIZE: Final = 500
"""The number of objects per page, which is kubectl's default chunk size."""
LIST_CHANGED_MESSAGE: Final = "the list changed while it was read"
_MAX_PAGES: Final = 2000


class PageCursor:
    """Follows the pages of one list, and verifies that they belong together.

    Attributes:
        path: The path of the page to read next, or None after the last page.
    """

    def __init__(self, first_path: str) -> None:
        self.path: str | None = first_path
        self._first_path = first_path
        self._resource_version = ""
        self._tokens: set[str] = set()

    def advance(self, metadata: ListMetadata) -> None:
        """Move past the page that has this metadata.

        Raises:
            ParseError: The page is of another version of the list, or the list has no end.
        """
        if self._tokens and metadata.resource_version != self._resource_version:
            raise ParseError(LIST_CHANGED_MESSAGE)
        if metadata.token in self._tokens:
            raise ParseError("the list never ends: a page was returned twice")
        if len(self._tokens) >= _MAX_PAGES:
            raise ParseError(f"the list never ends: it has more than {_MAX_PAGES} pages")
        self._resource_version = metadata.resource_version
        self._tokens.add(metadata.token)
        token = quote(metadata.token, safe="")
        self.path = f"{self._first_path}&continue={token}" if token else None


def request_list(cluster: Cluster, path: str) -> KubeGet:
    """Return the request for the first page of a list."""
    return KubeGet(f"{path}?limit={PAGE_SIZE}", cluster.limits.kubectl)


def read_pages(client: Client, result: Result, kind: type[StructT]) -> Iterator[StructT]:
    """Yield the objects of a list, starting with its first page. Later pages are not cached.

    Raises:
        InconclusiveError: A page could not be read.
    """
    first_request = cast("KubeGet", result.request)
    cursor = PageCursor(first_request.path)

    def parse(text: str) -> list[StructT]:
        page = decode_page(text, kind)
        cursor.advance(page.metadata)
        return page.items

    yield from objects.parse_response(result, parse)
    while cursor.path:
        request = KubeGet(cursor.path, first_request.limit)
        yield from objects.parse_response(cast("BatchClient", client).send_uncached(request), parse)
