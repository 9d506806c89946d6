"""Measures the size of a year of scheduled health runs, and what their log costs later commands."""

import argparse
import json
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

import yaml

from bench.command import run_suite
from bench.figures import format_markdown_table, report_goals
from bench.health_log import RUNS_PER_DAY, generate_health_log
from bench.lab_testbed import BenchLab, start_bench_lab
from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.state.log_state import LogReader

_MAX_HEALTH_CPU_RATIO: Final = 1.5
_MAX_STEP_CPU_RATIO: Final = 2.0
_MAX_STEP_MEGABYTES: Final = 150
_MAX_BYTES: Final = 10**9
_TARGET: Final = "v1.36.4+rke2r1"

# The process reports its own peak memory, because `getrusage` would include that of its parent.
_INSTRUMENTATION: Final = """
import atexit, json, pathlib, time
from rke2_acceptance.records.applylog.chain import ChainVerifier

hash_seconds = []
resume = ChainVerifier.resume

def timed_resume(chain, folder):
    started = time.process_time()
    is_unchanged = resume(chain, folder)
    hash_seconds.append(time.process_time() - started)
    return is_unchanged

def write_figures():
    status = pathlib.Path("/proc/self/status").read_text()
    megabytes = int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6
    pathlib.Path({path!r}).write_text(json.dumps([sum(hash_seconds[:1]), megabytes]))

ChainVerifier.resume = timed_resume
atexit.register(write_figures)
"""


class Cost(NamedTuple):
    """What a command needs. Its CPU time excludes one hash of the bytes before the checkpoint."""

    cpu_seconds: float
    hash_seconds: float
    megabytes: float


def main() -> int:
    """Print the size, the CPU times and the memory, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.health_history", description=__doc__)
    parser.add_argument("--runs", type=int, default=35_000, help="scheduled runs in the long log")
    parser.add_argument("--rounds", type=int, default=3, help="times to take the lowest of")
    options = parser.parse_args()
    with start_bench_lab(6, 0.0, "g") as (lab, _):
        new = lab.folder / "new"
        old = lab.folder / "old"
        inventory = f"--inventory={lab.inventory}"
        run_suite(["health", inventory, f"--reports={new}"])
        shutil.copytree(new, old)
        _repeat_logged_run(old / lab.cluster.name, options.runs)
        size = sum(path.stat().st_size for path in old.rglob("*"))

        def compare(*arguments: str) -> tuple[Cost, Cost]:
            return _compare_costs(list(arguments), old, new, options.rounds)

        health_costs = {
            "A run with a report": compare("health", inventory),
            "An unchanged scheduled run": compare("health", inventory, "--scheduled"),
            "`status`": compare("log", "status"),
        }
        step_costs = {
            "A gate": compare("--gate=0.1", inventory),
            "`restore status`": compare("restore", "status", inventory),
        }
        _open_upgrade(lab)
        server = lab.cluster.control_planes[0].name
        # The first run reserves the server, and the measured ones repeat the step.
        next_step = ["upgrade", "next", server, "--resume", inventory]
        run_suite([*next_step, f"--reports={lab.folder / 'before'}"])
        step_costs["`upgrade next`"] = compare(*next_step)
    rows = []
    missed_goals = []
    if size >= _MAX_BYTES:
        missed_goals.append(f"the reports directory stays below {_MAX_BYTES / 1e6:.0f} MB")
    for title, (cost, baseline) in (health_costs | step_costs).items():
        ratio = cost.cpu_seconds / baseline.cpu_seconds
        max_ratio = _MAX_STEP_CPU_RATIO if title in step_costs else _MAX_HEALTH_CPU_RATIO
        rows.append(
            (title, f"{ratio:.2f}x", f"{cost.hash_seconds:.1f} s", f"{cost.megabytes:.0f} MB")
        )
        if ratio > max_ratio:
            missed_goals.append(f"{title} needs at most {max_ratio:g} times the CPU time")
        if title in step_costs and cost.megabytes >= _MAX_STEP_MEGABYTES:
            missed_goals.append(f"{title} needs less than {_MAX_STEP_MEGABYTES} MB")
    subject = f"After {options.runs:,} scheduled health runs ({size / 1e6:.0f} MB)"
    heading = [subject, "CPU time, relative to a new log", "Hash", "Peak memory"]
    print(format_markdown_table(heading, rows))
    return report_goals(missed_goals)


def _open_upgrade(lab: BenchLab) -> None:
    """Open an upgrade with a third log, so that it is equally new to both measured logs."""
    assert lab.control is not None
    inventory = yaml.safe_load(lab.inventory.read_text("utf-8"))
    inventory["limits"] = {"roll_settle": 0.001}
    lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
    lab.control({"snapshot": "before-upgrade"})
    options = [f"--inventory={lab.inventory}", f"--reports={lab.folder / 'before'}"]
    run_suite(["upgrade", "before", f"--to={_TARGET}", *options])


def _repeat_logged_run(folder: Path, runs: int) -> None:
    """Append that many runs to a log with one real run. The last of them starts about now."""
    lines = list(read_log_lines(folder))
    generate_health_log(
        folder.parent,
        folder.name,
        list(LogReader(folder, "").read().checks.values()),
        runs,
        first_day=datetime.now(UTC) - timedelta(days=runs / RUNS_PER_DAY),
        lines={line.kind: line.fields for line in lines},
        report=next(folder.glob("*-health.html")),
    )


def _compare_costs(arguments: list[str], old: Path, new: Path, rounds: int) -> tuple[Cost, Cost]:
    """Return the cost of the command's fastest run with the old reports and with the new ones."""
    costs: dict[Path, list[Cost]] = {new: [], old: []}
    for _ in range(rounds):
        for reports, samples in costs.items():
            samples.append(_measure_cost(arguments, reports))
    return min(costs[old]), min(costs[new])


def _measure_cost(arguments: list[str], reports: Path) -> Cost:
    """Run the command once with these reports, and return its cost."""
    figures = reports.with_suffix(".json")
    setup = _INSTRUMENTATION.format(path=str(figures))
    seconds = run_suite([*arguments, f"--reports={reports}"], setup=setup)
    hash_seconds, megabytes = json.loads(figures.read_text("utf-8"))
    return Cost(seconds.cpu - hash_seconds, hash_seconds, megabytes)


if __name__ == "__main__":
    raise SystemExit(main())
