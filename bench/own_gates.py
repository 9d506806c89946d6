"""Measures how the CPU time of a run grows with the number of a user's gates and of nodes."""

import argparse
import tempfile
from pathlib import Path
from statistics import mean
from typing import Final

import yaml

from bench.command import run_python
from bench.figures import format_markdown_table, report_goals

_GATES_PER_PHASE: Final = 6
_FACTOR: Final = 10
_MAX_RATIO: Final = 12.0
_START: Final = (1, 1)
"""The gates and nodes of a run that costs nothing but its start."""
_SMALL: Final = (30, 4)
_LARGE: Final = {"gates": (300, 4), "nodes": (30, 40)}
_ROUNDS: Final = 3
_SHORT_RUNS: Final = 3
"""How often the two short runs are repeated before each long one."""

# The lab runs in a child process, whose CPU time is not the suite's. The clock starts after
# the main imports, because their time varies by a large part of what the smaller runbook costs.
_MAIN: Final = """
import atexit, pathlib, time
import paramiko, pytest, rke2_acceptance.api, rke2_acceptance.session.run
import rke2_acceptance.cli as cli
start = time.process_time()
atexit.register(lambda: pathlib.Path("cpu").write_text(str(time.process_time() - start)))
exit(cli.main())
"""


def main() -> int:
    """Print the CPU times, and return 1 if they grow faster than the work."""
    argparse.ArgumentParser(prog="python -m bench.own_gates", description=__doc__).parse_args()
    seconds = _measure_all_sizes()
    rows = [(*size, f"{cpu:.2f} s") for size, cpu in seconds.items()]
    print(format_markdown_table(["Gates", "Nodes", "CPU time"], rows))
    missed_goals = []
    for name, large in _LARGE.items():
        ratio = (seconds[large] - seconds[_START]) / (seconds[_SMALL] - seconds[_START])
        print(f"{_FACTOR} times the {name}: {ratio:.1f} times the CPU time, without the start")
        if not 0 < ratio <= _MAX_RATIO:
            missed_goals.append(f"{_FACTOR} times the {name} cost at most {_MAX_RATIO:g} times")
    return report_goals(missed_goals)


def _measure_all_sizes() -> dict[tuple[int, int], float]:
    """Return the mean CPU time for each number of gates and of nodes.

    The sizes take turns, so that a change in the machine's speed affects them alike. A ratio is
    divided by the difference of the two short runs, which vary the most and so run most often.
    Their median would leave out the slow moments that every long run includes.
    """
    samples: dict[tuple[int, int], list[float]] = {}
    for large in list(_LARGE.values()) * _ROUNDS:
        for size in [_START, _SMALL] * _SHORT_RUNS + [large]:
            samples.setdefault(size, []).append(_measure(*size))
    return {size: mean(times) for size, times in samples.items()}


def _measure(gates: int, nodes: int) -> float:
    """Return the suite's CPU time for a run in which every gate passes on every node."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        _write_inventory(directory, nodes)
        markers = _write_runbook(directory, gates)
        arguments = ["--lab", "--lab-inventory=cluster.yaml", "-m", " or ".join(markers)]
        run_python(["-c", _MAIN, *arguments], directory)
        return float((directory / "cpu").read_text("utf-8"))


def _write_inventory(directory: Path, nodes: int) -> None:
    """Write the inventory of a cluster with one server, whose other nodes are agents."""
    entries = [
        {"name": f"node-{n}", "role": "server" if n == 1 else "agent", "address": f"192.0.2.{n}"}
        for n in range(1, nodes + 1)
    ]
    inventory = {
        "name": "bench",
        "parts": [],
        "gates": ["runbook"],
        "ssh": {"user": "ubuntu"},
        "nodes": entries,
    }
    (directory / "cluster.yaml").write_text(yaml.safe_dump(inventory), "utf-8")


def _write_runbook(directory: Path, gates: int) -> list[str]:
    """Write phases that each wait for the one before, and return their markers."""
    lines = ["from rke2_acceptance.api import gate, phase"]
    phases: list[str] = []
    for number in range(gates):
        if number % _GATES_PER_PHASE == 0:
            name = f"stage{len(phases)}"
            lines.append(f"phase({name!r}, 'A stage', after={phases[-1:]!r})")
            phases.append(name)
        lines += [
            f"@gate('{phases[-1]}.{number}')",
            f"def test_node_has_an_address_{number}(node):",
            "    assert node.address",
        ]
    (directory / "runbook").mkdir()
    (directory / "runbook" / "test_stages.py").write_text("\n".join(lines) + "\n", "utf-8")
    return [f"gate_{name}" for name in phases]


if __name__ == "__main__":
    raise SystemExit(main())
