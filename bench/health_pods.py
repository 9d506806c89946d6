"""Peak memory and CPU time of a health run on many pods: `python -m bench.health_pods`.

This checkout and release 0.3.0 take turns on the same lab. Give the path of another checkout to
measure that one instead of this one.
"""

import argparse
import asyncio
import gc
import multiprocessing
import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, mkdtemp
from typing import NamedTuple

import yaml

from bench.baseline import prepare_baseline
from bench.figures import format_markdown_table, report_goals
from rke2_acceptance.lab.api.objects import copy_json
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import Scenario
from rke2_acceptance.lab.server import Lab, LabSettings
lazy from rke2_acceptance.lab.model.world import World

_MAX_MEGABYTES = 250
_MAX_CPU_RATIO = 1.2
# The lab takes seconds to list so many pods, which must not end the run early.
_TIMEOUTS = dict.fromkeys(("connect", "command", "etcd", "kubectl", "api_request"), 120.0)


class Usage(NamedTuple):
    """The peak memory and the CPU time of a health run."""

    megabytes: float
    cpu_seconds: float


def main() -> int:
    """Print what the health runs of both versions used, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", nargs="?", type=Path, default=Path(__file__).parents[1])
    parser.add_argument("--pods", type=int, default=50_000)
    parser.add_argument("--rounds", type=int, default=3, help="runs of each version")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    with TemporaryDirectory(prefix="rke2-bench-") as name:
        directory = Path(name)
        sources = [prepare_baseline(directory), options.checkout] * options.rounds
        runs = _measure_in_turns(sources, options.pods, directory)
    baseline = _compute_medians(runs[0::2])
    current = _compute_medians(runs[1::2])
    rows = [
        (version, f"{usage.megabytes:.0f} MB", f"{usage.cpu_seconds:.1f} s")
        for version, usage in (("0.3.0", baseline), ("This checkout", current))
    ]
    heading = [f"Health run on {options.pods:,} pods", "Peak memory", "CPU time"]
    print(format_markdown_table(heading, rows))
    print(f"The ratio of the CPU times is {current.cpu_seconds / baseline.cpu_seconds:.2f}.")
    return report_goals(check_usage_goals(baseline, current))


def check_usage_goals(baseline: Usage, current: Usage) -> list[str]:
    """Return the goals that the current version misses."""
    missed_goals = []
    if current.megabytes > _MAX_MEGABYTES:
        missed_goals.append(f"a health run needs at most {_MAX_MEGABYTES} MB")
    if current.cpu_seconds > _MAX_CPU_RATIO * baseline.cpu_seconds:
        missed_goals.append(f"a health run needs at most {_MAX_CPU_RATIO:g} times the CPU of 0.3.0")
    return missed_goals


def _compute_medians(runs: Sequence[Usage]) -> Usage:
    """Return the median of each figure."""
    return Usage(median(run.megabytes for run in runs), median(run.cpu_seconds for run in runs))


def _measure_in_turns(sources: Sequence[Path], pods: int, directory: Path) -> list[Usage]:
    """Start one lab, and measure a health run of each checkout on it."""
    with serve_lab(directory, partial(add_pods, pods)) as inventory:
        # Each run has its own reports directory, so that none reads the history of another.
        return [_measure(source, inventory, mkdtemp(dir=directory)) for source in sources]


@contextmanager
def serve_lab(directory: Path, change: Callable[[World], None]) -> Iterator[Path]:
    """Run a lab with this change in another process, and provide the path of its inventory."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    lab = multiprocessing.Process(target=_serve, args=(directory, change, sender))
    lab.start()
    sender.close()
    try:
        yield receiver.recv()
    finally:
        lab.terminate()
        lab.join()


def _measure(source: Path, inventory: Path, reports: str) -> Usage:
    """Run all health checks of a checkout and return what they used, or exit if they fail."""
    target = [f"--inventory={inventory}", f"--reports={reports}"]
    command = [sys.executable, "-m", "pytest", "-m", "health", *target]
    return measure_command(command, source, Path(reports, "console.txt"))


def measure_command(command: Sequence[str], directory: Path, console: Path) -> Usage:
    """Run a command in the directory and return what it used, or exit if it fails."""
    with console.open("wb") as output:
        runner = subprocess.Popen(command, cwd=directory, stdout=output, stderr=subprocess.STDOUT)
    _, status, usage = os.wait4(runner.pid, 0)
    runner.returncode = os.waitstatus_to_exitcode(status)
    if runner.returncode:
        sys.stderr.write(console.read_text("utf-8", "replace"))
        sys.exit(f"{command[0]} in {directory} exited {runner.returncode}, so no figure counts")
    megabytes = usage.ru_maxrss / (1024**2 if sys.platform == "darwin" else 1024)
    return Usage(megabytes, usage.ru_utime + usage.ru_stime)


def add_pods(pods: int, world: World) -> None:
    """Add that many healthy pods."""
    model = world.objects.select("Pod", "kube-system", {"k8s-app": "kube-dns"})[0]
    del model["metadata"]["ownerReferences"]
    for number in range(pods):
        pod = copy_json(model)
        pod["metadata"] |= {"name": f"app-{number}", "namespace": "default"}
        pod["metadata"] |= {"uid": f"00000000-0000-4000-8000-{number:012}", "labels": {}}
        world.objects.put(pod)


def _serve(reports: Path, change: Callable[[World], None], sender: Connection) -> None:
    """Run a lab with this change, and send the path of its inventory to `sender`."""

    async def serve() -> None:
        scenario = Scenario(Path("pods"), "many pods", {}, Phase.G, (), (), (change,), ())
        inventory = await Lab(LabSettings(reports, (scenario,))).start()
        # An earlier release refuses the limits that it does not know.
        document = yaml.safe_load(inventory.read_text()) | {"limits": _TIMEOUTS}
        inventory.write_text(yaml.safe_dump(document))
        sender.send(inventory)
        await asyncio.Event().wait()

    # Otherwise the lab would spend much of its time searching the pods for reference cycles.
    gc.disable()
    asyncio.run(serve())


if __name__ == "__main__":
    raise SystemExit(main())
