"""What was measured, and how it reads beside the goals."""

from __future__ import annotations

from dataclasses import dataclass, field
from statistics import median
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

MAX_COMMAND_ROUND_TRIPS = 2
MAX_QUORUM_ROUND_TRIPS = 12
MAX_VALIDATION_ROUND_TRIPS = 12
EXPECTED_CONNECTIONS = 1
MAX_API_GROWTH = 2.0
MAX_LOGIN_GROWTH = 4.0
ROUND_TRIP_SECONDS = 0.010

SUITE_NAME = "this suite"
ACTION_LABELS = {
    "command": "one command",
    "quorum": "read-only gates of C",
    "state": "what the API answers to D2",
    "every_node": "every node logged in to",
    "all_d2_queries": "read-only gates of D2",
    "cold state": "the same API answers, from nothing",
    "cold every_node": "the same logins, from nothing",
}
"""What is timed: the contestants' methods on what is connected already; `cold` ones from the start
of a process to its end, logging in included, as somebody waits for them."""

GROWTH_LIMITS = {"cold state": MAX_API_GROWTH, "cold every_node": MAX_LOGIN_GROWTH}
"""How many times as long the largest cluster may take as the smallest."""


@dataclass
class Samples:
    """The measurements of one action.

    Attributes:
        near: seconds without added round-trip time.
        far: seconds with `ROUND_TRIP_SECONDS` added.
        round_trips: as counted by the relay. Load can raise a count, but never lower it.
    """

    near: list[float] = field(default_factory=list)
    far: list[float] = field(default_factory=list)
    round_trips: list[int] = field(default_factory=list)

    def get_timings(self, round_trip: float) -> list[float]:
        """The list to add to while that much is added to each round trip."""
        return self.far if round_trip else self.near


@dataclass
class Measurements:
    """One contestant on a cluster of one size.

    Attributes:
        samples: by what was timed.
        connections: to the bastion, a turn.
        peak_memory_mib: peak memory, a turn.
    """

    name: str
    samples: dict[str, Samples] = field(default_factory=dict)
    connections: list[int] = field(default_factory=list)
    peak_memory_mib: list[float] = field(default_factory=list)

    def get_samples(self, action: str) -> Samples:
        """The samples of that action."""
        return self.samples.setdefault(action, Samples())


def format_table(nodes: int, figures: list[Measurements]) -> str:
    """Medians on that many nodes, each with its ratio to the first contestant's."""
    rows = [_format_row(f"{nodes} nodes", [each.name for each in figures])]
    for action, told in ACTION_LABELS.items():
        for name in ("near", "far"):
            timed = [
                median(found) if (found := getattr(each.get_samples(action), name)) else None
                for each in figures
            ]
            if any(each is not None for each in timed):
                delay = "+0 ms" if name == "near" else f"+{ROUND_TRIP_SECONDS * 1000:.0f} ms"
                cells = [_format_with_ratio(each, timed[0]) for each in timed]
                rows.append(_format_row(f"{told}, {delay} [ms]", cells))
                spreads = [
                    _format_range(getattr(each.get_samples(action), name), 1000) for each in figures
                ]
                rows.append(_format_row("  fastest to slowest", spreads))
        if figures[0].get_samples(action).round_trips:
            trips = [_format_range(each.get_samples(action).round_trips) for each in figures]
            rows.append(_format_row(f"{told} [round trips]", trips))
    rows.append(
        _format_row("bastion connections", [str(max(each.connections)) for each in figures])
    )
    memory = [median(each.peak_memory_mib) for each in figures]
    rows.append(
        _format_row(
            "peak memory [MiB]", [_format_with_ratio(each, memory[0], 1) for each in memory]
        )
    )
    return "\n".join(rows)


def check_performance_goals(sizes: dict[int, Measurements]) -> list[str]:
    """The goals that the suite's figures do not reach even in their best measurement.

    Args:
        sizes: the suite's own figures by number of nodes.
    """
    smallest, largest = sizes[min(sizes)], sizes[max(sizes)]
    goals = {
        "command": MAX_COMMAND_ROUND_TRIPS,
        "quorum": MAX_QUORUM_ROUND_TRIPS,
        "all_d2_queries": MAX_VALIDATION_ROUND_TRIPS,
    }
    missing = [
        f"round trips of {ACTION_LABELS[action]}: at most {goal}"
        for action, goal in goals.items()
        if min(smallest.get_samples(action).round_trips) > goal
    ]
    for action, goal in GROWTH_LIMITS.items():
        if len(sizes) > 1 and (grown := compute_growth_range(smallest, largest, action)[0]) > goal:
            missing.append(
                f"{max(sizes)} nodes for {ACTION_LABELS[action]}: {grown:.1f} times "
                f"{min(sizes)} nodes, "
                f"at most {goal:g}"
            )
    if any(set(each.connections) != {EXPECTED_CONNECTIONS} for each in sizes.values()):
        missing.append(f"bastion connections: exactly {EXPECTED_CONNECTIONS}")
    return missing


def compute_growth(smallest: Measurements, largest: Measurements, action: str) -> float:
    """How many times as long the larger cluster takes, with a round trip of `ROUND_TRIP_SECONDS`."""
    return median(largest.get_samples(action).far) / median(smallest.get_samples(action).far)


def compute_growth_range(
    smallest: Measurements, largest: Measurements, action: str
) -> tuple[float, float]:
    """Return the lowest and the highest growth that the measurements allow."""
    small, large = smallest.get_samples(action).far, largest.get_samples(action).far
    return min(large) / max(small), max(large) / min(small)


def _format_range(values: Sequence[float], scale: float = 1) -> str:
    if not values:
        return "-"
    return " to ".join(dict.fromkeys(f"{end(values) * scale:.0f}" for end in (min, max)))


def _format_with_ratio(value: float | None, baseline: float | None, scale: float = 1000) -> str:
    if value is None or baseline is None:
        return "-"
    return f"{value * scale:.0f} ({value / baseline:.1f}x)"


def _format_row(label: str, cells: list[str]) -> str:
    return f"{label:<42}" + "".join(f"{cell:>23}" for cell in cells)
