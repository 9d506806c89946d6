"""Queries, which are generator methods that yield requests and receive their results.

    @query
    def uptimes(self) -> Query[dict[str, str]]:
        results = yield {n.name: self.command_on(n.name, "uptime -s") for n in self.cluster.nodes}
        return {name: require_success(result).text for name, result in results.items()}

A query yields a "shape": a request, None, a subquery, or a list, tuple or dict of shapes. It
receives the same structure, with each request replaced by its result and each subquery by its
return value. The requests of one `yield` form a round and are sent concurrently. Those of the first
round are part of the phase's batch and are listed by `--plan`.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import (
    Any,
    Concatenate,
    Self,
    cast,
    overload,
)

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Client, Request, Result

type Query[T] = Generator[Any, Any, T]
"""The return type of a query: a generator that yields requests and returns a parsed `T`."""


class NotQueried:
    """A placeholder for any value. It is false, empty and equal to everything.

    Its attributes, items, calls and sums return the placeholder itself. This lets a check continue
    to its next query during a dry run. The check's conclusion is meaningless.
    """

    __slots__ = ()

    def __getattr__(self, name: str) -> Self:
        if name.startswith("__"):
            raise AttributeError(name)
        return self

    def __call__(self, *_args: Any, **_kwargs: Any) -> Self:
        """Return the placeholder, so that any method can be called on it."""
        return self

    def __getitem__(self, _key: object) -> Self:
        return self

    def __iter__(self) -> Iterator[Any]:
        return iter(())

    def __len__(self) -> int:
        return 0

    def __add__(self, _other: object) -> Self:
        return self

    __radd__ = __sub__ = __rsub__ = __add__

    def __lt__(self, _other: object) -> bool:
        return False

    __gt__ = __le__ = __ge__ = __lt__

    def __eq__(self, _other: object) -> bool:
        return True

    def __hash__(self) -> int:
        return 0

    def __repr__(self) -> str:
        return "…"

    def __format__(self, _spec: str) -> str:
        return "…"


class DryRunClient(ABC):
    """A client that records requests for `--plan`. Queries that use it return `NotQueried`."""

    @abstractmethod
    def expect(self, requests: Sequence[Request], /) -> Mapping[Request, Result]:
        """Record follow-up requests that a real run may send, depending on earlier results."""


@dataclass(frozen=True, slots=True)
class Observer:
    """The base class for a group of `@query` methods about one component of the cluster.

    Attributes:
        cluster: The inventory of the cluster.
        client: The client that sends the requests.
    """

    cluster: Cluster
    client: Client

    def command_on(self, host: str, command: str, *, is_log: bool = False) -> HostCommand:
        """Return a request that runs `command` on `host` with the default command timeout."""
        return HostCommand(host, command, self.cluster.limits.command, is_log=is_log)

    def observer_for[ObserverT: Observer](self, observer_type: type[ObserverT]) -> ObserverT:
        """Return an observer of another type that uses the same cluster and client."""
        return observer_type(self.cluster, self.client)

    def or_placeholder[T](self, read: Callable[[], T], placeholder: T) -> T:
        """Return the result of `read()`, or `placeholder` during a dry run.

        Use this for a value that the next `yield` depends on, because a dry run has no results to
        compute it from.
        """
        return placeholder if isinstance(self.client, DryRunClient) else read()


@dataclass(frozen=True, slots=True)
class Uncached:
    """A wrapper for a yielded shape that makes its whole round bypass the result cache."""

    shape: Any


def or_unknown[T](subquery: Query[T]) -> Query[T | Unknown]:
    """Run a subquery and return its result, or `Unknown` if it is inconclusive.

    This keeps one inconclusive part of a query from hiding the other parts.
    """
    try:
        return (yield from subquery)
    except InconclusiveError as error:
        return Unknown(str(error))


def by_request(requests: Iterable[Request]) -> dict[Request, Request]:
    """Return a dict to yield, so that the results can be looked up by their requests."""
    return {request: request for request in requests}


def _iterate_rounds(
    shape: Any, *, refresh: bool = False
) -> Generator[dict[Request, bool], Any, Any]:
    """Yield the requests of each round, and return the results in the structure of `shape`.

    Each round maps its requests to whether they must bypass the cache.
    """
    if isinstance(shape, Uncached):
        return (yield from _iterate_rounds(shape.shape, refresh=True))
    if isinstance(shape, dict):
        return dict(zip(shape, (yield from _merge_rounds(shape.values(), refresh)), strict=True))
    if isinstance(shape, list | tuple):
        return type(shape)((yield from _merge_rounds(shape, refresh)))
    if not isinstance(shape, Generator):
        return None if shape is None else (yield {shape: refresh})[shape]
    resume: Callable[[Any], Any] = shape.send
    reply: Any = None
    while True:
        try:
            yielded = resume(reply)
        except StopIteration as stop:
            return stop.value
        try:
            resume, reply = shape.send, (yield from _iterate_rounds(yielded, refresh=refresh))
        except InconclusiveError as error:
            resume, reply = shape.throw, error


def _merge_rounds(
    shapes: Iterable[Any], refresh: bool
) -> Generator[dict[Request, bool], Any, list[Any]]:
    """Advance several shapes in lockstep, yield their merged rounds and return their results.

    As a result, querying a hundred nodes takes as many round trips as querying one.
    """
    running = dict(enumerate(_iterate_rounds(shape, refresh=refresh) for shape in shapes))
    results, round_results = [None] * len(running), None
    while True:
        requests: dict[Request, bool] = {}
        for index, rounds in list(running.items()):
            try:
                for request, bypass_cache in rounds.send(round_results).items():
                    requests[request] = bypass_cache or requests.get(request, False)
            except StopIteration as stop:
                results[index] = stop.value
                del running[index]
        if not running:
            return results
        round_results = yield requests


def run_query[T](client: Client, steps: Query[T], *, refresh: bool = False) -> T:
    """Run a query by sending its requests round by round, and return its result.

    Args:
        client: Sends the requests. With a `DryRunClient`, the result is `NotQueried`.
        steps: The generator of the query.
        refresh: Whether the first round bypasses the result cache.

    Raises:
        InconclusiveError: A required request failed, or its result could not be parsed.
    """
    rounds = _iterate_rounds(steps)
    try:
        results = _send_round(
            client,
            {request: refresh or bypass_cache for request, bypass_cache in next(rounds).items()},
        )
        while not isinstance(client, DryRunClient):
            results = _send_round(client, rounds.send(results))
    except StopIteration as stop:
        return cast("T", stop.value)
    except InconclusiveError:
        if not isinstance(client, DryRunClient):
            raise
        return cast("T", NotQueried())
    # The query now works on placeholder results, so its exceptions are meaningless.
    with suppress(Exception):
        while True:
            results = client.expect(list(rounds.send(results)))
    return cast("T", NotQueried())


def run_queries[T](
    client: Client, queries: Mapping[str, Query[T]], *, refresh: bool = False
) -> dict[str, T]:
    """Run the queries concurrently, and return their results by the same keys."""

    def query_all() -> Query[dict[str, T]]:
        return dict((yield queries))

    return run_query(client, query_all(), refresh=refresh)


def _send_round(client: Client, requests: Mapping[Request, bool]) -> Mapping[Request, Result]:
    """Send the requests of one round, bypassing the cache if any of them requires it."""
    return (client.refresh if any(requests.values()) else client.send)(list(requests))


class QueryMethod[ObserverT: Observer, **P, T]:
    """The descriptor that the `@query` decorator creates from a method of an observer."""

    def __init__(self, method: Callable[Concatenate[ObserverT, P], Query[T]]) -> None:
        self.method, self.__doc__ = method, method.__doc__

    def __set_name__(self, owner: type[ObserverT], name: str) -> None:
        self.owner, self.name = owner, name

    @overload
    def __get__(self, instance: None, owner: type) -> QueryMethod[ObserverT, P, T]: ...

    @overload
    def __get__(self, instance: ObserverT, owner: type) -> BoundQueryMethod[ObserverT, P, T]: ...

    def __get__(self, instance: ObserverT | None, owner: type) -> Any:
        return self if instance is None else BoundQueryMethod(self, instance)

    def first_requests(
        self, cluster: Cluster, /, *args: P.args, **kwargs: P.kwargs
    ) -> list[Request]:
        """Return the requests of the query's first round without sending them."""
        offline_observer = self.owner(cluster, cast("Client", None))
        with suppress(InconclusiveError):
            return list(next(_iterate_rounds(self.method(offline_observer, *args, **kwargs)), ()))
        return []


query = QueryMethod
"""Decorates a method of an `Observer` that yields requests and receives their results.

Calling the method sends the requests, or takes their results from the batch of the phase.
`method.refresh()` sends them again, and `method.subquery()` can be yielded by another query.
"""


@dataclass(frozen=True, slots=True)
class BoundQueryMethod[ObserverT: Observer, **P, T]:
    """A query that is bound to an observer.

    Running it raises `InconclusiveError` if a required request fails or its result cannot be
    parsed.
    """

    definition: QueryMethod[ObserverT, P, T]
    observer: ObserverT

    def subquery(self, *args: P.args, **kwargs: P.kwargs) -> Query[T]:
        """Return the query as a generator that another query can yield."""
        return self.definition.method(self.observer, *args, **kwargs)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Run the query, using the cached results of the current batch where they exist."""
        return run_query(self.observer.client, self.subquery(*args, **kwargs))

    def refresh(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Run the query, bypassing the cache for its first round."""
        return run_query(self.observer.client, self.subquery(*args, **kwargs), refresh=True)

    def polling(self) -> Callable[P, T]:
        """Return a function for polling that uses the cache on its first call only."""
        first: list[Callable[P, T]] = [self]

        def sample(*args: P.args, **kwargs: P.kwargs) -> T:
            return (first.pop() if first else self.refresh)(*args, **kwargs)

        return sample
