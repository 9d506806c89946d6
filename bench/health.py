"""Counts the round trips of a health run, and times it on a small and on a large cluster."""

from __future__ import annotations

import argparse
import sys
from statistics import median
from typing import TYPE_CHECKING, Final

from bench.command import run_suite
from bench.figures import ROUND_TRIP_SECONDS, format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab
from rke2_acceptance.health.registry import list_run_checks
from rke2_acceptance.inventory.health_checks import CHECKS
from rke2_acceptance.queries.prefetch import prefetch
from rke2_acceptance.transport.remote_client import RemoteClient
from rke2_acceptance.transport.ssh.bastion import BastionTransport

if TYPE_CHECKING:
    from bench.lab_testbed import BenchLab
    from bench.relay import RelayProcess

_MAX_ROUND_TRIPS: Final = 15


def main() -> int:
    """Benchmark the health checks, print the results, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.health", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 60], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=3, help="number of rounds")
    options = parser.parse_args()
    smallest = min(options.nodes)
    with start_bench_lab(smallest, 0.0, "g") as (lab, relay):
        round_trips = _count_round_trips(lab, relay, options.rounds)
    rows = [(f"Round trips of the prefetch on {smallest} nodes, once connected", f"{round_trips}")]
    for nodes in options.nodes:
        seconds = _measure_duration(nodes, options.rounds)
        rows.append((f"Duration on {nodes} nodes", f"{seconds:.1f} s"))
    print(format_markdown_table(["Health run", "Result"], rows))
    goal = f"the prefetch of a health run takes at most {_MAX_ROUND_TRIPS} round trips"
    return report_goals([goal] if round_trips > _MAX_ROUND_TRIPS else [])


def _count_round_trips(lab: BenchLab, relay: RelayProcess, rounds: int) -> int:
    """Return how many round trips the prefetch of all health checks needs."""
    client = RemoteClient(lab.cluster, BastionTransport(lab.cluster))

    def send_batch() -> None:
        client.clear_cache()
        checks = list_run_checks(lab.cluster, [check.id for check in CHECKS])
        prefetch(client, checks, include_secrets=True)

    send_batch()
    # Load on the machine can only raise a count.
    counts = [relay.count_round_trips(send_batch) for _ in range(rounds)]
    client.close()
    return min(counts)


def _measure_duration(nodes: int, rounds: int) -> float:
    """Return the median number of seconds that a whole health run takes."""
    with start_bench_lab(nodes, ROUND_TRIP_SECONDS, "g") as (lab, _):
        arguments = ["health", f"--inventory={lab.inventory}", f"--reports={lab.folder}"]
        return median(run_suite(arguments).elapsed for _ in range(rounds))


if __name__ == "__main__":
    sys.exit(main())
