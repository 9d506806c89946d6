"""The limits of the refusals that a user's drill can get."""

import pytest

from rke2_acceptance.drills.disruptive_commands import list_drained_nodes
from rke2_acceptance.drills.locks import DrillRefusedError
from selftests.drills.refusals.harness import runbook_cluster
from selftests.operations.disruption import ways
from selftests.operations.disruption.test_every_way import cordon_other_agents, inject
from selftests.operations.restore.harness import AGENT, FIRST, SECOND, THIRD
from selftests.operations.restore.test_startup import add_settings


def test_the_last_agent_is_drained_only_with_an_acceptance(lab_with_agents):
    lab = lab_with_agents
    cordon_other_agents(lab, limit=1)
    assert not ways.try_command_drill(ways.DRAIN, lab).refusals
    cordon_other_agents(lab)
    (refusal,) = ways.try_command_drill(ways.DRAIN, lab, accepted={}).refusals
    assert f"--accept='next.nodes={AGENT}: REASON'" in refusal
    assert not ways.try_command_drill(ways.DRAIN, lab, accepted={"next.nodes": "idle"}).refusals
    inject(f"node-cordoned: {AGENT}", lab)
    assert not ways.try_command_drill(ways.DRAIN, lab).refusals


@pytest.mark.parametrize(
    "script",
    [
        f"kubectl uncordon {FIRST}; kubectl drain --force node/{AGENT} && echo {SECOND}",
        f"sh -c 'kubectl --kubeconfig=/etc/{FIRST} drain \\\n {AGENT}'",
        f'node={AGENT}; kubectl drain "$node"',
    ],
)
def test_the_target_of_a_drain_is_the_node_that_it_names(script):
    assert [node.name for node in list_drained_nodes(script, runbook_cluster().nodes)] == [AGENT]


@pytest.mark.parametrize("setting", ["cluster-reset: true", "datastore-endpoint: https://db:2379"])
def test_a_plain_drill_changes_the_datastore_only_with_an_acceptance(lab, setting):
    add_settings(lab, SECOND, setting)
    (refusal,) = ways.try_plain_drill(ways.RESTART, lab).refusals
    assert f"--accept='next.configuration={SECOND}: REASON'" in refusal
    accepted = {"next.configuration": "a migration"}
    assert not ways.try_plain_drill(ways.RESTART, lab, accepted=accepted).refusals


def test_only_a_server_that_the_drill_has_stopped_may_reset_etcd(lab):
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(activity, SECOND, ways.STOP)
    for name in (SECOND, THIRD):
        add_settings(lab, name, "cluster-reset: true")
    ways.announce_command(activity, SECOND, ways.RESTART)
    with pytest.raises(DrillRefusedError, match="`cluster-reset` is set"):
        ways.announce_command(activity, THIRD, ways.RESTART)


@pytest.mark.parametrize("undo", [ways.RESTART, ways.REBOOT])
def test_a_restart_in_the_undo_is_checked_before_the_fault(lab, undo):
    add_settings(lab, SECOND, "cluster-reset: true")
    (refusal,) = ways.try_command_drill("true", lab, undo=undo).refusals
    assert "its undo would restart RKE2" in refusal
    assert refusal.count("`cluster-reset` is set") == 1


def test_a_teardown_cannot_repeat_a_refused_stop_while_the_obstacle_remains(lab):
    lab.on(THIRD, "/usr/local/bin/rke2-killall.sh")
    activity = ways.start_plain_drill(lab, ways.Outcome())
    with pytest.raises(DrillRefusedError, match="etcd is already down"):
        ways.announce_command(activity, SECOND, ways.STOP)
    assert not activity.may_have_left_changes
    activity.guard.is_in_teardown = True
    with pytest.raises(DrillRefusedError, match=f"`{ways.RESTART}` was not sent"):
        ways.announce_command(activity, SECOND, ways.RESTART)
    assert activity.may_have_left_changes
    lab.on(THIRD, "systemctl start rke2-server")
    lab.pass_time()
    ways.announce_command(activity, SECOND, ways.RESTART)
