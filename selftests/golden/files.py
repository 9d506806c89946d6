"""Comparisons with golden files, which make every change in behaviour visible in a diff."""

import fcntl
import os
from pathlib import Path

from rke2_acceptance.common.findings.verdicts import Verdict

GOLDEN_DIR = Path(__file__).parent


def assert_matches_golden(name, lines):
    """Assert that the lines match the golden file, or write them if GOLDEN=write is set."""
    if os.environ.get("GOLDEN") == "write":
        (GOLDEN_DIR / name).write_text("".join(f"{line}\n" for line in lines), "utf-8")
    assert lines == read_golden_lines(name), f"if this is intended, update {name} with GOLDEN=write"


def assert_golden_verdicts(name, verdicts, console):
    """Assert that the verdicts match one of the scenario's lines in `scenarios.txt`.

    A scenario has one line for each selection of gates that replays it.
    """
    line = format_scenario_line(name, verdicts)
    if os.environ.get("GOLDEN") == "write":
        _rewrite(line)
        return
    golden_lines = [
        golden_line
        for golden_line in read_golden_lines("scenarios.txt")
        if golden_line.startswith(f"{name} | ")
    ]
    assert line in golden_lines, "\n".join(
        [
            "selftests/golden/scenarios.txt has",
            *golden_lines,
            "if the change is intended, GOLDEN=write replaces that with",
            line,
            console,
        ]
    )


def _rewrite(line):
    """Store the line, replacing the scenario's lines that mention any of the same gates."""
    name, *words = line.split()
    gates = set(words) - {"|", *Verdict}
    with (GOLDEN_DIR / "scenarios.txt").open("r+", encoding="utf-8") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        lines = file.read().splitlines()
        if line not in lines:
            retained = [
                old_line
                for old_line in lines
                if not old_line.startswith(f"{name} |") or gates.isdisjoint(old_line.split())
            ]
            file.seek(0)
            file.write("".join(f"{new_line}\n" for new_line in sorted([*retained, line])))
            file.truncate()


def format_scenario_line(name, verdicts):
    """Format a scenario's verdicts as a line of `scenarios.txt`."""
    by_verdict = (
        " ".join([verdict, *(key for key in verdicts if verdicts[key] == verdict)])
        for verdict in sorted(set(verdicts.values()))
    )
    return " | ".join([name, *by_verdict])


def read_golden_lines(name):
    """Return the lines of a golden file."""
    return (GOLDEN_DIR / name).read_text("utf-8").splitlines()


def read_golden_verdicts():
    """Return the verdicts in `scenarios.txt` by the scenario's name and the gate's key."""
    scenarios = {}
    for line in read_golden_lines("scenarios.txt"):
        name, *groups = line.split(" | ")
        for verdict, *keys in map(str.split, groups):
            scenarios.setdefault(name, {}).update(dict.fromkeys(keys, verdict))
    return scenarios
