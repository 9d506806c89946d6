"""On a cluster with every part, a skipped node excuses what it explains and nothing else."""

import pytest

from rke2_acceptance.operations.roll_checks.skips import leave_out_nodes
from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.health.harness import fault
from selftests.operations.rolls.before.test_health_gates import find_problem


def skip(lab, name):
    lab.roll.skip_nodes({name: "repair"})
    lab.cluster = leave_out_nodes(lab.cluster, [name], lab.cluster.admin_host)
    lab.client.extend(lab.cluster.with_skipped_nodes)


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["rke-cp01", "rke-platform02"])
def test_health_excuses_the_dead_node_but_no_fault_elsewhere(lab, name):
    lab.apply(fault("node-dead", node=name))
    skip(lab, name)
    assert find_problem(lab) == ""
    lab.apply(fault("keepalived-nopreempt", node="rke-cp03"))
    assert "H24.configuration: rke-cp03" in find_problem(lab)


@pytest.mark.thorough
def test_a_server_that_is_skipped_but_alive_does_not_count_for_quorum(lab):
    lab.open_roll()
    skip(lab, "rke-cp03")
    failures = lab.run_step("next", "rke-cp01", gates=["next.quorum"]).failures
    assert "would lose quorum without rke-cp01" in failures["next.quorum"]
    lab.record(EventType.NODE_PASSED, "rke-cp01")
    assert not lab.run_step("next", "rke-platform01", gates=["next.quorum"]).failures
