"""Times `preflight` on bare machines, and counts its paths and its round trips."""

import argparse
import json
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

import yaml

from bench.command import run_suite
from bench.figures import ROUND_TRIP_SECONDS, format_markdown_table, report_goals
from bench.lab_testbed import BenchLab, start_bench_lab

_GOAL_SECONDS: Final = {6: 15.0, 100: 60.0}
# The relay that counts round trips holds back every response until a whole round is answered.
_TIMEOUTS: Final = {"connect": 300, "command": 300}


class _Figures(NamedTuple):
    """The measurements for one size of cluster."""

    nodes: int
    paths: int
    seconds: float
    cpu_seconds: float


def main() -> int:
    """Print the figures, and return 1 if a run is too slow or the paths do not grow linearly."""
    parser = argparse.ArgumentParser(prog="python -m bench.preflight", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 25, 100], help="cluster sizes")
    parser.add_argument("--round-trips", action="store_true", help="also count the round trips")
    options = parser.parse_args()
    results = [_measure(nodes) for nodes in sorted(set(options.nodes))]
    rows = [
        (f"{row.nodes} nodes", row.paths, f"{row.seconds:.1f} s", f"{row.cpu_seconds:.1f} s")
        for row in results
    ]
    print(format_markdown_table(["Preflight", "Paths", "Time", "CPU time"], rows), flush=True)
    for row in results if options.round_trips else ():
        with start_bench_lab(row.nodes, 0.0, "0") as (lab, relay):
            count = relay.count_round_trips(partial(run_suite, _prepare_arguments(lab)))
        print(f"{row.nodes} nodes: {count} round trips, with the logins")
    missed = [
        f"{row.nodes} nodes take at most {_GOAL_SECONDS[row.nodes]:g} s"
        for row in results
        if row.seconds > _GOAL_SECONDS.get(row.nodes, row.seconds)
    ]
    slopes = {
        (larger.paths - smaller.paths) / (larger.nodes - smaller.nodes)
        for smaller, larger in pairwise(results)
    }
    if len(slopes) > 1:
        missed.append("each agent adds the same number of paths")
    return report_goals(missed)


def _measure(nodes: int) -> _Figures:
    """Return the figures of a whole run that passes, from the start of its process."""
    with start_bench_lab(nodes, ROUND_TRIP_SECONDS, "0") as (lab, _):
        seconds = run_suite(_prepare_arguments(lab))
        (log,) = (lab.folder / "reports").glob("*/apply-log.jsonl")
        lines = map(json.loads, log.read_text("utf-8").splitlines())
        (facts,) = (line["facts"] for line in lines if "paths" in line.get("facts", {}))
    paths = facts["paths"] + facts["untested_paths"]
    if facts["open_paths"] != paths:
        raise SystemExit(f"only {facts['open_paths']} of {paths} paths are open")
    return _Figures(nodes, paths, seconds.elapsed, seconds.cpu)


def _prepare_arguments(lab: BenchLab) -> list[str]:
    """Raise the timeouts in the lab's inventory, and return the arguments of a run."""
    inventory = yaml.safe_load(lab.inventory.read_text("utf-8"))
    inventory["limits"] |= _TIMEOUTS
    lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
    return ["preflight", f"--inventory={lab.inventory}", f"--reports={lab.folder / 'reports'}"]


if __name__ == "__main__":
    raise SystemExit(main())
