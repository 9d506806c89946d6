"""What was measured, and how it reads beside the goals."""

from __future__ import annotations

from dataclasses import dataclass, field
from statistics import median
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

GOAL_COMMAND = 2
GOAL_QUORUM = 12
GOAL_VALIDATION = 12
GOAL_CONNECTIONS = 1
GOAL_STATE = 2.0
GOAL_EVERY_NODE = 4.0
ROUND_TRIP = 0.010

SUITE = "this suite"
ACTIONS = {
    "command": "one command",
    "quorum": "read-only gates of C",
    "state": "what the API answers to D2",
    "every_node": "every node logged in to",
    "whole": "read-only gates of D2",
    "cold state": "the same API answers, from nothing",
    "cold every_node": "the same logins, from nothing",
}
"""What is timed: the contestants' methods on what is connected already; `cold` ones from the start
of a process to its end, logging in included, as somebody waits for them."""

GROWTH = {"cold state": GOAL_STATE, "cold every_node": GOAL_EVERY_NODE}
"""How many times as long the largest cluster may take as the smallest."""


@dataclass
class Samples:
    """The measurements of one action.

    Attributes:
        near: seconds without added round-trip time.
        far: seconds with `ROUND_TRIP` added.
        round_trips: as counted by the relay. Load can raise a count, but never lower it.
    """

    near: list[float] = field(default_factory=list)
    far: list[float] = field(default_factory=list)
    round_trips: list[int] = field(default_factory=list)

    def at(self, round_trip: float) -> list[float]:
        """The list to add to while that much is added to each round trip."""
        return self.far if round_trip else self.near


@dataclass
class Figures:
    """One contestant on a cluster of one size.

    Attributes:
        samples: by what was timed.
        connections: to the bastion, a turn.
        mib: peak memory, a turn.
    """

    name: str
    samples: dict[str, Samples] = field(default_factory=dict)
    connections: list[int] = field(default_factory=list)
    mib: list[float] = field(default_factory=list)

    def of(self, action: str) -> Samples:
        """The samples of that action."""
        return self.samples.setdefault(action, Samples())


def table(nodes: int, figures: list[Figures]) -> str:
    """Medians on that many nodes, each with its ratio to the first contestant's."""
    rows = [_row(f"{nodes} nodes", [each.name for each in figures])]
    for action, told in ACTIONS.items():
        for name in ("near", "far"):
            timed = [
                median(found) if (found := getattr(each.of(action), name)) else None
                for each in figures
            ]
            if any(each is not None for each in timed):
                delay = "+0 ms" if name == "near" else f"+{ROUND_TRIP * 1000:.0f} ms"
                cells = [_ratio(each, timed[0]) for each in timed]
                rows.append(_row(f"{told}, {delay} [ms]", cells))
                spreads = [_spread(getattr(each.of(action), name), 1000) for each in figures]
                rows.append(_row("  fastest to slowest", spreads))
        if figures[0].of(action).round_trips:
            trips = [_spread(each.of(action).round_trips) for each in figures]
            rows.append(_row(f"{told} [round trips]", trips))
    rows.append(_row("bastion connections", [str(max(each.connections)) for each in figures]))
    memory = [median(each.mib) for each in figures]
    rows.append(_row("peak memory [MiB]", [_ratio(each, memory[0], 1) for each in memory]))
    return "\n".join(rows)


def missed(sizes: dict[int, Figures]) -> list[str]:
    """The goals that the suite's figures do not reach even in their best measurement.

    Args:
        sizes: the suite's own figures by number of nodes.
    """
    smallest, largest = sizes[min(sizes)], sizes[max(sizes)]
    goals = {"command": GOAL_COMMAND, "quorum": GOAL_QUORUM, "whole": GOAL_VALIDATION}
    missing = [
        f"round trips of {ACTIONS[action]}: at most {goal}"
        for action, goal in goals.items()
        if min(smallest.of(action).round_trips) > goal
    ]
    for action, goal in GROWTH.items():
        if len(sizes) > 1 and (grown := growth_range(smallest, largest, action)[0]) > goal:
            missing.append(
                f"{max(sizes)} nodes for {ACTIONS[action]}: {grown:.1f} times {min(sizes)} nodes, "
                f"at most {goal:g}"
            )
    if any(set(each.connections) != {GOAL_CONNECTIONS} for each in sizes.values()):
        missing.append(f"bastion connections: exactly {GOAL_CONNECTIONS}")
    return missing


def growth(smallest: Figures, largest: Figures, action: str) -> float:
    """How many times as long the larger cluster takes, with a round trip of `ROUND_TRIP`."""
    return median(largest.of(action).far) / median(smallest.of(action).far)


def growth_range(smallest: Figures, largest: Figures, action: str) -> tuple[float, float]:
    """Return the lowest and the highest growth that the measurements allow."""
    small, large = smallest.of(action).far, largest.of(action).far
    return min(large) / max(small), max(large) / min(small)


def _spread(values: Sequence[float], scale: float = 1) -> str:
    if not values:
        return "-"
    return " to ".join(dict.fromkeys(f"{end(values) * scale:.0f}" for end in (min, max)))


def _ratio(value: float | None, first: float | None, scale: float = 1000) -> str:
    if value is None or first is None:
        return "-"
    return f"{value * scale:.0f} ({value / first:.1f}x)"


def _row(label: str, cells: list[str]) -> str:
    return f"{label:<42}" + "".join(f"{cell:>23}" for cell in cells)
