"""Runs one round of one contestant in a separate process, to measure its memory alone.

It prints one JSON object with the duration of each action and the peak memory.
"""

import argparse
import json
import resource
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench.contestants import CONTESTANTS, SUITE_NAME, BenchError
from bench.lab_testbed import BenchLab

_KIB_PER_MIB = 1024


def main() -> int:
    """Time the actions named on the command line, print JSON, and return 1 on failure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("contestant", choices=CONTESTANTS)
    parser.add_argument("inventory", type=Path)
    parser.add_argument("actions", nargs="+", help="methods of the contestant, in order")
    parser.add_argument(
        "--cold", action="store_true", help="do not connect before the first action"
    )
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


def prepare_other_tools() -> list[str]:
    """Return the names of the other tools that are installed, and print which are not."""
    # `ssh` stops its ProxyCommand with SIGHUP. Under nohup, child processes inherit that the signal
    # is ignored, so the ProxyCommand would never exit.
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)
    if shutil.which("ssh") is None:
        print("only the suite is measured: the other tools need `ssh`, which is not installed")
        return []
    names = [name for name in CONTESTANTS if name != SUITE_NAME]
    if not Path(sys.executable).with_name("ansible").exists():
        print("ansible is not measured: it is not installed here; `make bench` installs it")
        names.remove("ansible")
    return names


def run_turn(testbed: BenchLab, name: str, arguments: list[str]) -> dict[str, Any]:
    """Benchmark the named tool in a child process, and return its timings and peak memory."""
    process = subprocess.run(
        [sys.executable, "-m", "bench.turn", name, str(testbed.inventory), *arguments],
        capture_output=True,
        text=True,
        check=False,
    )
    if process.returncode != 0:
        raise BenchError(f"{name}: {process.stderr.strip()[-600:]}")
    result: dict[str, Any] = json.loads(process.stdout)
    return result


def measure_cold_start(testbed: BenchLab, name: str, action: str) -> float:
    """Return the seconds that a new process needs for the action, including logging in."""
    return _measure_seconds(lambda: run_turn(testbed, name, ["--cold", action]))


def _measure_seconds(action: Callable[[], object]) -> float:
    """Call the function, and return how many seconds it took."""
    started = time.perf_counter()
    action()
    return time.perf_counter() - started


def _get_peak_memory_mib() -> float:
    """Return the peak memory of this process plus that of its largest child, in MiB."""
    # For this process, `getrusage` would include the memory of the parent that started it.
    status = Path("/proc/self/status").read_text("utf-8")
    own_peak = int(status.partition("VmHWM:")[2].split()[0])
    return (own_peak + resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss) / _KIB_PER_MIB


if __name__ == "__main__":
    raise SystemExit(main())
