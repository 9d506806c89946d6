"""Compares an upgrade of 50 agents with `--parallel=10` and one by one.

The roll with batches really runs on the embedded lab: every `next` and `node` is a new process,
and the suite decides how large each batch is. A real node needs minutes for its upgrade and its
settling time, which is not waited for but added once for each batch. The first agent goes alone,
so the time for one by one is its time multiplied by the number of agents.
"""

from __future__ import annotations

import argparse
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, NamedTuple

import yaml

from bench.command import run_suite, try_suite
from bench.figures import format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab

if TYPE_CHECKING:
    from collections.abc import Sequence

    from bench.lab_testbed import BenchLab

_MAX_RATIO: Final = 0.2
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
    options = parser.parse_args()
    batches = _upgrade_cluster(options.agents, options.parallel)
    one_by_one = [batches[0]] * options.agents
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
    print(f"Batch sizes: {[batch.size for batch in batches]}. Ratio of the totals: {ratio:.2f}.")
    print("The commands for --parallel=1 are extrapolated from the first agent, which goes alone.")
    goal = f"a roll with batches takes at most {_MAX_RATIO:g} times as long as one without"
    return report_goals([goal] if ratio > _MAX_RATIO else [])


def _upgrade_cluster(agents: int, parallel: int) -> list[Batch]:
    """Upgrade the servers and then the agents, and return the batches of the agents."""
    with start_bench_lab(_SERVERS + agents, 0.0, "g") as (lab, _):
        assert lab.control is not None
        inventory = yaml.safe_load(lab.inventory.read_text("utf-8")) | {"limits": _LIMITS}
        lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
        lab.control({"snapshot": "before-upgrade"})
        run_suite(_build_arguments(lab, "before", f"--to={_TARGET}", f"--parallel={parallel}"))
        for server in lab.cluster.control_planes:
            _upgrade_batch(lab, [server.name])
        remaining = [node.name for node in lab.cluster.workers]
        batches = [_upgrade_batch(lab, remaining[:1])]
        while remaining := remaining[batches[-1].size :]:
            batches.append(_upgrade_batch(lab, remaining[:parallel]))
        return batches


def _upgrade_batch(lab: BenchLab, names: Sequence[str]) -> Batch:
    """Reserve nodes in turn until one does not fit, upgrade them, and check them concurrently."""
    assert lab.control is not None
    started = time.perf_counter()
    run_suite(_build_arguments(lab, "next", names[0]))
    reserved = [names[0]]
    for name in names[1:]:
        if not try_suite(_build_arguments(lab, "next", name, "--no-wait")):
            break
        reserved.append(name)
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
