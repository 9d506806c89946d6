"""A question: a method that yields what it asks, and gets the answers in the same shape.

    @question
    def uptimes(self) -> Asking[dict[str, str]]:
        answers = yield {n.name: self.command_on(n.name, "uptime -s") for n in self.cluster.nodes}
        return {name: succeeded(answer).text for name, answer in answers.items()}

What the first `yield` asks is part of the phase's batch and of `--plan`. A shape is a request,
None, another such generator (it stands for its result), or a list, tuple or dict of shapes.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Generator
from contextlib import suppress
from dataclasses import dataclass
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Generic,
    ParamSpec,
    TypeAlias,
    TypeVar,
    cast,
    overload,
)

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.not_queried import NotQueried
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import Unknown

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Client, Request, Result

P = ParamSpec("P")
T = TypeVar("T")
ObserverT = TypeVar("ObserverT", bound="Observer")
Query: TypeAlias = Generator[Any, Any, T]


class DryRunClient(ABC):
    """An asker that writes down what it is asked, for plans. Its questions give `NotQueried`."""

    @abstractmethod
    def expect(self, requests: Sequence[Request], /) -> Mapping[Request, Result]:
        """Write down what may be asked next, as far as the answers call for it."""


@dataclass(frozen=True, slots=True)
class Observer:
    """One noun of the cluster. Subclasses hold questions."""

    cluster: Cluster
    client: Client

    def command_on(self, host: str, command: str) -> HostCommand:
        """That command on that host, with the usual limit."""
        return HostCommand(host, command, self.cluster.limits.command)

    def observer_for(self, observer_type: type[ObserverT]) -> ObserverT:
        """Another noun of the same cluster."""
        return observer_type(self.cluster, self.client)

    def or_placeholder(self, read: Callable[[], T], placeholder: T) -> T:
        """What decides the next `yield`; in a plan, where nothing answers, what stands for it."""
        return placeholder if isinstance(self.client, DryRunClient) else read()


@dataclass(frozen=True, slots=True)
class Uncached:
    """A shape that is asked again, with all else of its round, although it was answered."""

    shape: Any


def or_unknown(subquery: Query[T]) -> Query[T | Unknown]:
    """Its result, or why that is unknown: for parts that must not hide the others."""
    try:
        return (yield from subquery)
    except InconclusiveError as undecided:
        return Unknown(str(undecided))


def by_request(requests: Iterable[Request]) -> dict[Request, Request]:
    """The shape whose answers are looked up by their requests."""
    return {each: each for each in requests}


def _iterate_rounds(
    shape: Any, *, refresh: bool = False
) -> Generator[dict[Request, bool], Any, Any]:
    """Yield each round's requests, and whether anew; return the answers in that shape."""
    if isinstance(shape, Uncached):
        return (yield from _iterate_rounds(shape.shape, refresh=True))
    if isinstance(shape, dict):
        return dict(zip(shape, (yield from _merge_rounds(shape.values(), refresh)), strict=True))
    if isinstance(shape, list | tuple):
        return type(shape)((yield from _merge_rounds(shape, refresh)))
    if not isinstance(shape, Generator):
        return None if shape is None else (yield {shape: refresh})[shape]
    resume: Callable[[Any], Any] = shape.send
    given: Any = None
    while True:
        try:
            wanted = resume(given)
        except StopIteration as end:
            return end.value
        try:
            resume, given = shape.send, (yield from _iterate_rounds(wanted, refresh=refresh))
        except InconclusiveError as undecided:
            resume, given = shape.throw, undecided


def _merge_rounds(
    shapes: Iterable[Any], refresh: bool
) -> Generator[dict[Request, bool], Any, list[Any]]:
    """All in step, so that a hundred nodes cost the round trips of one."""
    running = dict(enumerate(_iterate_rounds(each, refresh=refresh) for each in shapes))
    results, answers = [None] * len(running), None
    while True:
        wanted: dict[Request, bool] = {}
        for place, rounds in list(running.items()):
            try:
                for request, again in rounds.send(answers).items():
                    wanted[request] = again or wanted.get(request, False)
            except StopIteration as end:
                results[place] = end.value
                del running[place]
        if not running:
            return results
        answers = yield wanted


def run_query(client: Client, steps: Query[T], *, refresh: bool = False) -> T:
    """Ask, round by round, and read; `refresh` is for the first round.

    Raises:
        InconclusiveError: something needed could not be asked or understood.
    """
    rounds = _iterate_rounds(steps)
    try:
        answers = _send_round(
            client, {each: refresh or again for each, again in next(rounds).items()}
        )
        while not isinstance(client, DryRunClient):
            answers = _send_round(client, rounds.send(answers))
    except StopIteration as end:
        return cast("T", end.value)
    except InconclusiveError:
        if not isinstance(client, DryRunClient):
            raise
        return cast("T", NotQueried())
    # What a reader makes of blank answers says nothing, its failures neither.
    with suppress(Exception):
        while True:
            answers = client.expect(list(rounds.send(answers)))
    return cast("T", NotQueried())


def _send_round(client: Client, requests: Mapping[Request, bool]) -> Mapping[Request, Result]:
    return (client.refresh if any(requests.values()) else client.send)(list(requests))


class QueryMethod(Generic[ObserverT, P, T]):
    """What `@query` makes of an observer's method."""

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
        """What it asks first, without asking."""
        nobody = self.owner(cluster, cast("Client", None))
        with suppress(InconclusiveError):
            return list(next(_iterate_rounds(self.method(nobody, *args, **kwargs)), ()))
        return []


query = QueryMethod


@dataclass(frozen=True, slots=True)
class BoundQueryMethod(Generic[ObserverT, P, T]):
    """A question of one observer. It raises `InconclusiveError` for what cannot be asked or understood."""

    definition: QueryMethod[ObserverT, P, T]
    observer: ObserverT

    def subquery(self, *args: P.args, **kwargs: P.kwargs) -> Query[T]:
        """As a part of what another question yields."""
        return self.definition.method(self.observer, *args, **kwargs)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Ask, or take from the batch, and read."""
        return run_query(self.observer.client, self.subquery(*args, **kwargs))

    def refresh(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Ask anew, whatever the batch knows."""
        return run_query(self.observer.client, self.subquery(*args, **kwargs), refresh=True)

    def polling(self) -> Callable[P, T]:
        """For waits: the first call takes from the batch, every later one asks anew."""
        first: list[Callable[P, T]] = [self]

        def sample(*args: P.args, **kwargs: P.kwargs) -> T:
            return (first.pop() if first else self.refresh)(*args, **kwargs)

        return sample
