"""What a run and `status` say about a drill that was killed, or that another process is running."""

import pytest

from rke2_acceptance.records.applylog.state.drills import RunningDrill, find_running_drills
from selftests.advice.commands import NextStep, commands_in, status
from selftests.advice.following import FOLLOW_ALL, follow_after_drill
from selftests.drills.killed import drill, lab_and_runners
from selftests.drills.runners import Kill, Runners, mentions_open_undo

pytestmark = pytest.mark.thorough

C5 = ("--gate=C.5", "--authorize=ada")
# The node's timer must not fire by itself on a busy machine, and a failing gate need not wait.
LIMITS = {"undo_failover": 300.0, "vip_settle": 0.1}
STOPPED = "stop keepalived: done: rke-cp01"


def test_after_a_recovery_only_the_lock_is_left_and_one_command_releases_it(tmp_path):
    with lab_and_runners(tmp_path, **LIMITS) as (lab, runners):
        drill(runners, Kill("C.5", STOPPED))
        dead_run = runners.last_run
        early = runners.run(*NextStep.of(runners.reports).command.arguments)
        assert f"run {dead_run} by ada@desk was killed before it finished\n" in early.text
        assert "UNDO NOT CONFIRMED  C.5" in early.text
        assert "--release-lock" not in early.text
        assert "wait until the node's timer" in NextStep.of(runners.reports).first
        assert "keepalived.service is inactive" in status(runners.reports)

        lab.hurry()
        assert lab.eventually(lab.unhealthy) == []
        recovered = runners.run("-m", "gate_b")
        release = NextStep.of(runners.reports).command
        assert release.options.release_lock == f"Grace: run {dead_run} is dead"
        for screen in (recovered.screen, status(runners.reports), runners.run(*C5).screen):
            unwrapped = " ".join(screen.split())
            assert "the cluster has recovered; only the drill's lock is left" in unwrapped
            assert "has not finished" not in unwrapped
            assert set(commands_in(screen)) == {release}
            assert not mentions_open_undo(screen)
            assert "was killed" not in screen

        assert runners.run(*release.arguments).status == 0
        assert not lab.inside(lab.locked)
        assert "lock" not in status(runners.reports)


@pytest.mark.parametrize("at", range(1, 14) if FOLLOW_ALL else [4])
def test_the_advice_alone_cleans_up_after_a_kill(tmp_path, at):
    with lab_and_runners(tmp_path) as (lab, runners):
        assert drill(runners, Kill("C.5", at)).status == -9
        if not follow_after_drill(lab, runners):
            # It had changed nothing, or had recovered, so only the next run notices its lock.
            runners.run("--gate=B.4")
            follow_after_drill(lab, runners)
        assert (lab.inside(lab.unhealthy), lab.inside(lab.locked)) == ([], False)


def test_a_running_drill_is_reported_as_running(tmp_path):
    (tmp_path / "elsewhere").mkdir()
    with lab_and_runners(tmp_path, **LIMITS) as (lab, runners):
        directory = runners.reports / "lab"
        colleague = Runners(lab, tmp_path / "elsewhere")
        same_log = Runners(lab, tmp_path / "elsewhere" / "unused")
        same_log.reports = runners.reports
        runners.begin(*C5, kill=Kill("C.5", STOPPED, "hold"))
        assert lab.holding.wait(120)
        run = runners.last_run
        try:
            running, status_text = find_running_drills(directory), status(runners.reports)
            local = same_log.run("--gate=B.2")
            refused = same_log.run("--release-lock=Grace: it looks dead")
            remote = colleague.run("--gate=B.2")
        finally:
            lab.go.set()
            runners.end()
        assert running == [RunningDrill("C.5", ("rke-cp01",), "ada@desk", run)]
        assert status_text.endswith("next: wait until drill C.5 has ended\n")
        for text in (status_text, local.text, refused.text):
            assert f"drill C.5 is running on rke-cp01 (run {run} of ada@desk)" in text
            assert not mentions_open_undo(text)
            assert not any(word in text for word in ("not finished", "killed"))
        assert "wait until drill C.5 has ended: it may be the cause" in local.text
        assert refused.status == 4
        assert f"the lock on the bastion, drill C.5 is running (run {run} of " in remote.text
        assert find_running_drills(directory) == []


def test_old_advice_does_not_release_the_lock_of_another_run(tmp_path):
    (tmp_path / "elsewhere").mkdir()
    with lab_and_runners(tmp_path) as (lab, runners):
        drill(runners, Kill("C.5", 2))
        runners.run("--gate=B.4")
        release = NextStep.of(runners.reports).command
        lab.release()
        drill(Runners(lab, tmp_path / "elsewhere"), Kill("C.5", 2))
        assert "was not released" in runners.run(*release.arguments).text
        assert lab.inside(lab.locked)
        assert NextStep.of(runners.reports).command != release
