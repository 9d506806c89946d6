"""What was right once, kept as text: a change of it is seen in a diff, and is a decision."""

from __future__ import annotations

import os
from pathlib import Path

FOLDER = Path(__file__).parent


def hold(name, lines):
    """The lines are the file's; with GOLDEN=write they become it."""
    if os.environ.get("GOLDEN") == "write":
        (FOLDER / name).write_text("".join(f"{line}\n" for line in lines), "utf-8")
    assert lines == lines_of(name), f"if that is meant, GOLDEN=write writes {name} anew"


def hold_scenario(name, verdicts, console):
    """These verdicts are what that scenario came to, with one of the selections that replay it."""
    line = scenario_line(name, verdicts)
    known = [each for each in lines_of("scenarios.txt") if each.startswith(f"{name} | ")]
    assert line in known, "\n".join(
        [
            "selftests/golden/scenarios.txt has",
            *known,
            "and, if this is meant, is to have",
            line,
            console,
        ]
    )


def scenario_line(name, verdicts):
    by_verdict = (
        " ".join([verdict, *(key for key in verdicts if verdicts[key] == verdict)])
        for verdict in sorted(set(verdicts.values()))
    )
    return " | ".join([name, *by_verdict])


def lines_of(name):
    return (FOLDER / name).read_text("utf-8").splitlines()
