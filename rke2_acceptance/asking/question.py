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

from rke2_acceptance.asking.answers import Unknown
from rke2_acceptance.asking.not_asked import NotAsked
from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.inventory.verdicts import Undecided

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from rke2_acceptance.asking.requests import Answer, Asker, Request
    from rke2_acceptance.inventory.cluster import Cluster

P = ParamSpec("P")
T = TypeVar("T")
ObserverT = TypeVar("ObserverT", bound="Observer")
Asking: TypeAlias = Generator[Any, Any, T]


class Draft(ABC):
    """An asker that writes down what it is asked, for plans. Its questions give `NotAsked`."""

    @abstractmethod
    def expect(self, requests: Sequence[Request], /) -> Mapping[Request, Answer]:
        """Write down what may be asked next, as far as the answers call for it."""


@dataclass(frozen=True, slots=True)
class Observer:
    """One noun of the cluster. Subclasses hold questions."""

    cluster: Cluster
    asker: Asker

    def command_on(self, host: str, command: str) -> HostCommand:
        """That command on that host, with the usual limit."""
        return HostCommand(host, command, self.cluster.limits.command)

    def beside(self, other: type[ObserverT]) -> ObserverT:
        """Another noun of the same cluster."""
        return other(self.cluster, self.asker)

    def learn(self, read: Callable[[], T], on_paper: T) -> T:
        """What decides the next `yield`; in a plan, where nothing answers, what stands for it."""
        return on_paper if isinstance(self.asker, Draft) else read()


@dataclass(frozen=True, slots=True)
class Anew:
    """A shape that is asked again, with all else of its round, although it was answered."""

    shape: Any


def maybe(asking: Asking[T]) -> Asking[T | Unknown]:
    """Its result, or why that is unknown: for parts that must not hide the others."""
    try:
        return (yield from asking)
    except Undecided as undecided:
        return Unknown(str(undecided))


def by_request(requests: Iterable[Request]) -> dict[Request, Request]:
    """The shape whose answers are looked up by their requests."""
    return {each: each for each in requests}


def _rounds(shape: Any, *, anew: bool = False) -> Generator[dict[Request, bool], Any, Any]:
    """Yield each round's requests, and whether anew; return the answers in that shape."""
    if isinstance(shape, Anew):
        return (yield from _rounds(shape.shape, anew=True))
    if isinstance(shape, dict):
        return dict(zip(shape, (yield from _together(shape.values(), anew)), strict=True))
    if isinstance(shape, list | tuple):
        return type(shape)((yield from _together(shape, anew)))
    if not isinstance(shape, Generator):
        return None if shape is None else (yield {shape: anew})[shape]
    resume: Callable[[Any], Any] = shape.send
    given: Any = None
    while True:
        try:
            wanted = resume(given)
        except StopIteration as end:
            return end.value
        try:
            resume, given = shape.send, (yield from _rounds(wanted, anew=anew))
        except Undecided as undecided:
            resume, given = shape.throw, undecided


def _together(shapes: Iterable[Any], anew: bool) -> Generator[dict[Request, bool], Any, list[Any]]:
    """All in step, so that a hundred nodes cost the round trips of one."""
    running = dict(enumerate(_rounds(each, anew=anew) for each in shapes))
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


def answered(asker: Asker, asking: Asking[T], *, anew: bool = False) -> T:
    """Ask, round by round, and read; `anew` is for the first round.

    Raises:
        Undecided: something needed could not be asked or understood.
    """
    rounds = _rounds(asking)
    try:
        answers = _ask(asker, {each: anew or again for each, again in next(rounds).items()})
        while not isinstance(asker, Draft):
            answers = _ask(asker, rounds.send(answers))
    except StopIteration as end:
        return cast("T", end.value)
    except Undecided:
        if not isinstance(asker, Draft):
            raise
        return cast("T", NotAsked())
    # What a reader makes of blank answers says nothing, its failures neither.
    with suppress(Exception):
        while True:
            answers = asker.expect(list(rounds.send(answers)))
    return cast("T", NotAsked())


def _ask(asker: Asker, wanted: Mapping[Request, bool]) -> Mapping[Request, Answer]:
    return (asker.refresh if any(wanted.values()) else asker.ask)(list(wanted))


class Question(Generic[ObserverT, P, T]):
    """What `@question` makes of an observer's method."""

    def __init__(self, method: Callable[Concatenate[ObserverT, P], Asking[T]]) -> None:
        self.method, self.__doc__ = method, method.__doc__

    def __set_name__(self, owner: type[ObserverT], name: str) -> None:
        self.owner, self.name = owner, name

    @overload
    def __get__(self, instance: None, owner: type) -> Question[ObserverT, P, T]: ...

    @overload
    def __get__(self, instance: ObserverT, owner: type) -> BoundQuestion[ObserverT, P, T]: ...

    def __get__(self, instance: ObserverT | None, owner: type) -> Any:
        return self if instance is None else BoundQuestion(self, instance)

    def requests(self, cluster: Cluster, /, *args: P.args, **kwargs: P.kwargs) -> list[Request]:
        """What it asks first, without asking."""
        nobody = self.owner(cluster, cast("Asker", None))
        with suppress(Undecided):
            return list(next(_rounds(self.method(nobody, *args, **kwargs)), ()))
        return []


question = Question


@dataclass(frozen=True, slots=True)
class BoundQuestion(Generic[ObserverT, P, T]):
    """A question of one observer. It raises `Undecided` for what cannot be asked or understood."""

    question: Question[ObserverT, P, T]
    observer: ObserverT

    def asking(self, *args: P.args, **kwargs: P.kwargs) -> Asking[T]:
        """As a part of what another question yields."""
        return self.question.method(self.observer, *args, **kwargs)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Ask, or take from the batch, and read."""
        return answered(self.observer.asker, self.asking(*args, **kwargs))

    def again(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Ask anew, whatever the batch knows."""
        return answered(self.observer.asker, self.asking(*args, **kwargs), anew=True)

    def polling(self) -> Callable[P, T]:
        """For waits: the first call takes from the batch, every later one asks anew."""
        first: list[Callable[P, T]] = [self]

        def sample(*args: P.args, **kwargs: P.kwargs) -> T:
            return (first.pop() if first else self.again)(*args, **kwargs)

        return sample
