"""What a health run costs: `python -m bench.health`."""

from __future__ import annotations

import subprocess
import sys
import time
from statistics import median
from typing import TYPE_CHECKING

from bench.figures import ROUND_TRIP
from bench.stand import stand
from rke2_acceptance.reach.asker import RemoteAsker
from rke2_acceptance.reach.ssh.bastion import BastionLink
from rke2_acceptance.subjects.health.questions import questions

if TYPE_CHECKING:
    from bench.stand import Stand


def main() -> None:
    """Round trips of the batch over open links, and whole runs on 6 and 60 nodes."""
    with stand(6, 0.0, "g") as (near, _), stand(6, ROUND_TRIP, "g") as (far, _):
        trips = (_batch(far) - _batch(near)) / ROUND_TRIP
        with stand(60, ROUND_TRIP, "g") as (large, _):
            six, sixty = (median(_run(each) for _ in range(3)) for each in (far, large))
    print(f"health: {trips:.1f} round trips; 6 nodes {six:.2f} s, 60 nodes {sixty / six:.2f} times")


def _batch(built: Stand) -> float:
    asker, seconds = RemoteAsker(built.cluster, BastionLink(built.cluster)), []
    for _ in range(8):
        asker.forget()
        started = time.perf_counter()
        asker.ask_ahead(questions(built.cluster))
        seconds.append(time.perf_counter() - started)
    asker.close()
    return median(seconds[1:])


def _run(built: Stand) -> float:
    target = [f"--inventory={built.inventory}", f"--reports={built.folder}"]
    started = time.perf_counter()
    subprocess.check_output([sys.executable, "-m", "pytest", "-m", "health", *target])
    return time.perf_counter() - started


if __name__ == "__main__":
    main()
