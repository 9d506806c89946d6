"""Measures a health run on a new log and on a year-old one: `python -m bench.health`."""

from __future__ import annotations

import argparse
import resource
import shutil
import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta
from statistics import median
from typing import TYPE_CHECKING, Final

from bench.figures import ROUND_TRIP_SECONDS
from bench.health_log import RUNS_PER_DAY, generate_health_log
from bench.lab_testbed import start_bench_lab
from rke2_acceptance.applylog.chain import read_log_lines
from rke2_acceptance.applylog.state.log_state import LogState
from rke2_acceptance.health.registry import list_run_checks
from rke2_acceptance.inventory.health.catalog import CHECKS
from rke2_acceptance.queries.prefetch import prefetch
from rke2_acceptance.transport.remote_client import RemoteClient
from rke2_acceptance.transport.ssh.bastion import BastionTransport

if TYPE_CHECKING:
    from pathlib import Path

    from bench.lab_testbed import BenchLab
    from bench.relay import RelayProcess

_MAX_ROUND_TRIPS: Final = 15
_MAX_CPU_RATIO: Final = 1.5
_MAX_BYTES: Final = 10**9
_COMMAND: Final = (sys.executable, "-c", "import rke2_acceptance.cli as c; exit(c.main())")


def main() -> int:
    """Benchmark the health checks, print the results, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=35_000, help="scheduled runs in the long log")
    parser.add_argument("--history-only", action="store_true", help="skip the other figures")
    options = parser.parse_args()
    with start_bench_lab(6, 0.0, "g") as (near, relay):
        results = [_measure_history(near, options.runs)]
        if not options.history_only:
            results.append(_count_round_trips(near, relay))
            _measure_duration()
    return int(not all(results))


def _count_round_trips(lab: BenchLab, relay: RelayProcess) -> bool:
    """Print how many round trips the health checks need, and return whether that is in limits."""
    client = RemoteClient(lab.cluster, BastionTransport(lab.cluster))

    def send_batch() -> None:
        client.clear_cache()
        checks = list_run_checks(lab.cluster, [check.id for check in CHECKS])
        prefetch(client, checks, include_secrets=True)

    send_batch()
    # Load on the machine can only raise a count.
    counts = [relay.count_round_trips(send_batch) for _ in range(3)]
    client.close()
    print(f"health: {min(counts)} round trips (highest count {max(counts)})")
    return min(counts) <= _MAX_ROUND_TRIPS


def _measure_duration() -> None:
    """Print how long a health run takes on 6 and on 60 nodes."""
    seconds = []
    for nodes in (6, 60):
        with start_bench_lab(nodes, ROUND_TRIP_SECONDS, "g") as (lab, _):
            seconds.append(
                median(_time_command(_build_health_arguments(lab, lab.folder))[0] for _ in range(3))
            )
    print(f"health: 6 nodes take {seconds[0]:.2f} s, 60 nodes {seconds[1] / seconds[0]:.2f} times")


def _measure_history(lab: BenchLab, runs: int) -> bool:
    """Measure the disk and CPU cost of a log of that many health runs, and print it.

    Return whether both are within their limits.
    """
    new, old, name = lab.folder / "new", lab.folder / "old", lab.cluster.name
    _time_command(_build_health_arguments(lab, new))
    lines = list(read_log_lines(new / name))
    shutil.copytree(new, old)
    generate_health_log(
        old,
        name,
        list(LogState.from_lines(lines).checks.values()),
        runs,
        first_day=datetime.now(UTC) - timedelta(days=runs / RUNS_PER_DAY),
        lines={line.kind: line.fields for line in lines},
        report=next((new / name).glob("*-health.html")),
    )
    size = sum(path.stat().st_size for path in old.rglob("*"))
    print(f"health: {runs:,} scheduled runs take {size / 1e6:.0f} MB")
    ratios = []
    commands = {
        "a run with a report": lambda reports: _build_health_arguments(lab, reports),
        "an unchanged scheduled run": lambda reports: [
            *_build_health_arguments(lab, reports),
            "--scheduled",
        ],
        "status": lambda reports: ["log", "status", f"--reports={reports}"],
    }
    for title, build in commands.items():
        pairs = [[_time_command(build(reports))[1] for reports in (new, old)] for _ in range(3)]
        before, after = (min(column) for column in zip(*pairs, strict=True))
        ratios.append(after / before)
        print(f"health: {title} takes {after:.2f} CPU s, {ratios[-1]:.2f} times that on a new log")
    return size < _MAX_BYTES and max(ratios) <= _MAX_CPU_RATIO


def _build_health_arguments(lab: BenchLab, reports: Path) -> list[str]:
    """Return the command-line arguments that run the health checks against the lab."""
    return ["health", f"--inventory={lab.inventory}", f"--reports={reports}"]


def _time_command(arguments: list[str]) -> tuple[float, float]:
    """Run `rke2-acceptance` with the arguments, and return its elapsed and CPU seconds."""
    started, before = time.perf_counter(), sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    subprocess.check_output([*_COMMAND, *arguments])
    cpu = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
    return time.perf_counter() - started, cpu


if __name__ == "__main__":
    sys.exit(main())
