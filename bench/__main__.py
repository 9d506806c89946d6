"""Compares this suite with testinfra and Ansible on the embedded lab, once they are connected."""

import argparse

from bench.contestants import CONTESTANTS, SUITE_NAME
from bench.figures import (
    ACTION_LABELS,
    ROUND_TRIP_SECONDS,
    Measurements,
    check_lead_over_testinfra,
    check_performance_goals,
    format_comparison,
    report_goals,
)
from bench.lab_testbed import start_bench_lab
from bench.turn import prepare_other_tools, run_turn
lazy from bench.lab_testbed import BenchLab
lazy from bench.relay import RelayProcess

_COMMAND_REPETITIONS = 5
_SLOW_TOOLS = ("testinfra ssh", "ansible")
"""These run only one round, because their distance from the suite far exceeds any noise."""


def main() -> int:
    """Print a table for each size of cluster, and return 1 if the suite missed a goal."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 100], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=3, help="rounds on the smallest cluster")
    parser.add_argument(
        "--rtt", type=float, default=ROUND_TRIP_SECONDS * 1000, help="added round-trip time in ms"
    )
    parser.add_argument("--only-suite", action="store_true", help="skip the other tools")
    options = parser.parse_args()
    other_tools = [] if options.only_suite else prepare_other_tools()
    smallest = min(options.nodes)
    sizes = {}
    missed_goals = []
    for nodes in sorted(options.nodes):
        # `bench.cold_start` compares the tools on a large cluster, where connecting dominates.
        names = [SUITE_NAME, *other_tools] if nodes == smallest else [SUITE_NAME]
        rounds = options.rounds if nodes == smallest else 1
        tools = [Measurements(name) for name in names]
        _count_round_trips(nodes, rounds, tools[0])
        _measure_times(nodes, rounds, options.rtt / 1000, tools)
        print(format_comparison(nodes, tools), flush=True)
        sizes[nodes] = tools[0]
        if nodes == smallest and not options.only_suite:
            missed_goals += check_lead_over_testinfra(tools)
    return report_goals(check_performance_goals(sizes) + missed_goals)


def _count_round_trips(nodes: int, rounds: int, suite: Measurements) -> None:
    """Count the round trips of each of the suite's actions, without those of logging in."""
    with start_bench_lab(nodes, 0.0) as (testbed, relay):
        testbed.record_gate_requests()
        contestant = CONTESTANTS[suite.name](testbed)
        try:
            contestant.connect()
            for action in ACTION_LABELS:
                run = getattr(contestant, action)
                suite.round_trips[action] = [relay.count_round_trips(run) for _ in range(rounds)]
        finally:
            contestant.close()


def _measure_times(nodes: int, rounds: int, round_trip: float, tools: list[Measurements]) -> None:
    """Time the tools in turns, so that load on the machine affects all of them alike."""
    with start_bench_lab(nodes, round_trip) as (testbed, relay):
        testbed.record_gate_requests()
        for number in range(rounds):
            for tool in tools:
                if number == 0 or tool.name not in _SLOW_TOOLS:
                    _record_turn(testbed, relay, tool)


def _record_turn(testbed: BenchLab, relay: RelayProcess, tool: Measurements) -> None:
    """Run one tool's actions once, and record its times, memory use and connection count."""
    actions = [*["command"] * _COMMAND_REPETITIONS, "quorum", "state", "every_node"]
    if tool.name == SUITE_NAME:
        actions.append("all_d2_queries")
    relay.take_connections()
    result = run_turn(testbed, tool.name, actions)
    for action, seconds in result["seconds"].items():
        tool.seconds.setdefault(action, []).extend(seconds)
    tool.peak_memory_mib.append(result["mib"])
    tool.connections.append(relay.take_connections())


if __name__ == "__main__":
    raise SystemExit(main())
