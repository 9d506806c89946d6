"""One turn of one contestant in a process of its own, so that its memory is its own.

Prints one JSON object: seconds of each thing it was asked to do, and its memory.
"""

from __future__ import annotations

import argparse
import json
import resource
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from bench.contestants import CONTESTANTS, BenchError
from bench.lab_testbed import BenchLab

if TYPE_CHECKING:
    from collections.abc import Callable

_KIB_PER_MIB = 1024


def main() -> int:
    """Do what the command line says; 1 if the contestant was not answered."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("contestant", choices=CONTESTANTS)
    parser.add_argument("inventory", type=Path)
    parser.add_argument("actions", nargs="+", help="methods of the contestant, in order")
    parser.add_argument("--cold", action="store_true", help="connect to no more than is asked")
    options = parser.parse_args()
    contestant = CONTESTANTS[options.contestant](BenchLab.from_inventory(options.inventory))
    seconds: dict[str, list[float]] = {}
    try:
        if not options.cold:
            contestant.connect()
        for action in options.actions:
            seconds.setdefault(action, []).append(_measure_seconds(getattr(contestant, action)))
    except BenchError as error:
        print(error, file=sys.stderr)
        return 1
    finally:
        contestant.close()
    print(json.dumps({"seconds": seconds, "mib": _get_peak_memory_mib()}))
    return 0


def run_turn(testbed: BenchLab, name: str, arguments: list[str]) -> dict[str, Any]:
    """Start that process, and read what it prints."""
    ended = subprocess.run(
        [sys.executable, "-m", "bench.turn", name, str(testbed.inventory), *arguments],
        capture_output=True,
        text=True,
        check=False,
    )
    if ended.returncode != 0:
        raise BenchError(f"{name}: {ended.stderr.strip()[-600:]}")
    answer: dict[str, Any] = json.loads(ended.stdout)
    return answer


def measure_cold_start(testbed: BenchLab, name: str, action: str) -> float:
    """Seconds from the start of that process to its end, logging in included."""
    return _measure_seconds(lambda: run_turn(testbed, name, ["--cold", action]))


def _measure_seconds(action: Callable[[], object]) -> float:
    started = time.perf_counter()
    action()
    return time.perf_counter() - started


def _get_peak_memory_mib() -> float:
    """Peak of this process and of the largest it started, in MiB."""
    peaks = (resource.getrusage(each).ru_maxrss for each in _RUSAGE_TARGETS)
    return sum(peaks) / _KIB_PER_MIB


_RUSAGE_TARGETS = (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)


if __name__ == "__main__":
    raise SystemExit(main())
