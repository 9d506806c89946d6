"""Tests of `upgrade watch --authorize`, which releases nodes to system-upgrade-controller."""

import platform
import signal
import time

import pytest

from rke2_acceptance.applylog.liveness import RunLock
from rke2_acceptance.drills.locks import DrillLocks, DrillRefusedError
from rke2_acceptance.inventory.verdicts import CheckFailedError
from rke2_acceptance.roll_checks.watch.lock import lock_for_roll, require_own_lock
from rke2_acceptance.rolls.state import NodeStatus
from selftests.health.harness import fault
from selftests.rolls.harness import TARGET, serve_roll

NODES = ["rke-cp01", "rke-cp02", "rke-cp03", "rke-platform01"]
KILLING = ("-p", "selftests.rolls.watch.killing")
HOST = platform.node()


def list_upgraded(lab):
    return [name for name in NODES if lab.lab.lab.world.hosts[name].rke2.binary == TARGET]


def kill_at_each_step(lab, name):
    """Let one killed run after another take the node through its four changes."""
    earlier = NODES[: NODES.index(name)]
    expected = [
        (NodeStatus.RESERVED, []),
        (NodeStatus.RESERVED, [name]),
        (NodeStatus.PASSED, [name]),
        (NodeStatus.PASSED, []),
    ]
    for index, state in enumerate(expected):
        # The second run checks `next` again and renews the reservation before it sets the label.
        changes = {"KILL_AFTER": "2" if index == 1 else "1"}
        ended = lab.pace(*KILLING, workstation=("ann", "bob")[index % 2], **changes)
        assert ended.status in {-signal.SIGKILL, 128 + signal.SIGKILL}, ended.screen
        assert (lab.read_roll().nodes[name].status, lab.releases[-1]) == state
        if index == 1:
            # Without the suite, the controller finishes this node and starts no other.
            lab.wait_until(lambda: name in list_upgraded(lab))
            time.sleep(1)
            assert list_upgraded(lab) == [*earlier, name]


def finish(lab):
    """Run `watch --authorize` to the end of the roll, and take the snapshot that it asks for."""
    end = lab.begin("upgrade_watch", "--authorize=Ann")
    lab.wait_until(lambda: lab.list_passed() == NODES)
    lab.take_snapshot()
    ended = end()
    assert ended.status == 0, ended.screen
    assert not lab.read_roll().is_open
    assert (lab.released, lab.releases[-1]) == (NODES, [])


def test_a_run_that_is_killed_at_each_step_is_continued(open_upgrade):
    lab = open_upgrade()
    lab.apply_plans()
    kill_at_each_step(lab, NODES[0])
    assert lab.released == NODES[:1]
    assert [line["node"] for line in lab.read_log("authorization", "bob")] == NODES[:1]


@pytest.mark.thorough
def test_a_roll_is_completed_after_many_killed_runs(open_upgrade):
    lab = open_upgrade()
    lab.apply_plans()
    for name in NODES[:2]:
        kill_at_each_step(lab, name)
    finish(lab)


@pytest.mark.thorough
def test_nothing_is_released_while_something_forbids_it(open_upgrade):
    lab = open_upgrade()
    assert "no Plans for RKE2 would select rke-cp01" in lab.pace().text
    lab.apply_plans()
    locks = DrillLocks(lab.lab.cluster, lab.lab.client, {})
    locks.set_latch("a drill failed")
    ended = lab.pace()
    assert (ended.status, "set the latch" in ended.text) == (1, True)
    assert (lab.released, lab.read_roll().has_started, locks.list_flags() & {"lock"}) == (
        [],
        False,
        set(),
    )


@pytest.mark.thorough
def test_an_expired_authorization_only_pauses_releases(open_upgrade):
    lab = open_upgrade()
    lab.apply_plans()
    lab.pace(*KILLING, KILL_AFTER="2")
    ended = lab.pace("--window=1s")
    assert ended.status != 0
    assert "expired" in ended.text
    assert (lab.list_passed(), lab.releases[-1]) == (NODES[:1], [])
    finish(lab)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "cause"),
    [
        ("upgrade-job-fails", "BackoffLimitExceeded"),
        ("upgrade-pod-stays-pending", "Unschedulable"),
    ],
)
def test_a_job_that_does_not_succeed_stops_the_roll(open_upgrade, name, cause):
    lab = open_upgrade()
    lab.apply_plans()
    lab.apply(fault(name, node=NODES[0]))
    ended = lab.pace()
    assert (ended.status, cause in ended.text) == (1, True), ended.screen
    assert lab.read_roll().nodes[NODES[0]].status is NodeStatus.FAILED
    assert (lab.released, lab.releases[-1], list_upgraded(lab)) == (NODES[:1], [], [])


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
