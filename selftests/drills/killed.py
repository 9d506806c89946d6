"""Helpers shared by the tests that kill a run during a drill."""

from contextlib import contextmanager

import pytest

from rke2_acceptance.lab.model.phase import Phase
from selftests.advice.following import follow_after_drill
from selftests.drills.outliving import Outliving
from selftests.drills.runners import Runners

SELECTED = {
    "P2": "--gate=P1,P2",
    "C.5": "--gate=C.5",
    "C.6": "--gate=C.6",
    "F6-2": "--gate=P1,P2,P3,P4,F6-2",
    "F6-2R": "--gate=F6-2R",
    "F6-3": "--gate=P1,P2,P3,P4,F6-3",
    "G.4": "--gate=G.4",
    "G.9": "--gate=G.9",
    "W-1": "--gate=W-1",
    "W-2": "--gate=W-2",
}
KILL_SERIES = [
    pytest.param(None, 100, id="once"),
    pytest.param(1, 2, id="odd steps", marks=pytest.mark.extended),
    pytest.param(2, 2, id="even steps", marks=pytest.mark.extended),
]
"""The first step at which a drill is killed, by default its fault, and the distance to the next."""
FAULT_STEPS = {"C.5": 8, "C.6": 8, "F6-2": 8, "F6-2R": 8, "W-1": 9, "W-2": 7}
"""The number of the line that a drill logs once it has caused its fault."""


@contextmanager
def lab_and_runners(folder, *, phase=Phase.C, nodes=3, **limits):
    """Yield a lab that outlives the runs, and the `Runners` that start runs against it.

    Whatever the test leaves behind is then cleaned up by following the advice of `status`.
    """
    (folder / "lab").mkdir()
    lab = Outliving(folder / "lab", phase=phase, nodes=nodes, **limits)
    with lab:
        runners = Runners(lab, folder)
        yield lab, runners
        if runners.follows_advice:
            follow_after_drill(lab, runners)


def drill(runners, kill):
    """Run the drill that `kill` names, and interrupt it as `kill` specifies."""
    return runners.run(SELECTED[kill.gate], "--authorize=ada", kill=kill)


def kinds(runners, gate):
    """Run the drill undisturbed, and map each `step: state` to the number of its first line."""
    ended = runners.run(SELECTED[gate], "--authorize=ada")
    assert ended.status == 0, ended.text
    numbers = {}
    for number, title in enumerate(runners.titles(gate), start=1):
        numbers.setdefault(title, number)
    return numbers
