"""Benchmark this suite, testinfra and Ansible on the embedded lab, and print the results."""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from bench import page_load
from bench.contestants import CONTESTANTS, BenchError
from bench.figures import (
    ACTION_LABELS,
    GROWTH_LIMITS,
    ROUND_TRIP_SECONDS,
    SUITE_NAME,
    Measurements,
    check_performance_goals,
    compute_growth,
    compute_growth_range,
    format_table,
)
from bench.lab_testbed import BenchLab, BenchLabError, start_bench_lab
from bench.turn import measure_cold_start, run_turn

if TYPE_CHECKING:
    from bench.relay import RelayProcess

_CLUSTER_SIZES = (6, 24, 100)
_COMMAND_REPETITIONS = 5


def main() -> int:
    """Run the benchmarks, and return 1 if a request failed or the suite missed a goal."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument(
        "--rounds",
        type=int,
        default=3,
        help="number of rounds; above 6 nodes, the other tools run only one",
    )
    parser.add_argument(
        "--only-suite", action="store_true", help="skip the other tools and the page load"
    )
    parser.add_argument(
        "--pages", action="store_true", help="only measure how fast the apply log's page loads"
    )
    parser.add_argument(
        "--nodes", type=int, nargs="+", default=_CLUSTER_SIZES, help="cluster sizes"
    )
    options = parser.parse_args()
    # `ssh` stops its ProxyCommand with SIGHUP. Under nohup, child processes inherit that the signal
    # is ignored, so the ProxyCommand would never exit.
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)
    if options.pages:
        return _report_goals(_measure_pages())
    sizes: dict[int, list[Measurements]] = {}
    try:
        for nodes in options.nodes:
            sizes[nodes] = _measure(nodes, options.rounds, only_suite=options.only_suite)
    except (BenchLabError, BenchError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    print("\nMedians, with the ratio to this suite in parentheses\n")
    for nodes, measurements in sizes.items():
        print(f"{format_table(nodes, measurements)}\n")
    _print_growth(sizes)
    missed_goals = check_performance_goals(
        {nodes: measurements[0] for nodes, measurements in sizes.items()}
    )
    missed_goals += [] if options.only_suite else _measure_pages()
    return _report_goals(missed_goals)


def _report_goals(missed_goals: list[str]) -> int:
    """Print the performance goals that were missed, and return 1 if there are any."""
    for goal in missed_goals:
        print(f"goal missed: {goal}")
    if not missed_goals:
        print("all goals are met")
    return 1 if missed_goals else 0


def _measure_pages() -> list[str]:
    """Time the HTML page of a short and a long apply log, and return the missed goals."""
    pages = page_load.measure_pages()
    if pages is None:
        print("apply-log.html is not measured: chromium is not installed")
        return []
    short_log, long_log = pages
    print("\n".join(page_load.format_comparison(short_log, long_log)))
    return page_load.check_page_goals(long_log)


def _print_growth(sizes: dict[int, list[Measurements]]) -> None:
    """Print how much slower each tool is on the largest cluster than on the smallest."""
    if len(sizes) < 2:
        return
    smallest, largest = sizes[min(sizes)], sizes[max(sizes)]
    for action in GROWTH_LIMITS:
        ratios = ", ".join(
            f"{small.name} {compute_growth(small, large, action):.1f}x "
            + "({:.1f} to {:.1f})".format(*compute_growth_range(small, large, action))
            for small, large in zip(smallest, largest, strict=True)
        )
        print(f"{ACTION_LABELS[action]}, {max(sizes)} nodes instead of {min(sizes)}: {ratios}")


def _list_contestants(*, only_suite: bool) -> list[str]:
    """Return the names of the installed tools to benchmark, with this suite first."""
    names = [SUITE_NAME]
    if only_suite:
        return names
    if shutil.which("ssh") is None:
        print("only the suite is measured: the other tools need `ssh`, which is not installed")
        return names
    names += [name for name in CONTESTANTS if name not in (SUITE_NAME, "ansible")]
    if Path(sys.executable).with_name("ansible").exists():
        names.append("ansible")
    else:
        print("ansible is not measured: it is not installed here; `make bench` installs it")
    return names


def _measure(nodes: int, rounds: int, *, only_suite: bool) -> list[Measurements]:
    """Benchmark each tool on a cluster of that size, with and without added latency.

    The tools take turns, so that load on the machine affects all of them alike.
    """
    with start_bench_lab(nodes, 0.0) as near, start_bench_lab(nodes, ROUND_TRIP_SECONDS) as far:
        print(f"{nodes} nodes")
        measurements = {
            name: Measurements(name) for name in _list_contestants(only_suite=only_suite)
        }
        _count_round_trips(*near, measurements[SUITE_NAME])
        for number in range(1, rounds + 1):
            for round_trip, (testbed, relay) in ((0.0, near), (ROUND_TRIP_SECONDS, far)):
                print(f"  round {number} of {rounds}, +{round_trip * 1000:.0f} ms", flush=True)
                for contestant in measurements.values():
                    # The other tools need minutes for one round on a large cluster.
                    if number == 1 or contestant.name == SUITE_NAME or nodes <= min(_CLUSTER_SIZES):
                        _record_turn(testbed, relay, contestant, round_trip)
    return list(measurements.values())


def _count_round_trips(testbed: BenchLab, relay: RelayProcess, measurements: Measurements) -> None:
    """Count the network round trips of each benchmarked action, and add them to the results.

    The connections are opened first, so logging in is not counted.
    """
    contestant = CONTESTANTS[measurements.name](testbed)
    try:
        contestant.connect()
        for action in ("command", "quorum", "state", "every_node", "all_d2_queries"):
            run = getattr(contestant, action)
            measurements.get_samples(action).round_trips += [
                relay.count_round_trips(run) for _ in range(3)
            ]
    finally:
        contestant.close()


def _record_turn(
    testbed: BenchLab, relay: RelayProcess, measurements: Measurements, round_trip: float
) -> None:
    """Run one tool's actions once, and record its times, memory use and connection count."""
    actions = [*["command"] * _COMMAND_REPETITIONS, "quorum", "state", "every_node"]
    if measurements.name == SUITE_NAME:
        actions.append("all_d2_queries")
    relay.take_connections()
    result = run_turn(testbed, measurements.name, actions)
    for action, seconds in result["seconds"].items():
        measurements.get_samples(action).get_timings(round_trip).extend(seconds)
    measurements.peak_memory_mib.append(result["mib"])
    measurements.connections.append(relay.take_connections())
    for cold_action in GROWTH_LIMITS:
        seconds = measure_cold_start(testbed, measurements.name, cold_action.removeprefix("cold "))
        measurements.get_samples(cold_action).get_timings(round_trip).append(seconds)


if __name__ == "__main__":
    raise SystemExit(main())
