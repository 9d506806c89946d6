"""Measures the size of a year of scheduled health runs, and what their log costs later commands."""

from __future__ import annotations

import argparse
import shutil
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final

from bench.command import run_suite
from bench.figures import format_markdown_table, report_goals
from bench.health_log import RUNS_PER_DAY, generate_health_log
from bench.lab_testbed import start_bench_lab
from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.state.log_state import LogState

if TYPE_CHECKING:
    from pathlib import Path

_MAX_CPU_RATIO: Final = 1.5
_MAX_BYTES: Final = 10**9


def main() -> int:
    """Print the size and the CPU times, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.health_history", description=__doc__)
    parser.add_argument("--runs", type=int, default=35_000, help="scheduled runs in the long log")
    parser.add_argument("--rounds", type=int, default=3, help="times to take the lowest of")
    options = parser.parse_args()
    with start_bench_lab(6, 0.0, "g") as (lab, _):
        new = lab.folder / "new"
        old = lab.folder / "old"
        health = ["health", f"--inventory={lab.inventory}"]
        run_suite([*health, f"--reports={new}"])
        shutil.copytree(new, old)
        _repeat_logged_run(old / lab.cluster.name, options.runs)
        size = sum(path.stat().st_size for path in old.rglob("*"))
        commands = {
            "a run with a report": health,
            "an unchanged scheduled run": [*health, "--scheduled"],
            "`status`": ["log", "status"],
        }
        ratios = {
            title: _compare_cpu_time(arguments, old, new, options.rounds)
            for title, arguments in commands.items()
        }
    rows = [("Size of the reports directory", f"{size / 1e6:.0f} MB")]
    missed_goals = []
    if size >= _MAX_BYTES:
        missed_goals.append(f"the reports directory stays below {_MAX_BYTES / 1e6:.0f} MB")
    for title, ratio in ratios.items():
        rows.append((f"CPU time of {title}, relative to a new log", f"{ratio:.1f}x"))
        if ratio > _MAX_CPU_RATIO:
            missed_goals.append(f"{title} needs at most {_MAX_CPU_RATIO:g} times the CPU time")
    print(format_markdown_table([f"After {options.runs:,} scheduled health runs", "Result"], rows))
    return report_goals(missed_goals)


def _repeat_logged_run(folder: Path, runs: int) -> None:
    """Append that many runs to a log with one real run. The last of them starts about now."""
    lines = list(read_log_lines(folder))
    generate_health_log(
        folder.parent,
        folder.name,
        list(LogState.from_lines(lines).checks.values()),
        runs,
        first_day=datetime.now(UTC) - timedelta(days=runs / RUNS_PER_DAY),
        lines={line.kind: line.fields for line in lines},
        report=next(folder.glob("*-health.html")),
    )


def _compare_cpu_time(arguments: list[str], old: Path, new: Path, rounds: int) -> float:
    """Return the command's lowest CPU time with the old reports, relative to the new ones."""
    seconds: dict[Path, list[float]] = {new: [], old: []}
    for _ in range(rounds):
        for reports, samples in seconds.items():
            samples.append(run_suite([*arguments, f"--reports={reports}"]).cpu)
    return min(seconds[old]) / min(seconds[new])


if __name__ == "__main__":
    raise SystemExit(main())
