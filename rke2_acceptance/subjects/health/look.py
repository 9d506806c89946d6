"""One check's look at the cluster: findings, remarks, counters, and what is accepted."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar

from rke2_acceptance.asking.answers import Unknown, excerpt
from rke2_acceptance.asking.findings import Finding, Findings, decide, require_none
from rke2_acceptance.asking.host.replies import reasons
from rke2_acceptance.asking.question import Observer
from rke2_acceptance.inventory.text import shown
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.health.objects import Listed, Lists, row

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Node


class Remark(Finding):
    """A finding that leaves the check green."""


Found: TypeAlias = "Iterator[Finding | tuple[str, Finding] | Unknown]"
"""The inventory accepts a finding by its place: its `where`, unless it comes behind another."""
_TOLD: Final = 50
_SHOWN: Final = 600
T = TypeVar("T")


def quietly(where: str, found: Found) -> Found:
    """What cannot be asked or read of one place hides nothing of the others."""
    try:
        yield from found
    except Undecided as undecided:
        yield Unknown(str(undecided))
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as error:
        rows, then = [excerpt(repr(error))], "the report has all it said"
        yield Unknown(Finding("its answer cannot be read", where=where, rows=rows, look=then))


@dataclass(frozen=True, slots=True)
class Look(Observer):
    """What a check works with.

    Attributes:
        check: its id.
        now: when the batch was answered.
        facts: go into its line of the log; `earlier` are those of its last one.
        growth: of a counter with this name and value, in the last 24 hours.
    """

    check: str
    now: datetime
    facts: dict[str, Any]
    earlier: Mapping[str, Any]
    growth: Callable[[str, int], int]

    def items(self, listed: Listed, kind: type[T]) -> Iterator[T]:
        """The objects of a list, one by one: what was found before an unreadable one counts."""
        return (row(each, kind) for each in self.beside(Lists).items(listed))

    def grown(self, name: str, value: int) -> int:
        """Record a counter; by how much it has grown in the last 24 hours."""
        return self.growth(name, value)

    def as_a_gate(self, where: str, judge: Callable[[], Findings]) -> Found:
        """What a gate's judgement finds; its place is the node that it names first."""
        try:
            for each in map(Finding, judge()):
                text = each.removesuffix(each.look)
                names = [node.name for node in self.cluster.nodes if node.name in text]
                place = min(names, key=lambda e: (text.index(e), -len(e)), default=where)
                yield place, Finding(each, where=each.where or place)
        except Undecided as undecided:
            yield Unknown(str(undecided))

    def on_each(self, nodes: Iterable[Node], judge: Callable[[Look, Node], Found]) -> Found:
        """What is found of these nodes."""
        for node in nodes:
            yield from quietly(node.name, judge(self, node))

    def require(self, *parts: Found) -> None:
        """Nothing but remarks may be found."""
        found = [each for part in parts for each in quietly("the cluster", part)]
        judged = [self._accepted(e) for e in found if not isinstance(e, Unknown)]
        told: dict[type[Finding], list[str]] = {}
        for name, kind in (("remarks", Remark), ("findings", Finding)):
            these = list(dict.fromkeys(each for each in judged if type(each) is kind))
            more = [f"and {len(these) - _TOLD} more"] if these[_TOLD:] else []
            told[kind] = [*these[:_TOLD], *more]
            if these:
                self.facts[name] = [shown(each, _SHOWN) for each in told[kind]]
        require_none(decide(told[Finding], reasons(*found)))

    def _accepted(self, placed: Finding | tuple[str, Finding]) -> Finding:
        """Safe to show, whatever names are in it; a remark while the inventory accepts it."""
        place, found = (placed.where, placed) if isinstance(placed, Finding) else placed
        seen, where = shown(found.seen, _SHOWN), shown(found.where, _SHOWN)
        look = "\n".join(shown(step, _SHOWN) for step in found.look.split("\n"))
        kind = Remark if isinstance(found, Remark) else Finding
        rows = [shown(each, _SHOWN) for each in found.rows]
        ours = (each for each in self.cluster.accepted if each.check == self.check)
        if kind is not Remark and (known := [e for e in ours if fnmatchcase(place, e.object)]):
            last = max(known, key=lambda each: each.until)
            if lasts := self.now.date() <= last.until:
                kind, look = Remark, ""
            rows.append(f"{'' if lasts else 'was '}accepted by {last.who} until {last.until}")
        return kind(seen, where=where, right=found.right, look=look, cause=found.cause, rows=rows)
