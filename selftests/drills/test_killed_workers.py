"""A worker ends up schedulable and Ready, wherever its drill is interrupted."""

import time
from itertools import count

import pytest

from rke2_acceptance.lab.model.phase import Phase
from selftests.drills.killed import FAULT_STEPS, KILL_SERIES, drill, kinds, lab_and_runners
from selftests.drills.outliving import UNCUT_COMMAND_LIMIT
from selftests.drills.runners import Kill

pytestmark = pytest.mark.thorough

READ_ONLY = "--gate=B.4"
"""Selects a gate that changes nothing."""


def workers(folder, **limits):
    # The API stays up in these drills, so only a busy machine could make a sample time out.
    return lab_and_runners(folder, phase=Phase.W, nodes=6, sampler_request=20.0, **limits)


def cordon(world, name, *, wanted):
    """Cordon or uncordon a node, as an operator would."""
    world.objects.merge("Node", "", name, {"spec": {"unschedulable": wanted or None}})


@pytest.mark.parametrize(("first", "distance"), KILL_SERIES)
@pytest.mark.parametrize("gate", ["W-1", "W-2"])
def test_after_sigkill_the_worker_recovers_and_the_next_run_reports_it(
    tmp_path, gate, first, distance
):
    with workers(tmp_path, command=UNCUT_COMMAND_LIMIT) as (lab, runners):
        killed = ""
        for at in count(first or FAULT_STEPS[gate], distance):
            ended = drill(runners, Kill(gate, at))
            if killed:
                inspection = runners.told_of(killed)
                assert inspection["state"] == "done", inspection
            if runners.struck is None:
                break
            assert ended.status == -9, ended.text
            # A machine stays reachable for a moment after the reboot command.
            time.sleep(0.2)
            lab.hurry()
            assert lab.eventually(lab.unhealthy) == [], runners.struck
            runners.verify()
            killed = runners.last_run
            lab.release()
        assert ended.status == 0, ended.text
        assert at > 7
        assert f"{gate} of run {killed} (ada@desk) was not finished" in ended.text
        assert lab.eventually(lab.unhealthy) == []


@pytest.mark.extended
def test_the_next_run_undoes_a_drain_at_once_and_nothing_else(tmp_path):
    with workers(tmp_path, command=UNCUT_COMMAND_LIMIT) as (lab, runners):
        for step, at in kinds(runners, "W-1").items():
            ended = drill(runners, Kill("W-1", at))
            assert (runners.struck, ended.status) == (step, -9), ended.text
            dead_run = runners.last_run
            drain_started = "start the drain: sending" in runners.titles("W-1")
            lab.inside(lambda: cordon(lab.world, "rke-platform03", wanted=True))
            next_run = runners.run(READ_ONLY)
            assert next_run.status == 0, next_run.text
            inspection = runners.told_of(dead_run)
            assert lab.inside(lab.unhealthy) == ["rke-platform03 is cordoned"], (step, inspection)
            (now,) = inspection["now"]
            assert "ada holds the drill lock" in now or "lock or latch remains" in now, inspection
            undone = f"W-1 of run {dead_run} has been undone: " in next_run.text
            uncordoned = "rke-platform01 was uncordoned, and" in next_run.text
            assert uncordoned <= (undone and drain_started), step
            if step in {"start the drain: done", "the fault is proved: done"}:
                assert uncordoned, next_run.text
            lab.inside(lambda: cordon(lab.world, "rke-platform03", wanted=False))
            lab.release()
            runners.verify()


def test_a_cordon_without_an_undo_timer_is_reported_but_not_removed(tmp_path):
    with workers(tmp_path) as (lab, runners):
        at = kinds(runners, "W-1")["the fault is proved: done"]
        drill(runners, Kill("W-1", at))
        dead_run = runners.last_run
        lab.hurry()
        assert lab.eventually(lab.unhealthy) == []
        lab.inside(lambda: cordon(lab.world, "rke-platform01", wanted=True))
        next_run = runners.run(READ_ONLY)
        assert next_run.status == 1
        assert "UNDO NOT CONFIRMED" in next_run.text
        assert lab.inside(lab.unhealthy) == ["rke-platform01 is cordoned"]
        inspection = runners.told_of(dead_run)
        assert inspection["state"] == "failed"
        assert "rke-platform01 is cordoned" in str(inspection["now"])
        assert "rke2.yaml uncordon rke-platform01" in str(inspection["next"])
        assert "has been undone" not in next_run.text


@pytest.mark.parametrize("gate", ["W-1", "W-2"])
@pytest.mark.extended
def test_after_a_signal_the_worker_is_brought_back_at_once(tmp_path, gate):
    with workers(tmp_path) as (lab, runners):
        for number, (step, at) in enumerate(_changes(kinds(runners, gate))):
            action = ("SIGTERM", "SIGINT", "SIGHUP")[number % 3]
            ended = drill(runners, Kill(gate, at, action))
            assert runners.struck == step, ended.text
            assert ended.status == 2, ended.text
            assert "Traceback" not in ended.text
            assert lab.inside(lab.unhealthy) == [], step
            assert not lab.inside(lab.locked)
            assert f"interrupted by {action}" in ended.text
            assert "recovery: done" in runners.titles(gate)
            runners.verify()


@pytest.mark.parametrize("gate", ["W-1", "W-2"])
@pytest.mark.extended
def test_after_a_short_cut_the_drill_goes_on_or_is_undone(tmp_path, gate):
    with workers(tmp_path) as (lab, runners):
        for step, at in _changes(kinds(runners, gate)):
            ended = drill(runners, Kill(gate, at, "cut 0.3"))
            assert runners.struck == step
            assert ended.status in {0, 1}, ended.text
            assert lab.eventually(lab.unhealthy) == [], step
            assert not lab.inside(lab.locked), step
            assert not list(runners.last_lines("gate", gate=f"{gate}.undo")), ended.text
            runners.verify()


def _changes(kinds):
    """Yield the steps that change the worker, with their line numbers."""
    for step, at in kinds.items():
        if step.startswith(("start the drain", "uncordon", "reboot")):
            yield step, at
