"""How the next run treats a drill's leftovers, and what else can end or block a drill."""

import xml.etree.ElementTree as ET

import pytest

from selftests.drills.killed import drill, kinds, lab_and_runners
from selftests.drills.runners import Kill, Runners
from selftests.session.suite import begin

pytestmark = pytest.mark.thorough

C5 = ("--gate=C.5", "--authorize=ada")
STOPPED = 8
"""The step line of C.5 that says that keepalived is stopped."""


def test_the_lock_of_a_dead_run_is_never_taken_silently(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        drill(runners, Kill("C.5", STOPPED))
        assert runners.struck == "stop keepalived: done"
        dead_run = runners.last_run
        assert runners.undos == ["C.5.undo UNKNOWN"]

        refused = runners.run(*C5)
        assert refused.status == 1
        assert "BLOCKED  C.5: ada holds the drill lock (taken at " in refused.text
        assert f"\n            run {dead_run}\n" in refused.screen
        assert "UNDO NOT CONFIRMED  C.5" in refused.text
        assert "--release-lock" not in refused.text, "the node has not recovered yet"
        inspection = runners.told_of(dead_run)
        assert inspection["state"] == "failed"
        for expected in (
            "keepalived.service is inactive",
            f"rke2-undo-{dead_run}-C-5.timer",
            "the drill lock",
        ):
            assert expected in str(inspection["now"])
        page = (
            runners.reports / "lab" / next(runners.last_lines("run-start"))["report"]
        ).read_text()
        assert "was not finished" in page

        released = runners.run("--release-lock=grace: that run is dead")
        assert released.status == 0, released.text
        assert "grace: that run is dead" in released.text
        assert not lab.inside(lab.locked)
        assert runners.undos == ["C.5.undo UNKNOWN"], "releasing the lock undoes nothing"

        too_early = runners.run(*C5)
        assert "BLOCKED  C.5" in too_early.text
        assert f"rke2-undo-{dead_run}-C-5.timer (loaded, active, waiting)" in too_early.text

        lab.hurry()
        assert lab.eventually(lab.unhealthy) == []
        passed = runners.run(*C5)
        assert passed.status == 0, passed.text
        assert runners.told_of(dead_run)["state"] == "done"
        assert runners.undos == []
        assert "was not finished" not in runners.run("--gate=B.4").text
        runners.verify()


def test_a_stop_file_ends_the_run_before_its_next_change(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        kill = Kill("C.5", STOPPED - 2, "stop")
        ended = runners.run("--gate=C.5,C.6", "--authorize=ada", kill=kill)
        assert runners.struck == "arm the undo: done"
        assert ended.status == 2, ended.text
        assert "UNKNOWN  C.5" in ended.text
        assert "a colleague stopped the drills" in ended.text
        assert "grace: not now" in ended.text
        assert "1 gate not reached" in ended.text
        assert "stop keepalived: sending" not in runners.titles("C.5")
        assert lab.inside(lab.unhealthy) == []
        assert not lab.inside(lab.locked)
        next_run = runners.run(*C5)
        assert "BLOCKED  C.5" in next_run.text
        assert "a colleague stopped the drills" in next_run.text


def test_of_two_runs_at_once_the_second_is_refused(tmp_path):
    (tmp_path / "elsewhere").mkdir()
    with lab_and_runners(tmp_path) as (lab, runners):
        others = Runners(lab, tmp_path / "elsewhere")
        # On a busy machine, the undo timer would fire while the second warm process starts.
        for end in [begin("--version"), begin("--version")]:
            end()
        runners.begin(*C5, kill=Kill("C.5", STOPPED, "hold"))
        assert lab.holding.wait(120)
        second = others.run("--gate=C.6", "--authorize=bob", "--operator=bob@couch")
        lab.go.set()
        first = runners.end()
        assert second.status == 1
        assert "BLOCKED  C.6" in second.text
        assert "ada holds the drill lock (taken at " in second.text
        assert f"run {runners.last_run}" in next(others.last_lines("gate"))["summary"]
        assert first.status == 0, first.text
        assert not lab.inside(lab.locked)
        assert others.titles("C.6") == ["take the lock: sending"]


def test_a_bug_in_the_suite_still_triggers_the_undo(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        ended = drill(runners, Kill("C.5", STOPPED, "raise"))
        assert ended.status == 1
        assert "KeyError: 'boom'" in ended.text
        assert runners.undone == "keepalived runs on 3 of 3, VIP on rke-cp01, undo timer removed"
        assert "VIP moved" not in str(runners.timeline("C.5"))
        assert lab.inside(lab.unhealthy) == []
        assert runners.titles("C.5")[-1] == "recovery: done"

        at = kinds(runners, "C.5")["disarm the undo: sending"]
        ended = drill(runners, Kill("C.5", at, "raise"))
        assert ended.status == 1
        assert "UNDO NOT CONFIRMED  C.5" in ended.text
        assert lab.inside(lab.latched) == (True, False)
        lab.hurry()
        assert lab.eventually(lab.unhealthy) == []


def test_a_full_disk_does_not_stop_an_undo(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        ended = drill(runners, Kill("C.5", STOPPED, "full"))
        assert ended.status == 3, ended.text
        assert lab.inside(lab.unhealthy) == []
        assert not lab.inside(lab.locked)
        runners.verify()


def test_a_failed_undo_gets_a_separate_row_and_sets_the_latch(tmp_path):
    junit = tmp_path / "junit.xml"
    with lab_and_runners(tmp_path, peer_rejoin=1.0) as (lab, runners):
        lab.inside(lambda: lab.world.faults.start_failure_nodes.add("rke-cp02"))
        ended = runners.run("--gate=C.6,C.5", "--authorize=ada", f"--junitxml={junit}")
        assert ended.status == 1
        assert "Traceback" not in ended.text
        records = {line["gate"]: line for line in runners.last_lines("gate")}
        assert list(records) == ["C.5", "C.6", "C.6.undo"]
        assert records["C.6.undo"]["verdict"] == "FAIL"
        assert "waiting until rke-cp02 is back" in records["C.6.undo"]["summary"]
        assert "rke-cp02 starts rke2-server by itself at " in records["C.6.undo"]["summary"]
        assert lab.inside(lab.latched) == (True, False)
        cases = ET.parse(junit).getroot().iter("testcase")
        rows = {
            properties["gate"]: properties["verdict"]
            for case in cases
            if (
                properties := {
                    prop.get("name"): prop.get("value") for prop in case.iter("property")
                }
            )
        }
        assert rows["C.6.undo"] == "FAIL"
        page = next((runners.reports / "lab").glob("2*-C.6-C.5.html")).read_text()
        assert "C.6.undo" in page

        latched = runners.run(*C5)
        assert "BLOCKED  C.5" in latched.text
        assert "which blocks all drills\n            C.6: the undo failed" in latched.screen
        assert "cat ~/.rke2-acceptance/lab/latch" in latched.text
        cleared = runners.run("--clear-latch=grace: cp02 is back")
        assert (cleared.status, runners.undos) == (1, ["C.6.undo FAIL"])
        assert "the latch is cleared\n" in cleared.text
        assert "(C.6: the undo failed" in runners.lines[-1]["what"]
        assert lab.inside(lab.latched) == (False, False)


def test_stale_preconditions_are_verified_again_before_a_server_is_stopped(tmp_path):
    p1, p3 = "quorum and API (P1)", "both copies of the snapshot (P3)"
    with lab_and_runners(tmp_path, p1_max_age=0.001, p3_max_age=0.001) as (_, runners):
        # The restore verifies both copies in any case.
        for gate, stale in (("F6-2", [p3, p1]), ("F6-3", [p1])):
            first = list(kinds(runners, gate))[: len(stale) + 1]
            expected = [f"prove {precondition} again: done" for precondition in stale]
            assert first == [*expected, "take the lock: sending"]
