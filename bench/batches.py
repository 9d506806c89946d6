"""Compares an upgrade of 50 agents with `--parallel=10` and one by one.

The servers, the first agent and the first batches are really upgraded on the embedded lab: every
`next` and `node` is a new process, and the suite decides how large each batch is. The later batches
are extrapolated from those, and the roll without batches from the first agent, which goes alone.
A real node needs minutes for its upgrade and its settling time. That time is not waited for, but is
added once for each batch.
"""

import argparse
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

import yaml

from bench.command import read_suite_output, run_suite
from bench.figures import format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab
lazy from bench.lab_testbed import BenchLab

_MAX_RATIO: Final = 0.25
_TARGET: Final = "v1.36.4+rke2r1"
_SERVERS: Final = 3
_LIMITS: Final = {"roll_settle": 0.001, "roll_node": 120, "roll_recovery": 120, "roll_poll": 0.5}


class Batch(NamedTuple):
    """How many nodes went together, and how long the suite's commands took for them."""

    size: int
    seconds: float


def main() -> int:
    """Print both times, and return 1 if the batches do not save enough."""
    parser = argparse.ArgumentParser(prog="python -m bench.batches", description=__doc__)
    parser.add_argument("--agents", type=int, default=50, help="the number of agents")
    parser.add_argument("--parallel", type=int, default=10, help="the value of --parallel")
    parser.add_argument(
        "--node-seconds",
        type=float,
        default=120.0,
        help="the simulated time for upgrading a node and letting it settle",
    )
    parser.add_argument("--batches", type=int, default=2, help="how many batches really run")
    options = parser.parse_args()
    measured = _upgrade_cluster(options.agents, options.parallel, max(1, options.batches))
    batches = _extrapolate(measured, options.agents)
    one_by_one = [measured[0]] * options.agents
    totals = []
    rows = []
    for parallel, roll in ((1, one_by_one), (options.parallel, batches)):
        commands = sum(batch.seconds for batch in roll)
        simulated = len(roll) * options.node_seconds
        totals.append(commands + simulated)
        rows.append(
            (parallel, len(roll), f"{commands:.0f} s", f"{simulated:.0f} s", f"{totals[-1]:.0f} s")
        )
    headings = ["`--parallel`", "Batches", "The suite's commands", "Simulated node work", "Total"]
    print(format_markdown_table(headings, rows))
    ratio = totals[1] / totals[0]
    sizes = ", ".join(str(batch.size) for batch in measured)
    print(f"The ratio is {ratio:.2f}. Batches of {sizes} really ran, and the rest is extrapolated.")
    goal = f"a roll with batches takes at most {_MAX_RATIO:g} times as long as one without"
    return report_goals([goal] if ratio > _MAX_RATIO else [])


def _extrapolate(measured: Sequence[Batch], agents: int) -> list[Batch]:
    """Return the batches of all agents. Those that did not run are like the last one that did."""
    batches = list(measured)
    last = measured[-1]
    while remaining := agents - sum(batch.size for batch in batches):
        size = min(last.size, remaining)
        batches.append(Batch(size, last.seconds * size / last.size))
    return batches


def _upgrade_cluster(agents: int, parallel: int, count: int) -> list[Batch]:
    """Upgrade the servers, the first agent and `count` batches, and return those of the agents."""
    with start_bench_lab(_SERVERS + agents, 0.0, "g") as (lab, _):
        assert lab.control is not None
        inventory = yaml.safe_load(lab.inventory.read_text("utf-8")) | {"limits": _LIMITS}
        lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
        lab.control({"snapshot": "before-upgrade"})
        run_suite(_build_arguments(lab, "before", f"--to={_TARGET}", f"--parallel={parallel}"))
        for _server in lab.cluster.control_planes:
            _upgrade_batch(lab, 1)
        batches = [_upgrade_batch(lab, 1)]
        while len(batches) <= count and (
            remaining := agents - sum(batch.size for batch in batches)
        ):
            batches.append(_upgrade_batch(lab, min(parallel, remaining)))
        return batches


def _upgrade_batch(lab: BenchLab, size: int) -> Batch:
    """Reserve as many nodes as fit, up to `size`, upgrade them, and check them concurrently."""
    assert lab.control is not None
    started = time.perf_counter()
    reserved: list[str] = []
    while len(reserved) < size:
        arguments = _build_arguments(lab, "next", *(["--no-wait"] if reserved else []))
        if not (name := read_suite_output(arguments).strip()):
            break
        reserved.append(name)
    if not reserved:
        raise SystemExit("`upgrade next` reserved no node, although none was in progress")
    seconds = time.perf_counter() - started
    for name in reserved:
        lab.control({"upgrade": name, "version": _TARGET})
    started = time.perf_counter()
    with ThreadPoolExecutor(len(reserved)) as pool:
        list(pool.map(run_suite, [_build_arguments(lab, "node", name) for name in reserved]))
    return Batch(len(reserved), seconds + time.perf_counter() - started)


def _build_arguments(lab: BenchLab, *arguments: str) -> list[str]:
    """Return the arguments for a step of the upgrade on this lab."""
    target = [f"--inventory={lab.inventory}", f"--reports={lab.folder / 'reports'}"]
    return ["upgrade", *arguments, *target]


if __name__ == "__main__":
    raise SystemExit(main())
