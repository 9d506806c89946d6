"""Tests of `upgrade watch --authorize`, which releases nodes to system-upgrade-controller."""

import platform
import signal
import time

import pytest

from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.drills.locks import DrillLocks, DrillRefusedError
from rke2_acceptance.operations.roll_checks.pacing import lock_for_roll, require_own_lock
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.records.applylog.liveness import RunLock
from selftests.operations.rolls.harness import TARGET, serve_roll

HOST = platform.node()
PENDING, RESERVED, PASSED = NodeStatus.PENDING, NodeStatus.RESERVED, NodeStatus.PASSED


def list_upgraded(lab):
    return [name for name in lab.names if lab.lab.lab.world.hosts[name].rke2.binary == TARGET]


def pace_until_killed(lab, changes, **options):
    """Run `watch --authorize`, and kill it as soon as it has made that many changes."""
    ended = lab.pace(
        "-p", "selftests.operations.rolls.watch.killing", KILL_AFTER=str(changes), **options
    )
    assert ended.status in {-signal.SIGKILL, 128 + signal.SIGKILL}, ended.screen


@pytest.mark.thorough
def test_a_run_that_is_killed_at_each_step_is_continued_and_never_releases_two_nodes(two_nodes):
    lab, (server, agent) = two_nodes, two_nodes.names
    lab.apply_plans()

    def kill_after(changes, **options):
        pace_until_killed(lab, changes, **options)
        return [node.status for node in lab.read_roll().nodes.values()], lab.releases[-1]

    # Between the reservation and the label.
    assert kill_after(1) == ([RESERVED, PENDING], [])
    # After the label. This run checks `next` again and renews the reservation first.
    assert kill_after(2, workstation="bob") == ([RESERVED, PENDING], [server])
    assert [line["node"] for line in lab.read_log("authorization", "bob")] == [server]
    # Without the suite, the controller finishes this node and starts no other.
    lab.wait_until(lambda: list_upgraded(lab))
    time.sleep(1)
    assert list_upgraded(lab) == [server]
    # Between the pass and the removal of the label.
    assert kill_after(1) == ([PASSED, PENDING], [server])
    # Between two nodes.
    assert kill_after(1, workstation="bob") == ([PASSED, PENDING], [])
    # After the last node has passed, with its label still set.
    assert kill_after(3) == ([PASSED, PASSED], [agent])
    lab.finish(lab.begin("upgrade_watch", "--authorize=Ann"))
    assert (lab.released, lab.releases[-1]) == ([server, agent], [])


@pytest.mark.thorough
@pytest.mark.extended
def test_another_workstation_continues_and_an_expired_authorization_only_pauses(two_nodes):
    lab, (server, agent) = two_nodes, two_nodes.names
    lab.apply_plans()
    pace_until_killed(lab, 2, workstation="bob", WORKSTATION="bobs-laptop")
    refused = lab.pace()
    assert (refused.status, "BLOCKED  watch.lock" in refused.text) == (1, True), refused.screen
    assert "a `watch` by bob on bobs-laptop holds the lock" in refused.text, refused.screen
    assert '--release-lock="NAME: reason" --inventory=' in refused.text, refused.screen
    released = lab.run(None, "--release-lock=Ann: the laptop is off")
    assert released.status == 0, released.screen

    # The settling time of the released node outlasts the window.
    lab.set_limits(roll_settle=1.1)
    paused = lab.pace("--window=1s")
    assert paused.status == 1
    assert "PAUSED  the authorization by Ann expired" in paused.text, paused.screen
    assert "upgrade watch --authorize=Ann --window=2h --inventory=" in paused.text, paused.screen
    roll = lab.read_roll()
    assert (roll.is_open, roll.events[-1].type) == (True, EventType.NODE_PASSED)
    assert (lab.released, lab.releases[-1]) == ([server], [])
    pace_until_killed(lab, 2)
    assert lab.released == [server, agent]


@pytest.mark.thorough
@pytest.mark.extended
def test_a_missing_plan_the_latch_and_a_failed_job_each_stop_the_roll(two_nodes):
    lab, server = two_nodes, two_nodes.names[0]
    locks = DrillLocks(lab.lab.cluster, lab.lab.client, {})
    lab.set_limits(roll_recovery=0.5)
    assert f"no Plans for RKE2 would select {server}" in lab.pace().text
    lab.set_limits(roll_recovery=240)
    lab.apply_plans()
    locks.set_latch("a drill failed")
    ended = lab.pace()
    assert (ended.status, "set the latch" in ended.text) == (1, True), ended.screen
    assert (lab.released, lab.read_roll().has_started) == ([], False)
    assert "lock" not in locks.list_flags()

    locks.clear_latch()
    lab.apply(lambda world: world.upgrade_controller.failing_nodes.add(server))
    ended = lab.pace()
    assert (ended.status, "BackoffLimitExceeded" in ended.text) == (1, True), ended.screen
    assert lab.read_roll().nodes[server].status is NodeStatus.FAILED
    assert (lab.released, lab.releases[-1], list_upgraded(lab)) == ([server], [], [])


def test_only_the_lock_of_a_dead_run_of_the_same_roll_is_taken_over(tmp_path):
    with serve_roll(tmp_path / "lab", nodes=4) as lab:
        folder = tmp_path / "log"
        folder.mkdir(mode=0o700)

        def lock(run, roll="roll", **owner):
            locks = DrillLocks(lab.cluster, lab.client, {"run": run, "host": HOST} | owner)
            lock_for_roll(locks, roll, folder)
            return locks

        alive = RunLock(folder, "first")
        alive.acquire()
        first = lock("first")
        with pytest.raises(DrillRefusedError, match="run first"):
            lock("second")
        alive.release()
        with pytest.raises(DrillRefusedError, match="run first"):
            lock("second", roll="another")
        second = lock("second")
        require_own_lock(second)
        with pytest.raises(CheckFailedError, match="no longer holds the lock"):
            require_own_lock(first)
        # A run that saw the same dead holder comes too late.
        with pytest.raises(DrillRefusedError, match="run second"):
            DrillLocks(lab.cluster, lab.client, {"run": "third"}).take_over("first")
        second.unlock()
        lock("remote", host="another-workstation")
        with pytest.raises(DrillRefusedError, match="--release-lock"):
            lock("fourth")
