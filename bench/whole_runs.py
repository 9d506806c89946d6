"""Times whole runs of phases D and D2, and compares them with those of release 0.3.0."""

import argparse
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from bench.baseline import prepare_baseline
from bench.command import Seconds, run_python
from bench.figures import ROUND_TRIP_SECONDS, format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab
from rke2_acceptance.common.workstation.installation import SUITE_DIR

_MAX_EXTRA_SECONDS: Final = {6: 3.0, 100: 8.0}
"""How much longer than with release 0.3.0 a run may take, by the number of nodes."""
_PHASES: Final = ("D", "D2")
_PASS_EARLIER_PHASES: Final = """\
import pathlib, sys
from selftests.passed import Phase, pass_all_before
pass_all_before(pathlib.Path(sys.argv[1]), Phase.D)
"""


class Comparison(NamedTuple):
    """The median times of one phase on a cluster of one size."""

    phase: str
    nodes: int
    baseline: Seconds
    current: Seconds

    @property
    def extra_seconds(self) -> float:
        """Return how much longer the run takes than with release 0.3.0."""
        return self.current.elapsed - self.baseline.elapsed


def main() -> int:
    """Print the medians, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.whole_runs", description=__doc__)
    sizes = list(_MAX_EXTRA_SECONDS)
    parser.add_argument(
        "--nodes", type=int, nargs="+", choices=sizes, default=sizes, help="cluster sizes"
    )
    parser.add_argument("--rounds", type=int, default=3, help="rounds on six nodes")
    options = parser.parse_args()
    comparisons = []
    with TemporaryDirectory(prefix="rke2-bench-") as directory:
        baseline = prepare_baseline(Path(directory))
        for nodes in options.nodes:
            comparisons += _compare(baseline, nodes, options.rounds if nodes == min(sizes) else 1)
    rows = [
        (
            f"{row.phase}, {row.nodes} nodes",
            _format_seconds(row.baseline),
            _format_seconds(row.current),
            f"{row.extra_seconds:+.1f} s",
        )
        for row in comparisons
    ]
    print(format_markdown_table(["Whole run", "0.3.0", "This checkout", "Difference"], rows))
    return report_goals(check_whole_run_goals(comparisons))


def check_whole_run_goals(comparisons: Iterable[Comparison]) -> list[str]:
    """Return the goals that the medians miss."""
    return [
        f"{row.phase} on {row.nodes} nodes: at most {limit:g} s longer than with 0.3.0"
        for row in comparisons
        if row.extra_seconds > (limit := _MAX_EXTRA_SECONDS[row.nodes])
    ]


def _compare(baseline: Path, nodes: int, rounds: int) -> list[Comparison]:
    """Time both versions in turns, so that load on the machine affects them alike."""
    times: dict[tuple[Path, str], list[Seconds]] = defaultdict(list)
    for source in [baseline, SUITE_DIR] * rounds:
        # Each version has its own lab, because a lab knows only the commands of its version.
        with start_bench_lab(nodes, ROUND_TRIP_SECONDS, source=source) as (lab, _):
            reports = next(path.parent for path in lab.inventory.parents if path.name == ".lab")
            run_python(["-c", _PASS_EARLIER_PHASES, str(reports)], source)
            for phase in _PHASES:
                arguments = [
                    "-m",
                    f"gate_{phase.lower()}",
                    f"--inventory={lab.inventory}",
                    f"--reports={reports}",
                ]
                times[source, phase].append(run_python(["-m", "pytest", *arguments], source))
    medians = {key: Seconds(*map(median, zip(*runs, strict=True))) for key, runs in times.items()}
    return [
        Comparison(phase, nodes, medians[baseline, phase], medians[SUITE_DIR, phase])
        for phase in _PHASES
    ]


def _format_seconds(seconds: Seconds) -> str:
    """Format the elapsed time with the CPU time."""
    return f"{seconds.elapsed:.1f} s ({seconds.cpu:.1f} s of CPU)"


if __name__ == "__main__":
    sys.exit(main())
