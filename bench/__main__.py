"""Measures the contestants side by side on the embedded lab and prints their figures."""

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
    """Measure and print; 1 when a contestant was not answered or the suite misses a goal."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="turns (others on over 6 nodes: 1)")
    parser.add_argument("--only-suite", action="store_true", help="no other contestant, no page")
    parser.add_argument("--pages", action="store_true", help="only the apply log's page")
    parser.add_argument(
        "--nodes", type=int, nargs="+", default=_CLUSTER_SIZES, help="cluster sizes"
    )
    options = parser.parse_args()
    # `ssh` ends its jump by SIGHUP: ignored, as under nohup, the jump would stay for ever.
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
    print("\nmedians; in brackets: times the suite's\n")
    for nodes, figures in sizes.items():
        print(f"{format_table(nodes, figures)}\n")
    _print_growth(sizes)
    missing = check_performance_goals({nodes: figures[0] for nodes, figures in sizes.items()})
    missing += [] if options.only_suite else _measure_pages()
    return _report_goals(missing)


def _report_goals(missed_goals: list[str]) -> int:
    for goal in missed_goals:
        print(f"goal missed: {goal}")
    if not missed_goals:
        print("every goal is reached")
    return 1 if missed_goals else 0


def _measure_pages() -> list[str]:
    """Open the pages of a short log and a long one; the goals that the long one misses."""
    pages = page_load.measure_pages()
    if pages is None:
        print("apply-log.html is not opened: chromium is not installed")
        return []
    few, many = pages
    print("\n".join(page_load.format_comparison(few, many)))
    return page_load.check_page_goals(many)


def _print_growth(sizes: dict[int, list[Measurements]]) -> None:
    """How each contestant grows with the cluster."""
    if len(sizes) < 2:
        return
    smallest, largest = sizes[min(sizes)], sizes[max(sizes)]
    for action in GROWTH_LIMITS:
        grown = ", ".join(
            f"{small.name} {compute_growth(small, large, action):.1f}x "
            + "({:.1f} to {:.1f})".format(*compute_growth_range(small, large, action))
            for small, large in zip(smallest, largest, strict=True)
        )
        print(f"{ACTION_LABELS[action]}, {max(sizes)} nodes instead of {min(sizes)}: {grown}")


def _list_contestants(*, only_suite: bool) -> list[str]:
    found = [SUITE_NAME]
    if only_suite:
        return found
    if shutil.which("ssh") is None:
        print("only the suite is measured: the others reach a node through the `ssh` command")
        return found
    found += [name for name in CONTESTANTS if name not in (SUITE_NAME, "ansible")]
    if Path(sys.executable).with_name("ansible").exists():
        found.append("ansible")
    else:
        print("ansible is not measured: `make bench` installs it, this interpreter has none")
    return found


def _measure(nodes: int, rounds: int, *, only_suite: bool) -> list[Measurements]:
    """Turns of all contestants one after the other, so that a busy moment meets each."""
    with start_bench_lab(nodes, 0.0) as near, start_bench_lab(nodes, ROUND_TRIP_SECONDS) as far:
        print(f"{nodes} nodes")
        figures = {name: Measurements(name) for name in _list_contestants(only_suite=only_suite)}
        _count_round_trips(*near, figures[SUITE_NAME])
        for number in range(1, rounds + 1):
            for round_trip, (built, relay) in ((0.0, near), (ROUND_TRIP_SECONDS, far)):
                print(f"  round {number} of {rounds}, +{round_trip * 1000:.0f} ms", flush=True)
                for each in figures.values():
                    # The others need minutes for one turn on a large cluster.
                    if number == 1 or each.name == SUITE_NAME or nodes <= min(_CLUSTER_SIZES):
                        _record_turn(built, relay, each, round_trip)
    return list(figures.values())


def _count_round_trips(testbed: BenchLab, relay: RelayProcess, figures: Measurements) -> None:
    """Let the relay count the round trips of each action, over connections that are open."""
    contestant = CONTESTANTS[figures.name](testbed)
    try:
        contestant.connect()
        for action in ("command", "quorum", "state", "every_node", "all_d2_queries"):
            run = getattr(contestant, action)
            figures.get_samples(action).round_trips += [
                relay.count_round_trips(run) for _ in range(3)
            ]
    finally:
        contestant.close()


def _record_turn(
    testbed: BenchLab, relay: RelayProcess, figures: Measurements, round_trip: float
) -> None:
    actions = [*["command"] * _COMMAND_REPETITIONS, "quorum", "state", "every_node"]
    if figures.name == SUITE_NAME:
        actions.append("all_d2_queries")
    relay.take_connections()
    answer = run_turn(testbed, figures.name, actions)
    for action, seconds in answer["seconds"].items():
        figures.get_samples(action).get_timings(round_trip).extend(seconds)
    figures.peak_memory_mib.append(answer["mib"])
    figures.connections.append(relay.take_connections())
    for cold in GROWTH_LIMITS:
        seconds = measure_cold_start(testbed, figures.name, cold.removeprefix("cold "))
        figures.get_samples(cold).get_timings(round_trip).append(seconds)


if __name__ == "__main__":
    raise SystemExit(main())
