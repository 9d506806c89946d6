"""Parses a printed plan and compares it with the commands that were actually sent."""

import re
from dataclasses import dataclass, replace

_HOST = r"[\w<>-]+"
_SECTION_HEADING = re.compile(r"(?P<name>phase|at the end|[A-Z][\w.-]*)(?:\[\S+\]|:)?  ?\S.*")
_CONDITION_HEADING = re.compile(
    r"  (?P<how>only if .*|repeat until .*|in one batch, .*|already sent .*):"
)
_REQUEST_LINE = re.compile(
    rf"(?: {{2}}| {{6}})(?P<mark>- |! [^:]+: |  )(?P<hosts>{_HOST}(?:, {_HOST})*) (?P<what>[$-].*)"
)


@dataclass(frozen=True)
class Block:
    """Requests that are sent together.

    Attributes:
        section: A gate ID, `phase` for the start of a phase, or `at the end`.
        sent: The requests, as `host $ command` or `bastion -> ...`.
        condition: The heading above the block. It is empty if the block is always sent once.
        group: A number that the blocks under the same heading share.
    """

    section: str
    sent: frozenset[str]
    condition: str = ""
    group: int = 0

    @property
    def optional(self):
        return self.condition.startswith("only if")

    @property
    def repeated(self):
        return "repeat until" in self.condition

    def only(self, wanted):
        return replace(self, sent=frozenset(filter(wanted, self.sent)))


def blocks(text):
    """Return the blocks of a printed plan, in the order in which they are sent.

    The batched requests of a phase's gates form one block at the start of the phase.
    """
    parsed = list(_parse_blocks(text.splitlines()))
    for index, block in enumerate(parsed):
        if block.section == "phase":
            end = next(
                (n for n, other in enumerate(parsed) if n > index and other.section == "phase"),
                len(parsed),
            )
            batch = [
                other for other in parsed[index:end] if other.condition.startswith("in one batch")
            ]
            parsed[index] = replace(block, sent=block.sent.union(*(other.sent for other in batch)))
    return [
        other
        for other in parsed
        if not other.condition.startswith(("in one batch", "already sent"))
    ]


def _parse_blocks(lines):
    """Yield the blocks in the order in which they are printed."""
    section, condition, group, sent = "", "", 0, set[str]()
    for line in [*lines, ""]:
        match = _REQUEST_LINE.fullmatch(line)
        if sent and (match is None or match["mark"] != "  "):
            yield Block(section, frozenset(sent), condition, group)
            sent = set()
        if match is not None:
            if condition and not line.startswith(" " * 6):
                condition, group = "", group + 1
            sent |= {f"{host} {match['what']}" for host in match["hosts"].split(", ")}
        elif heading := _SECTION_HEADING.fullmatch(line):
            section, condition = heading["name"], ""
        elif subheading := _CONDITION_HEADING.fullmatch(line):
            condition, group = subheading["how"], group + 1


def differences(plan, sent):
    """Describe where the sent commands deviate from the plan, or return an empty list.

    Every block must be sent completely and in order, but any part of an optional block may be
    omitted. A repeated group may be cut short, as an inconclusive check is, except in its last
    repetition. A group that is both optional and repeated may be sent any number of times.
    """
    matcher = _PlanMatcher([block for block in plan if block.sent])
    for number, command in enumerate(sent):
        if not matcher.take(command):
            return [f"{number}: {command}", "expected one of:", *sorted(matcher.expected())]
    return [] if matcher.is_complete else ["never sent:", *sorted(matcher.expected())]


@dataclass(frozen=True)
class _Position:
    """A position in the plan: a block, and those of its requests that are still to be sent.

    Attributes:
        cut: Whether part of this repetition was omitted, so that it cannot be the last one.
    """

    block: int
    remaining: frozenset[str]
    cut: bool = False


class _PlanMatcher:
    """Tracks every position in the plan that matches the commands sent so far."""

    def __init__(self, plan):
        self._plan = plan
        self._places = self._reached({self._at(0)})

    @property
    def is_complete(self):
        return any(place.block == len(self._plan) for place in self._places)

    def expected(self):
        return {request for place in self._places for request in place.remaining}

    def take(self, sent):
        """Advance by one command, and return False if the plan does not allow it next."""
        advanced = {
            replace(place, remaining=place.remaining - {sent})
            for place in self._places
            if sent in place.remaining
        }
        if advanced:
            self._places = self._reached(advanced)
        return bool(advanced)

    def _reached(self, positions):
        """Return these positions and all that can be reached from them without a command."""
        reached, queue = set(positions), list(positions)
        while queue:
            for further in self._after(queue.pop()):
                if further not in reached:
                    reached.add(further)
                    queue.append(further)
        return reached

    def _after(self, place):
        """Yield the positions that can directly follow this one without a command."""
        if place.block == len(self._plan):
            return
        block, number = self._plan[place.block], place.block + 1
        # A group also ends where its gate ends.
        following = [(other.section, other.group) for other in self._plan[number : number + 1]]
        last = following != [(block.section, block.group)]
        if block.optional or not (place.remaining or block.repeated):
            yield self._at(number)
        if block.repeated:
            cut = place.cut or bool(place.remaining)
            if not last:
                yield self._at(number, cut=cut)
            elif not cut:
                yield self._at(number)
            if last:
                yield self._at(self._first_of(block))

    def _first_of(self, block):
        return next(n for n, other in enumerate(self._plan) if other.group == block.group)

    def _at(self, block, *, cut=False):
        exists = block < len(self._plan)
        return _Position(block, self._plan[block].sent if exists else frozenset(), cut)
