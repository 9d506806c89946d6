"""Reads long lists of objects page by page, so that only one page's JSON is in memory at a time.

The `get_…` functions decode a list once for all checks. What they return must not be changed.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, Final, cast
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.events import Event
from rke2_acceptance.cluster.queries.kube.model import MetadataPage, Object, Page, decode
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.pods import PodSummary, summarize_pods
from rke2_acceptance.cluster.queries.kube.services import Endpoint, EndpointSlice
from rke2_acceptance.cluster.queries.ownership import is_network_test_namespace
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.model import ListMetadata, Struct
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.cluster.queries.requests import Client, Result

PAGE_SIZE: Final = 500
"""The number of objects per page, which is kubectl's default chunk size."""
LIST_CHANGED_MESSAGE: Final = "the list changed while it was read"
METADATA_ONLY: Final = (
    "Accept",
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
)
"""The header that requests only metadata. It offers no alternative that would include contents."""
_MAX_PAGES: Final = 2000
_LISTS: Final[dict[tuple[Result, type, object], object]] = {}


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


def request_metadata_list(cluster: Cluster, path: str, label_selector: str) -> KubeGet:
    """Return the request for the first page of a list that has only the objects' metadata."""
    query = f"limit={PAGE_SIZE}&labelSelector={quote(label_selector, safe='')}"
    return KubeGet(f"{path}?{query}", cluster.limits.kubectl, headers=(METADATA_ONLY,))


def read_pages[StructT: Struct](
    client: Client, result: Result, kind: type[StructT]
) -> Iterator[StructT]:
    """Yield the objects of a list, starting with its first page. Later pages are not cached.

    Raises:
        InconclusiveError: A page could not be read.
    """
    first_request = cast("KubeGet", result.request)
    cursor = PageCursor(first_request.path)
    page_type: Any = MetadataPage if first_request.headers == (METADATA_ONLY,) else Page

    def parse(text: str) -> list[StructT]:
        page: Page[StructT] = decode(text, page_type[kind])
        cursor.advance(page.metadata)
        return page.items

    yield from objects.parse_response(result, parse)
    while cursor.path:
        request = replace(first_request, path=cursor.path)
        yield from objects.parse_response(cast("BatchClient", client).send_uncached(request), parse)


def get_first_page(ctx: Context, path: str) -> Result:
    """Return the first page of a list. Only this page becomes evidence."""
    request = request_list(ctx.cluster, path)
    return ctx.client.send([request])[request]


def is_kind_absent(ctx: Context, result: Result) -> bool:
    """Return whether the response to a list says that the API does not serve that kind.

    Authorization comes first, so a user without a rule for an absent kind gets 403 and not 404.
    """
    if not isinstance(result, HttpResponse):
        return False
    login = ctx.cluster.api_login
    if objects.is_forbidden(result) and login:
        group = cast("KubeGet", result.request).path.split("/")[2]
        return group not in login.groups
    return result.status == 404


def get_objects[ObjectT: Object](ctx: Context, kind: type[ObjectT]) -> list[ObjectT]:
    """Return all objects of a kind."""
    return _read_once(ctx, kind, list)


def get_nodes(ctx: Context) -> dict[str, RegisteredNode]:
    """Return the Node objects by name."""
    return {node.name: node for node in get_objects(ctx, RegisteredNode)}


def get_pods(ctx: Context) -> list[PodSummary]:
    """Return the pods of all namespaces."""
    return _read_once(ctx, PodObject, _summarize_pods)


def get_endpoints(ctx: Context) -> dict[str, list[Endpoint]]:
    """Return the endpoints of each Service, by `namespace/name`."""
    services: dict[str, list[Endpoint]] = {}
    for item in get_objects(ctx, EndpointSlice):
        name = item.metadata.labels.get("kubernetes.io/service-name")
        services.setdefault(f"{item.metadata.namespace}/{name}", []).extend(item.endpoints or ())
    return services


def get_latest_pod_warnings(ctx: Context) -> dict[str, Event]:
    """Return the latest warning event of each pod that has one, by `namespace/name`."""
    return get_latest_events(ctx, "type=Warning,involvedObject.kind=Pod")


def get_latest_events(ctx: Context, field_selector: str) -> dict[str, Event]:
    """Return the latest matching event of each object that has one, by `namespace/name`."""
    selector = quote(field_selector, safe="")
    path = f"/api/v1/events?limit={PAGE_SIZE}&fieldSelector={selector}"
    request = KubeGet(path, ctx.limits.kubectl)
    return _summarize_once(ctx, ctx.client.send([request])[request], Event, _keep_latest_events)


def _keep_latest_events(events: Iterator[Event]) -> dict[str, Event]:
    """Return the latest event of each object."""
    latest: dict[str, Event] = {}
    for event in events:
        name = str(event.involved_object)
        if event.occurred_at >= latest.get(name, event).occurred_at:
            latest[name] = event
    return latest


def _read_once[ObjectT: Object, T](
    ctx: Context, kind: type[ObjectT], summarize: Callable[[Iterator[ObjectT]], T]
) -> T:
    """Return what `summarize` makes of all objects of a kind."""
    return _summarize_once(ctx, get_first_page(ctx, kind.path), kind, summarize)


def _summarize_once[StructT: Struct, T](
    ctx: Context,
    first_page: Result,
    kind: type[StructT],
    summarize: Callable[[Iterator[StructT]], T],
) -> T:
    """Return what `summarize` makes of a list's objects, which is kept as long as its first page.

    The client is no part of the key, because a speculative run uses another one than the real run.
    """
    key = (first_page, kind, summarize)
    if key not in _LISTS:
        _LISTS[key] = summarize(read_pages(ctx.client, first_page, kind))
        for earlier in list(_LISTS)[:-1]:
            if earlier[1:] == key[1:]:
                del _LISTS[earlier]
    return cast("T", _LISTS[key])


def _summarize_pods(items: Iterator[PodObject]) -> list[PodSummary]:
    """Return the summary of each pod but the network test's. No pod at all is inconclusive."""
    pods = summarize_pods(pod for pod in items if not is_network_test_namespace(pod.namespace))
    if not pods:
        observed = "the API lists no pod, although kube-system always has some"
        raise InconclusiveError(Finding(observed, hint=Diagnose("kubectl get pods -A")))
    return pods
