"""Times the API queries and the logins to every node from the start of a process to its exit."""

import argparse
from collections.abc import Mapping, Sequence
from statistics import median
from typing import Final

from bench.contestants import SUITE_NAME
from bench.figures import ROUND_TRIP_SECONDS, format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab
from bench.turn import measure_cold_start, prepare_other_tools

type Timings = dict[tuple[str, str], list[float]]
"""The durations on one cluster, by tool and action."""

RIVAL_NAME: Final = "testinfra ssh, shared"
_ACTION_LABELS: Final = {"state": "API queries", "every_node": "Logins to every node"}
_MAX_TIME_RATIO: Final = 1.0
"""The longest that the suite may take for the API queries, relative to its rival."""
_MAX_API_GROWTH: Final = 2.0
"""How many times as long the API queries may take on the largest cluster as on the smallest."""
_MIN_LOGIN_LEAD: Final = 4.0
"""How many times faster than any other tool the suite must log in to a large cluster."""
_LARGE_CLUSTER: Final = 100


def main() -> int:
    """Print the medians, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.cold_start", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 100], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=5, help="rounds of what the goals compare")
    parser.add_argument("--only-goals", action="store_true", help="skip what no goal compares")
    options = parser.parse_args()
    tools = [SUITE_NAME, *prepare_other_tools()]
    if RIVAL_NAME not in tools:
        return report_goals([f"the cold start cannot be compared with {RIVAL_NAME}"])
    sizes = {
        nodes: _measure(nodes, options.rounds, tools, only_goals=options.only_goals)
        for nodes in options.nodes
    }
    print(format_cold_starts(sizes, tools))
    return report_goals(check_cold_start_goals(sizes))


def format_cold_starts(sizes: Mapping[int, Timings], tools: Sequence[str]) -> str:
    """Return a table of each tool's medians and their growth, and one of the ratio to the rival."""
    rows = []
    for action, label in _ACTION_LABELS.items():
        for nodes, timings in sizes.items():
            times = [timings.get((tool, action)) for tool in tools]
            cells = [f"{median(seconds):.2f} s" if seconds else "-" for seconds in times]
            rows.append([f"{label}, {nodes} nodes", *cells])
        if len(sizes) > 1:
            cells = [
                f"{_compute_growth(sizes, tool, action):.1f}x" if seconds else "-"
                for tool, seconds in zip(tools, times, strict=True)
            ]
            rows.append([f"{label}, {max(sizes)} nodes relative to {min(sizes)}", *cells])
    ratios = [(nodes, f"{_compute_ratio(timings):.2f}") for nodes, timings in sizes.items()]
    tables = [
        format_markdown_table(["Cold start", *tools], rows),
        format_markdown_table(["Nodes", f"API queries, relative to {RIVAL_NAME}"], ratios),
    ]
    return "\n".join(tables)


def check_cold_start_goals(sizes: Mapping[int, Timings]) -> list[str]:
    """Return the goals that the suite's medians miss."""
    missed_goals = [
        f"API queries on {nodes} nodes: no slower than {RIVAL_NAME}"
        for nodes, timings in sizes.items()
        if _compute_ratio(timings) > _MAX_TIME_RATIO
    ]
    largest = max(sizes)
    if _compute_growth(sizes, SUITE_NAME, "state") > _MAX_API_GROWTH:
        missed_goals.append(
            f"API queries: at most {_MAX_API_GROWTH:g} times as long on {largest} nodes as on "
            f"{min(sizes)}"
        )
    if largest >= _LARGE_CLUSTER and _compute_login_lead(sizes[largest]) < _MIN_LOGIN_LEAD:
        missed_goals.append(
            f"Logins to {largest} nodes: at least {_MIN_LOGIN_LEAD:g} times faster than the "
            "fastest other tool"
        )
    return missed_goals


def _compute_login_lead(timings: Timings) -> float:
    """Return how many times as long the fastest other tool takes to log in, or 0 without one."""
    medians = {
        tool: median(seconds)
        for (tool, action), seconds in timings.items()
        if action == "every_node"
    }
    suite = medians.pop(SUITE_NAME)
    return min(medians.values(), default=0.0) / suite


def _measure(nodes: int, rounds: int, tools: Sequence[str], *, only_goals: bool) -> Timings:
    """Time the suite and its rival's API queries in every round, and the other actions once."""
    repeated = [(SUITE_NAME, "state"), (RIVAL_NAME, "state"), (SUITE_NAME, "every_node")]
    actions = ["every_node"] if only_goals else list(_ACTION_LABELS)
    everything = [(tool, action) for tool in tools for action in actions]
    turns = repeated * rounds + [turn for turn in everything if turn not in repeated]
    timings: Timings = {}
    with start_bench_lab(nodes, ROUND_TRIP_SECONDS) as (testbed, _):
        testbed.record_gate_requests()
        for turn in turns:
            timings.setdefault(turn, []).append(measure_cold_start(testbed, *turn))
    return timings


def _compute_ratio(timings: Timings) -> float:
    """Return the suite's time for the API queries, relative to its rival's.

    A machine's speed drifts, so each time is compared with the one from the same round.
    """
    pairs = zip(timings[SUITE_NAME, "state"], timings[RIVAL_NAME, "state"], strict=True)
    return median(suite / rival for suite, rival in pairs)


def _compute_growth(sizes: Mapping[int, Timings], tool: str, action: str) -> float:
    """Return the tool's median time on the largest cluster, relative to that on the smallest."""
    return median(sizes[max(sizes)][tool, action]) / median(sizes[min(sizes)][tool, action])


if __name__ == "__main__":
    raise SystemExit(main())
