"""What was right once, kept as text: a change of it is seen in a diff, and is a decision."""

import fcntl
import os
from pathlib import Path

from rke2_acceptance.inventory.verdicts import Verdict

FOLDER = Path(__file__).parent


def hold(name, lines):
    """The lines are the file's; with GOLDEN=write they become it."""
    if os.environ.get("GOLDEN") == "write":
        (FOLDER / name).write_text("".join(f"{line}\n" for line in lines), "utf-8")
    assert lines == lines_of(name), f"if that is meant, GOLDEN=write writes {name} anew"


def hold_scenario(name, verdicts, console):
    """These verdicts are what that scenario came to, with one of the selections that replay it."""
    line = scenario_line(name, verdicts)
    if os.environ.get("GOLDEN") == "write":
        _rewrite(line)
        return
    known = [each for each in lines_of("scenarios.txt") if each.startswith(f"{name} | ")]
    assert line in known, "\n".join(
        [
            "selftests/golden/scenarios.txt has",
            *known,
            "and, if this is meant, GOLDEN=write makes it",
            line,
            console,
        ]
    )


def _rewrite(line):
    """It takes the place of that scenario's lines about any of the same gates."""
    name, *words = line.split()
    gates = set(words) - {"|", *Verdict}
    with (FOLDER / "scenarios.txt").open("r+", encoding="utf-8") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        lines = file.read().splitlines()
        if line not in lines:
            kept = [
                e for e in lines if not e.startswith(f"{name} |") or gates.isdisjoint(e.split())
            ]
            file.seek(0)
            file.write("".join(f"{each}\n" for each in sorted([*kept, line])))
            file.truncate()


def scenario_line(name, verdicts):
    by_verdict = (
        " ".join([verdict, *(key for key in verdicts if verdicts[key] == verdict)])
        for verdict in sorted(set(verdicts.values()))
    )
    return " | ".join([name, *by_verdict])


def lines_of(name):
    return (FOLDER / name).read_text("utf-8").splitlines()
