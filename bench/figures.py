"""Formats the benchmarks' figures as Markdown, and compares the measurements with the goals."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from statistics import median

MAX_ROUND_TRIPS = {"command": 2, "quorum": 20, "all_d2_queries": 12}
MIN_LEAD_OVER_TESTINFRA = 2.0
EXPECTED_CONNECTIONS = 1
ROUND_TRIP_SECONDS = 0.010

ACTION_LABELS = {
    "command": "One command",
    "quorum": "Read-only gates of C",
    "state": "API queries of D2",
    "every_node": "One command on every node",
    "all_d2_queries": "Read-only gates of D2",
}
"""The label of each timed action, which is a method of a contestant."""


@dataclass
class Measurements:
    """The measurements of one contestant on a cluster of one size.

    Attributes:
        seconds: The durations of each action.
        round_trips: The relay's counts for each action. Load can raise a count, but never lower it.
        connections: The number of bastion connections in each round.
        peak_memory_mib: The peak memory in each round.
    """

    name: str
    seconds: dict[str, list[float]] = field(default_factory=dict)
    round_trips: dict[str, list[int]] = field(default_factory=dict)
    connections: list[int] = field(default_factory=list)
    peak_memory_mib: list[float] = field(default_factory=list)


def format_markdown_table(heading: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table that can be pasted into the documentation, with a blank line before it."""
    lines = [f"| {' | '.join(map(str, cells))} |" for cells in (heading, *rows)]
    lines.insert(1, "|---" * len(heading) + "|")
    return "\n" + "\n".join(lines)


def report_goals(missed_goals: Sequence[str]) -> int:
    """Print the goals that were missed, and return 1 if there are any."""
    for goal in missed_goals:
        print(f"goal missed: {goal}")
    return int(bool(missed_goals))


def format_comparison(nodes: int, tools: Sequence[Measurements]) -> str:
    """Return a table of each tool's medians and their ratios to those of the first, the suite."""
    suite = tools[0]
    rows = []
    for action, label in ACTION_LABELS.items():
        cells = [_format_time(tool.seconds.get(action), suite.seconds[action]) for tool in tools]
        rows.append([label, _format_range(suite.round_trips[action]), *cells])
    rows.append(["Connections to the bastion", "", *(str(max(tool.connections)) for tool in tools)])
    memory = [f"{median(tool.peak_memory_mib):.0f} MiB" for tool in tools]
    rows.append(["Peak memory", "", *memory])
    heading = [f"{nodes} nodes", "Round trips of this suite", *(tool.name for tool in tools)]
    return format_markdown_table(heading, rows)


def check_performance_goals(sizes: dict[int, Measurements]) -> list[str]:
    """Return the goals that the suite misses even in its best measurement.

    Args:
        sizes: The suite's measurements, by number of nodes.
    """
    smallest = sizes[min(sizes)]
    missed_goals = [
        f"{ACTION_LABELS[action]}: at most {limit} round trips"
        for action, limit in MAX_ROUND_TRIPS.items()
        if min(smallest.round_trips[action]) > limit
    ]
    if any(set(suite.connections) != {EXPECTED_CONNECTIONS} for suite in sizes.values()):
        missed_goals.append(f"Connections to the bastion: exactly {EXPECTED_CONNECTIONS}")
    return missed_goals


def check_lead_over_testinfra(tools: Sequence[Measurements]) -> list[str]:
    """Return the goal for phase C unless the first tool, the suite, is shown to meet it."""
    suite = median(tools[0].seconds["quorum"])
    backends = [
        median(tool.seconds["quorum"]) for tool in tools if tool.name.startswith("testinfra")
    ]
    if backends and min(backends) >= MIN_LEAD_OVER_TESTINFRA * suite:
        return []
    goal = f"at least {MIN_LEAD_OVER_TESTINFRA:g} times as fast as the fastest testinfra backend"
    return [f"{ACTION_LABELS['quorum']}: {goal}"]


def _format_time(seconds: Sequence[float] | None, baseline: Sequence[float]) -> str:
    """Return the median with its ratio to the baseline's or, for the baseline, with its range."""
    if not seconds:
        return "-"
    detail = f"{median(seconds) / median(baseline):.1f}x"
    if seconds is baseline:
        detail = _format_range([duration * 1000 for duration in seconds])
    return f"{median(seconds) * 1000:.0f} ms ({detail})"


def _format_range(values: Sequence[float]) -> str:
    """Return `MIN to MAX`, or one number if they are equal."""
    return " to ".join(dict.fromkeys([f"{min(values):.0f}", f"{max(values):.0f}"]))
