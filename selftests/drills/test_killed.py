"""A drill that restores its node leaves nothing broken, wherever it is interrupted."""

from itertools import count

import pytest

from selftests.drills.killed import FAULT_STEPS, KILL_SERIES, drill, kinds, lab_and_runners
from selftests.drills.outliving import UNCUT_COMMAND_LIMIT
from selftests.drills.runners import Kill

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(("first", "distance"), KILL_SERIES)
@pytest.mark.parametrize("gate", ["C.5", "C.6", "F6-2", "F6-2R"])
def test_after_sigkill_the_node_restores_itself_and_the_next_run_reports_it(
    tmp_path, gate, first, distance
):
    # A busy machine can stall the lab beyond its own limits. The outage's are the runbook's.
    limits = {"outage_longest": 10.0, "outage_window": 15.0, "peer_rejoin": 20.0}
    with lab_and_runners(tmp_path, command=UNCUT_COMMAND_LIMIT, **limits) as (lab, runners):
        killed = ""
        for at in count(first or FAULT_STEPS[gate], distance):
            ended = drill(runners, Kill(gate, at))
            if killed:
                inspection = runners.told_of(killed)
                assert inspection["state"] == "done", inspection
            if runners.struck is None:
                break
            assert ended.status == -9, ended.text
            lab.hurry()
            assert lab.eventually(lab.unhealthy) == [], runners.struck
            runners.verify()
            assert runners.undos == runners.owed(gate), runners.struck
            killed = runners.last_run
            lab.release()
        # The last run had fewer steps than `at`, so it was not killed, and it passes.
        assert ended.status == 0, ended.text
        assert at > 13
        assert f"{gate} of run {killed} (ada@desk) was not finished" in ended.text
        assert runners.undos == []
        assert lab.eventually(lab.unhealthy) == []


@pytest.mark.extended
def test_a_snapshot_may_be_killed_at_any_step(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        for at in count(1):
            ended = drill(runners, Kill("P2", at))
            if runners.struck is None:
                break
            assert ended.status == -9, ended.text
            assert lab.inside(lab.unhealthy) == []
            assert not lab.inside(lab.locked)
            runners.verify()
        assert ended.status == 0, ended.text
        assert at > 9
        assert "was killed before it finished" in ended.text


@pytest.mark.parametrize("gate", ["C.5", "C.6"])
@pytest.mark.extended
def test_a_signal_triggers_the_undo_immediately(tmp_path, gate):
    with lab_and_runners(tmp_path, command=UNCUT_COMMAND_LIMIT) as (lab, runners):
        step_numbers = kinds(runners, gate)
        # C.6 differs from C.5 in what it stops and starts.
        chosen = {step: at for step, at in step_numbers.items() if gate == "C.5" or "rke2" in step}
        assert len(chosen) >= 4
        for number, (step, at) in enumerate(chosen.items()):
            action = ("SIGTERM", "SIGINT", "SIGHUP")[number % 3]
            ended = drill(runners, Kill(gate, at, action))
            assert runners.struck == step, ended.text
            assert ended.status == 2, ended.text
            assert "Traceback" not in ended.text
            assert lab.inside(lab.unhealthy) == [], step
            assert not lab.inside(lab.locked)
            assert f"interrupted by {action}" in ended.text
            titles = runners.titles(gate)
            if "arm the undo: sending" in titles:
                assert "recovery: done" in titles
                assert runners.undone.endswith("undo timer removed")
            if "start" in step:
                assert f"{action}: undo in progress, at most " in ended.text
            runners.verify()


@pytest.mark.parametrize("gate", ["C.5", "C.6"])
@pytest.mark.extended
def test_after_a_short_cut_the_undo_takes_a_new_connection(tmp_path, gate):
    with lab_and_runners(tmp_path) as (lab, runners):
        step_numbers = kinds(runners, gate)
        for step, at in step_numbers.items():
            if not step.endswith("sending") or (gate == "C.6" and "rke2" not in step):
                continue
            ended = drill(runners, Kill(gate, at, "cut 0.3"))
            assert runners.struck == step
            assert ended.status in {0, 1}, ended.text
            assert lab.inside(lab.unhealthy) == [], step
            assert not lab.inside(lab.locked), step
            assert not list(runners.last_lines("gate", gate=f"{gate}.undo")), ended.text
            runners.verify()


@pytest.mark.extended
def test_after_a_long_cut_the_timer_restores_the_node(tmp_path):
    # The timer must not fire before the cut, and the run waits as long as the timer.
    with lab_and_runners(tmp_path, undo_failover=10.0) as (lab, runners):
        for step in ("arm the undo: done", "stop keepalived: done", "start keepalived: sending"):
            ended = drill(runners, Kill("C.5", f"{step}: rke-cp01", "cut"))
            assert runners.struck == step
            assert ended.status == 1, ended.text
            assert lab.eventually(lab.unhealthy) == [], step
            undo = next(runners.last_lines("gate", gate="C.5.undo"))
            assert undo["verdict"] == "UNKNOWN"
            assert "waiting until rke-cp01 is reachable" in undo["summary"]
            assert "rke-cp01 starts keepalived by itself at " in undo["summary"]
            assert "the lock was not released" in ended.text
            runners.verify()
            killed = runners.last_run
            lab.inside(lab.relay.reconnect)
            assert runners.run("--gate=B.4").status == 0
            inspection = runners.told_of(killed)
            assert (inspection["state"], len(inspection["now"])) == ("failed", 1), inspection
            assert "ada holds the drill lock" in inspection["now"][0]
            lab.release()


@pytest.mark.extended
def test_a_start_is_advised_only_while_the_server_is_stopped(tmp_path):
    with lab_and_runners(tmp_path, undo_outage=3600) as (lab, runners):
        runners.follows_advice = False
        drill(runners, Kill("C.6", FAULT_STEPS["C.6"]))
        (server,) = lab.inside(lab.stopped)
        command = "sudo systemctl start --no-block rke2-server.service"
        text = runners.run("--gate=0.7").text
        assert f"on {server}: {command}" in text
        assert "change nothing" not in text
        assert lab.type(server, command) == 0
        assert "start the services" not in runners.run("--gate=0.7").text
