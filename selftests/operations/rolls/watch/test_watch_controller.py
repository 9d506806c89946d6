"""`watch --authorize` when the controller does not simply finish its Job."""

import re
import signal

import pytest

from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.lab.components.rolls import operator
from rke2_acceptance.procedures.rolls.state import NodeStatus
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import TARGET

pytestmark = pytest.mark.thorough


def list_objects(lab, kind):
    return lab.lab.lab.world.objects.select(kind, "system-upgrade")


def edit_plan(lab, **spec):
    patch = {"spec": spec}
    lab.apply(lambda world: world.objects.merge("Plan", "system-upgrade", "rke2-servers", patch))


def assert_withdrawn(lab, status):
    server = lab.names[0]
    assert (lab.releases[-1], list_objects(lab, "Job"), list_objects(lab, "Pod")) == ([], [], [])
    assert lab.read_roll().nodes[server].status is status
    assert lab.lab.lab.world.hosts[server].rke2.binary != TARGET


@pytest.mark.extended
def test_a_pending_pod_is_withdrawn_however_the_run_ends(two_nodes):
    lab = two_nodes
    server = lab.names[0]
    lab.apply_plans()
    lab.apply(fault("upgrade-pod-stays-pending", node=server))
    plugin = ("-p", "selftests.operations.rolls.watch.killing")

    ended = lab.pace(*plugin, KILL_AFTER="2", KILL_SIGNAL=str(signal.SIGINT.value))
    assert f"{server} is withdrawn" in ended.text, ended.screen
    assert_withdrawn(lab, NodeStatus.RESERVED)

    end = lab.begin("upgrade_watch", "--authorize=Ann")
    lab.wait_until(lambda: list_objects(lab, "Pod"))
    locks = DrillLocks(lab.lab.cluster, lab.lab.client, {})
    locks.set_latch("a drill failed")
    ended = end()
    assert (ended.status, "set the latch" in ended.text) == (1, True), ended.screen
    assert_withdrawn(lab, NodeStatus.RESERVED)
    locks.clear_latch()

    lab.set_limits(roll_recovery=3)
    ended = lab.pace()
    assert "stays Pending" in ended.text, ended.screen
    assert_withdrawn(lab, NodeStatus.FAILED)

    lab.set_limits(roll_recovery=240)
    assert lab.pace(*plugin, KILL_AFTER="2").status != 0
    lab.wait_until(lambda: list_objects(lab, "Pod"))
    ended = lab.run("upgrade_abandon", "--reason=the pod cannot start")
    assert f"deleted the job that had not started on {server}" in ended.text, ended.screen
    assert_withdrawn(lab, NodeStatus.RESERVED)


@pytest.mark.extended
def test_a_job_that_hits_its_deadline_is_explained_and_the_advice_continues_the_roll(two_nodes):
    lab = two_nodes
    server = lab.names[0]
    lab.apply(fault("upgrade-job-hangs", node=server, seconds=6))
    lab.apply_plans()

    ended = lab.pace()

    assert "DeadlineExceeded" in ended.text, ended.screen
    assert "log: waiting for the lock" in ended.text, ended.screen
    assert "waiting for the lock" in lab.read_roll().events[-1].data["reason"]
    assert "an earlier job" in lab.pace().text

    async def follow_advice(world):
        world.upgrade_controller.hanging_nodes.clear()
        arguments = re.search(r"allow a new job: kubectl (.*?-found)", ended.text)[1]
        assert await operator.run_kubectl(world, arguments)

    lab.apply(follow_advice)
    edit_plan(lab, jobActiveDeadlineSecs=None)
    lab.finish(lab.begin("upgrade_watch", "--authorize=Ann"))


@pytest.mark.extended
def test_an_invalid_plan_fails_and_a_closed_window_pauses_without_failing_the_node(two_nodes):
    lab = two_nodes
    lab.apply_plans()
    lab.apply(fault("plan-is-invalid"))
    ended = lab.pace()
    assert (ended.status, "is invalid: spec.drain" in ended.text) == (1, True), ended.screen
    assert_withdrawn(lab, NodeStatus.PENDING)

    edit_plan(lab, drain=None)
    lab.apply(fault("plan-window-closed"))
    ended = lab.pace()
    assert (ended.status, "PAUSED  the window of Plan" in ended.text) == (1, True), ended.screen
    assert_withdrawn(lab, NodeStatus.RESERVED)

    edit_plan(lab, window=None)
    lab.finish(lab.begin("upgrade_watch", "--authorize=Ann"))
