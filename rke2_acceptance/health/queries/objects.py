"""Reads lists of Kubernetes objects page by page into small structs, once per run."""

from __future__ import annotations

import shlex
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, ClassVar, Final, Generic, Protocol, TypeVar, cast
from urllib.parse import quote

import msgspec

from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Request, Result

LONG_AGO: Final = datetime(1970, 1, 1, tzinfo=UTC)
"""Stands for a missing timestamp, so that a missing one never excuses a bad state."""
_PAGE_SIZE: Final = 500
_MAX_PAGES: Final = 2000
_LISTS: Final[dict[tuple[Result, type], object]] = {}
T = TypeVar("T")


class Struct(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """A part of a Kubernetes object. Fields that are not declared are skipped while decoding."""


class Reference(Struct, frozen=True):
    """The name of an object."""

    name: str = ""
    namespace: str = ""

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}".removeprefix("/")

    def kubectl(self, *arguments: str) -> str:
        """Return the kubectl command with these arguments, followed by the object's name."""
        namespace = ("-n", self.namespace) if self.namespace else ()
        return shlex.join(["kubectl", *namespace, *arguments, self.name])


class Owner(Struct, frozen=True):
    """An owner reference."""

    kind: str = ""
    name: str = ""


class _Write(Struct, frozen=True):
    time: datetime | None = None


class Metadata(Reference, frozen=True):
    """The metadata of an object."""

    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    generation: int = 0
    creation_timestamp: datetime = LONG_AGO
    deletion_timestamp: datetime | None = None
    owner_references: tuple[Owner, ...] = ()
    managed_fields: tuple[_Write, ...] = ()

    @property
    def changed_at(self) -> datetime:
        """Return when the object or its status was last written."""
        return max(
            [self.creation_timestamp, *(write.time or LONG_AGO for write in self.managed_fields)]
        )


class Condition(Struct, frozen=True):
    """A condition in an object's status."""

    type: str
    status: str
    reason: str = ""
    message: str = ""
    last_transition_time: datetime | None = None
    last_update_time: datetime | None = None

    def __str__(self) -> str:
        return ": ".join(filter(None, (f"{self.type}={self.status}", self.reason, self.message)))

    @property
    def since(self) -> datetime:
        """Return when the condition got its status."""
        return self.last_transition_time or LONG_AGO


class Status(Struct, frozen=True):
    """The status of an object."""

    phase: str = ""
    conditions: tuple[Condition, ...] = ()

    def find(self, kind: str, *statuses: str) -> Condition | None:
        """Return the condition of that type, if it has one of the statuses or none is given."""
        condition = next((item for item in self.conditions if item.type == kind), None)
        return condition if condition and (not statuses or condition.status in statuses) else None


class Object(Struct, frozen=True):
    """An object of the list at `path`."""

    path: ClassVar[str]
    metadata: Metadata


StructT = TypeVar("StructT", bound=Struct)
ObjectT = TypeVar("ObjectT", bound=Object)


class _ListMetadata(Struct, frozen=True):
    token: str = msgspec.field(name="continue", default="")


class _Page(Struct, Generic[StructT], frozen=True):
    kind: str
    items: list[StructT]
    metadata: _ListMetadata = _ListMetadata()


class Pager(Protocol):
    """A client that can read the later pages of a list without holding on to them."""

    def send_uncached(self, request: Request) -> Result:
        """Send a request without keeping its result, either for reuse or as evidence."""


def request_list(cluster: Cluster, path: str) -> KubeGet:
    """Return the request for the first page of a list."""
    return KubeGet(f"{path}?limit={_PAGE_SIZE}", cluster.limits.kubectl)


def get_first_page(ctx: HealthContext, path: str) -> Result:
    """Return the first page of a list. Only this page becomes evidence."""
    request = request_list(ctx.cluster, path)
    return ctx.client.send([request])[request]


def get_objects(ctx: HealthContext, kind: type[ObjectT]) -> list[ObjectT]:
    """Return all objects of a kind. The list is shared between checks and must not be changed."""
    return read_once(ctx, kind.path, kind, list)


def read_once(
    ctx: HealthContext, path: str, kind: type[StructT], summarize: Callable[[Iterator[StructT]], T]
) -> T:
    """Return what `summarize` makes of a list's objects, which is kept as long as its first page.

    The client is no part of the key, because a speculative run uses another one than the real run.
    """
    first_page = get_first_page(ctx, path)
    key = (first_page, kind)
    if key not in _LISTS:
        _LISTS[key] = summarize(read_pages(cast("Pager", ctx.client), first_page, kind))
        for earlier in list(_LISTS)[:-1]:
            if earlier[1] is kind:
                del _LISTS[earlier]
    return cast("T", _LISTS[key])


def read_pages(client: Pager, result: Result, kind: type[StructT]) -> Iterator[StructT]:
    """Yield the objects of a list, starting with its first page. One page is held at a time."""
    first = cast("KubeGet", result.request)
    page_type = cast("Any", _Page)[kind]
    tokens: set[str] = set()

    def parse(text: str) -> _Page[StructT]:
        page: _Page[StructT] = decode(text, page_type)
        if not page.kind.endswith("List"):
            raise ParseError("the response is not a list")
        if page.metadata.token in tokens or len(tokens) >= _MAX_PAGES:
            raise ParseError("the list repeats a page or has too many pages")
        return page

    while True:
        page = objects.parse_response(result, parse)
        yield from page.items
        if not (token := page.metadata.token):
            return
        tokens.add(token)
        path = f"{first.path}&continue={quote(token, safe='')}"
        result = client.send_uncached(KubeGet(path, first.limit))


def decode(text: str, kind: type[StructT]) -> StructT:
    """Decode JSON as that type. Go writes some empty values as null, which counts as absent."""
    try:
        try:
            return msgspec.json.decode(text, type=kind)
        except msgspec.ValidationError:
            return msgspec.convert(_drop_nulls(msgspec.json.decode(text)), kind)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ParseError(str(error)) from None


def _drop_nulls(value: object) -> object:
    """Return a copy of a JSON value without the object keys whose value is null."""
    if isinstance(value, dict):
        return {key: _drop_nulls(item) for key, item in value.items() if item is not None}
    return list(map(_drop_nulls, value)) if isinstance(value, list) else value
