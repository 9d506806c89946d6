"""Stores and formats the benchmark's measurements, and compares them with the goals."""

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
    "state": "API queries of D2",
    "every_node": "login to every node",
    "all_d2_queries": "read-only gates of D2",
    "cold state": "cold start, API queries",
    "cold every_node": "cold start, logins",
}
"""The label of each timed action.

Most actions are methods of a contestant that is already connected. A `cold` action is timed from
the start of a process to its exit, so it includes logging in.
"""

GROWTH_LIMITS = {"cold state": MAX_API_GROWTH, "cold every_node": MAX_LOGIN_GROWTH}
"""How many times as long the largest cluster may take as the smallest."""


@dataclass
class Samples:
    """The measurements of one action.

    Attributes:
        near: The durations in seconds without added round-trip time.
        far: The durations in seconds with `ROUND_TRIP_SECONDS` added.
        round_trips: The relay's counts. Load can raise a count, but never lower it.
    """

    near: list[float] = field(default_factory=list)
    far: list[float] = field(default_factory=list)
    round_trips: list[int] = field(default_factory=list)

    def get_timings(self, round_trip: float) -> list[float]:
        """Return the list of durations that were measured with that added round-trip time."""
        return self.far if round_trip else self.near


@dataclass
class Measurements:
    """The measurements of one contestant on a cluster of one size.

    Attributes:
        samples: The samples of each action.
        connections: The number of bastion connections in each round.
        peak_memory_mib: The peak memory in each round.
    """

    name: str
    samples: dict[str, Samples] = field(default_factory=dict)
    connections: list[int] = field(default_factory=list)
    peak_memory_mib: list[float] = field(default_factory=list)

    def get_samples(self, action: str) -> Samples:
        """Return the samples of an action, which are empty if it has not been measured."""
        return self.samples.setdefault(action, Samples())


def format_table(nodes: int, figures: list[Measurements]) -> str:
    """Return a table of each tool's median results and their ratios to the first tool's."""
    rows = [_format_row(f"{nodes} nodes", [contestant.name for contestant in figures])]
    for action, label in ACTION_LABELS.items():
        for name in ("near", "far"):
            medians = [
                median(timings)
                if (timings := getattr(contestant.get_samples(action), name))
                else None
                for contestant in figures
            ]
            if any(seconds is not None for seconds in medians):
                delay = "+0 ms" if name == "near" else f"+{ROUND_TRIP_SECONDS * 1000:.0f} ms"
                cells = [_format_with_ratio(seconds, medians[0]) for seconds in medians]
                rows.append(_format_row(f"{label}, {delay} [ms]", cells))
                spreads = [
                    _format_range(getattr(contestant.get_samples(action), name), 1000)
                    for contestant in figures
                ]
                rows.append(_format_row("  fastest to slowest", spreads))
        if figures[0].get_samples(action).round_trips:
            trips = [
                _format_range(contestant.get_samples(action).round_trips) for contestant in figures
            ]
            rows.append(_format_row(f"{label} [round trips]", trips))
    rows.append(
        _format_row(
            "bastion connections", [str(max(contestant.connections)) for contestant in figures]
        )
    )
    memory = [median(contestant.peak_memory_mib) for contestant in figures]
    rows.append(
        _format_row("peak memory [MiB]", [_format_with_ratio(mib, memory[0], 1) for mib in memory])
    )
    return "\n".join(rows)


def check_performance_goals(sizes: dict[int, Measurements]) -> list[str]:
    """Return the goals that the suite misses even in its best measurement.

    Args:
        sizes: The suite's measurements, by number of nodes.
    """
    smallest, largest = sizes[min(sizes)], sizes[max(sizes)]
    goals = {
        "command": MAX_COMMAND_ROUND_TRIPS,
        "quorum": MAX_QUORUM_ROUND_TRIPS,
        "all_d2_queries": MAX_VALIDATION_ROUND_TRIPS,
    }
    missed_goals = [
        f"round trips of {ACTION_LABELS[action]}: at most {goal}"
        for action, goal in goals.items()
        if min(smallest.get_samples(action).round_trips) > goal
    ]
    for action, goal in GROWTH_LIMITS.items():
        if len(sizes) > 1 and (growth := compute_growth_range(smallest, largest, action)[0]) > goal:
            missed_goals.append(
                f"{ACTION_LABELS[action]}: {max(sizes)} nodes take {growth:.1f} times as long "
                f"as {min(sizes)} nodes, expected at most {goal:g}"
            )
    if any(
        set(measurements.connections) != {EXPECTED_CONNECTIONS} for measurements in sizes.values()
    ):
        missed_goals.append(f"bastion connections: exactly {EXPECTED_CONNECTIONS}")
    return missed_goals


def compute_growth(smallest: Measurements, largest: Measurements, action: str) -> float:
    """Return the ratio of the largest cluster's median time to the smallest cluster's.

    Both times include the added round-trip time.
    """
    return median(largest.get_samples(action).far) / median(smallest.get_samples(action).far)


def compute_growth_range(
    smallest: Measurements, largest: Measurements, action: str
) -> tuple[float, float]:
    """Return the lowest and highest ratio of the largest cluster's time to the smallest's."""
    small, large = smallest.get_samples(action).far, largest.get_samples(action).far
    return min(large) / max(small), max(large) / min(small)


def _format_range(values: Sequence[float], scale: float = 1) -> str:
    """Return `MIN to MAX` for the scaled values, or a dash if there are none."""
    if not values:
        return "-"
    return " to ".join(dict.fromkeys(f"{end(values) * scale:.0f}" for end in (min, max)))


def _format_with_ratio(value: float | None, baseline: float | None, scale: float = 1000) -> str:
    """Return the scaled value and its ratio to the baseline, or a dash if either is None."""
    if value is None or baseline is None:
        return "-"
    return f"{value * scale:.0f} ({value / baseline:.1f}x)"


def _format_row(label: str, cells: list[str]) -> str:
    """Return a table row with the label on the left and the cells right-aligned."""
    return f"{label:<42}" + "".join(f"{cell:>23}" for cell in cells)
