"""One check's look at the cluster: findings, remarks, counters, and what is accepted."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from rke2_acceptance.asking.answers import Unknown, excerpt, succeeded
from rke2_acceptance.asking.findings import Findings, decide, require_none
from rke2_acceptance.asking.kube import kubectl, objects
from rke2_acceptance.asking.requests import Asker, HostCommand, KubeGet
from rke2_acceptance.inventory.text import shown
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.health.questions import LISTS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Cluster, Node


@dataclass(frozen=True, slots=True)
class Finding:
    """Where, what is seen and what to do; a remark leaves the check green."""

    where: str
    seen: str
    then: str = ""
    remark: bool = False

    def __str__(self) -> str:
        where = "" if self.seen.startswith(self.where) else f"{self.where}: "
        return shown(where + self.seen + (f"; next: {self.then}" if self.then else ""), 600)


Found: TypeAlias = "Iterator[Finding | Unknown]"
_TOLD: Final = 50
_items = lru_cache(maxsize=len(LISTS))(kubectl.items)


def at(item: Any, path: str, default: Any = None) -> Any:
    """The field `status.phase` of an object; the API leaves out what is empty."""
    for key in path.split("."):
        item = item.get(key)
        if item is None:
            return default
    return item


def named(item: Any) -> str:
    """`namespace/name`, or the name of what has no namespace."""
    return "/".join(filter(None, (at(item, "metadata.namespace"), item["metadata"]["name"])))


def quietly(where: str, found: Found) -> Found:
    """What cannot be asked or read of one place hides nothing of the others."""
    try:
        yield from found
    except Undecided as undecided:
        yield Unknown(str(undecided))
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as error:
        yield Unknown(f"{where}: its answer cannot be read ({excerpt(repr(error))}); ask by hand")


@dataclass(frozen=True, slots=True)
class Look:
    """What a check works with.

    Attributes:
        check: its id.
        now: when the batch was answered.
        facts: go into its line of the log; `earlier` are those of its last one.
        growth: of a counter with this name and value, in the last 24 hours.
    """

    cluster: Cluster
    asker: Asker
    check: str
    now: datetime
    facts: dict[str, Any]
    earlier: Mapping[str, Any]
    growth: Callable[[str, int], int]

    def text(self, node: Node, command: str) -> str:
        """What a command prints there.

        Raises:
            Undecided: it did not succeed.
        """
        request = HostCommand(node.name, command, self.cluster.limits.command)
        return succeeded(self.asker.ask([request])[request]).text

    def request(self, name: str) -> KubeGet:
        """That for one of `LISTS`."""
        return objects.listing(self.cluster, LISTS[name])

    def items(self, name: str) -> list[Any]:
        """The objects of one of `LISTS`.

        Raises:
            Undecided: the API did not give them.
        """
        return objects.got(self.asker.ask([self.request(name)])[self.request(name)], _items)

    def grown(self, name: str, value: int) -> int:
        """Record a counter; by how much it has grown in the last 24 hours."""
        self.facts.setdefault("counters", []).append([name, value])
        return self.growth(name, value)

    def as_a_gate(self, where: str, judge: Callable[[], Findings]) -> Found:
        """What a gate's judgement finds; its place is the node that it names first."""
        try:
            for each in judge():
                names = [node.name for node in self.cluster.nodes if node.name in each]
                yield Finding(
                    min(names, key=lambda e: (each.index(e), -len(e)), default=where), each
                )
        except Undecided as undecided:
            yield Unknown(str(undecided))

    def on_each(self, nodes: Iterable[Node], judge: Callable[[Look, Node], Found]) -> Found:
        """What is found of these nodes."""
        for node in nodes:
            yield from quietly(node.name, judge(self, node))

    def require(self, *parts: Found) -> None:
        """Nothing but remarks may be found.

        Raises:
            DoesNotHold: something is, and nobody has accepted it.
            Undecided: nothing is, but something could not be asked.
        """
        found = [each for part in parts for each in quietly("the cluster", part)]
        judged = [
            self._accepted(each) for each in dict.fromkeys(found) if isinstance(each, Finding)
        ]
        for name, remark in (("remarks", True), ("findings", False)):
            if told := [str(each) for each in judged if each.remark is remark]:
                more = [f"and {len(told) - _TOLD} more"] if told[_TOLD:] else []
                self.facts[name] = told[:_TOLD] + more
        unknown = [each.reason for each in found if isinstance(each, Unknown)]
        require_none(decide(self.facts.get("findings", ()), unknown))

    def _accepted(self, found: Finding) -> Finding:
        known = [
            e
            for e in self.cluster.accepted
            if e.check == self.check and fnmatchcase(found.where, e.object)
        ]
        if found.remark or not known:
            return found
        last = max(known, key=lambda each: each.until)
        lasts = self.now.date() <= last.until
        seen = f"{found.seen} ({'' if lasts else 'was '}accepted by {last.who} until {last.until})"
        return Finding(found.where, seen, "" if lasts else found.then, lasts)
