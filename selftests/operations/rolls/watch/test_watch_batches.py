"""`watch` in a roll in which several agents may go at once."""

from dataclasses import replace

import pytest

from rke2_acceptance.procedures.rolls.state import NodeStatus
from selftests.operations.health.harness import load_example

pytestmark = pytest.mark.thorough
WATCH = ("upgrade_watch", "--authorize=Ann")


@pytest.fixture
def lab(open_roll):
    """Return a lab with one server, four agents and an open upgrade with --parallel=3."""
    edge = load_example("edge")
    server, agent = edge.nodes[:2]
    agents = [
        replace(agent, name=f"agent-{number}", address=agent.address + number)
        for number in range(4)
    ]
    example = replace(edge, nodes=(server, *agents))
    return open_roll("--accept=next.outage: announced", "--parallel=3", example=example)


def set_concurrency(lab, concurrency):
    patch = {"spec": {"concurrency": concurrency}}
    lab.apply(lambda world: world.objects.merge("Plan", "system-upgrade", "rke2-agents", patch))


@pytest.mark.extended
def test_a_batch_is_as_large_as_its_plan_allows_and_one_failure_lets_the_others_finish(lab):
    server, first, failing, mate, last = lab.names
    lab.apply_plans()
    set_concurrency(lab, 2)
    lab.apply(lambda world: world.upgrade_controller.failing_nodes.add(failing))

    ended = lab.pace()

    assert (ended.status, "has concurrency 2" in ended.text) == (1, True), ended.screen
    batches = [[server], [first], [failing], [failing, mate], [mate]]
    assert [names for names in lab.releases if names] == batches
    statuses = [lab.read_roll().nodes[name].status for name in (failing, mate, last)]
    assert statuses == [NodeStatus.FAILED, NodeStatus.PASSED, NodeStatus.PENDING]

    def repair(world):
        world.upgrade_controller.failing_nodes.clear()
        for job in world.objects.select("Job", labels={"upgrade.cattle.io/node": failing}):
            world.objects.delete("Job", "system-upgrade", job["metadata"]["name"])

    lab.apply(repair)
    lab.finish(lab.begin(*WATCH))
    assert [names for names in lab.releases if names][len(batches) :] == [[failing], [last]]


@pytest.mark.extended
def test_watch_follows_a_batch_that_someone_else_performs_and_a_skip_that_comes_later(lab):
    server, first, away, *batch = lab.names
    end = lab.begin("upgrade_watch")
    for names in ([server], [first], batch):
        for name in names:
            skip = [f"--skip={away}: away for repair"] if name == first else []
            reserved = lab.run("upgrade_next", f"--node={name}", *skip, workstation="bob")
            assert reserved.status == 0, reserved.screen
        for name in reversed(names):
            lab.upgrade(name)
        lab.wait_until(lambda names=names: set(names) <= set(lab.list_passed()))
    lab.names.remove(away)
    lab.finish(end)
