"""The limits of the refusals that a user's drill can get."""

import pytest

from rke2_acceptance.cluster.queries.commands import KUBECTL
from rke2_acceptance.cluster.queries.requests import KubeChange
from rke2_acceptance.drills.disruptive_commands import list_drained_nodes
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.session.changes.leftovers import check_cordons_undone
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
    with pytest.raises(DrillRefusedError, match="`ourctl …` was not sent") as refusal:
        ways.announce_command(activity, SECOND, f"ourctl login puffin; {ways.RESTART}")
    assert "puffin" not in f"{refusal.value}{activity.withheld}"
    assert activity.may_have_left_changes
    lab.on(THIRD, "systemctl start rke2-server")
    lab.pass_time()
    ways.announce_command(activity, SECOND, ways.RESTART)


def send(activity, lab, *commands):
    """Send each command to the second server as a plain drill does."""
    for command in commands:
        ways.announce_command(activity, SECOND, command)
        lab.on(SECOND, command.replace("kubectl", KUBECTL))


@pytest.mark.parametrize("is_cordoned_first", [False, True])
def test_a_plain_drill_does_not_drain_the_last_agent(lab_with_agents, is_cordoned_first):
    lab = lab_with_agents
    cordon_other_agents(lab)
    assert not ways.try_plain_drill(ways.DRAIN, lab, accepted={"next.nodes": "idle"}).refusals
    activity = ways.start_plain_drill(lab, ways.Outcome())
    if is_cordoned_first:
        send(activity, lab, f"kubectl cordon {AGENT}")
    with pytest.raises(DrillRefusedError, match="is the last agent"):
        send(activity, lab, ways.DRAIN)
    send(activity, lab, f"kubectl uncordon {lab.cluster.workers[-1].name}")
    ways.announce_command(activity, SECOND, ways.DRAIN)


def test_a_plain_drill_may_take_every_agent_out_of_service_itself(lab_with_agents):
    lab = lab_with_agents
    outcome = ways.Outcome()
    activity = ways.start_plain_drill(lab, outcome)
    cordon_other_agents(lab)
    ways.announce_command(activity, SECOND, ways.DRAIN)
    assert "is the last agent" in str(outcome.warnings)


@pytest.mark.parametrize("command", [ways.STOP, "systemctl stop keepalived"])
def test_the_only_holder_of_the_vip_goes_only_if_the_drill_has_stopped_the_others(lab, command):
    activity = ways.start_plain_drill(lab, ways.Outcome())
    inject(f"keepalived-stopped: {FIRST}, keepalived-stopped: {THIRD}", lab)
    ways.announce_command(activity, SECOND, command)
    (refusal,) = ways.try_plain_drill(command, lab).refusals
    assert f"--accept='next.vip={SECOND}: REASON'" in refusal
    assert not ways.try_plain_drill("systemctl restart keepalived", lab).refusals


@pytest.mark.parametrize("attempt", [ways.try_command_drill, ways.try_plain_drill])
def test_keepalived_is_stopped_only_with_a_standby_whatever_else_the_command_does(lab, attempt):
    assert attempt(ways.STOP_KEEPALIVED, lab) == ways.Outcome()
    inject(f"keepalived-stopped: {FIRST}, keepalived-stopped: {THIRD}", lab)
    for command in (
        ways.STOP_KEEPALIVED,
        f"systemd-run --on-active=60 systemctl start keepalived && {ways.STOP_KEEPALIVED}",
        f"{ways.STOP_KEEPALIVED}; sleep 60; systemctl start keepalived",
        f"{ways.DRAIN}; systemctl kill keepalived",
    ):
        (refusal,) = attempt(command, lab, accepted={}).refusals
        assert f"--accept='next.vip={SECOND}: REASON'" in refusal
    assert not attempt(ways.STOP_KEEPALIVED, lab, accepted={"next.vip": "no users yet"}).refusals
    assert not attempt("systemctl restart keepalived", lab).refusals


def test_an_agent_that_cannot_start_is_restarted_only_once_it_is_down(lab):
    add_settings(lab, AGENT, "node-name: other")
    restart = "systemctl restart rke2-agent"
    activity = ways.start_plain_drill(lab, ways.Outcome())
    with pytest.raises(DrillRefusedError, match="register as another node"):
        ways.announce_command(activity, AGENT, restart)
    ways.announce_command(activity, AGENT, "systemctl start rke2-agent")
    assert not activity.may_have_left_changes
    activity.guard.is_in_teardown = True
    with pytest.raises(DrillRefusedError, match="was not sent"):
        ways.announce_command(activity, AGENT, restart)
    lab.on(AGENT, "systemctl stop rke2-agent")
    assert not ways.try_plain_drill(restart, lab, target=AGENT).refusals


def test_volumes_that_the_drills_own_drain_has_degraded_refuse_nothing(lab):
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(activity, SECOND, ways.DRAIN)
    inject("longhorn-degraded", lab)
    ways.announce_command(activity, AGENT, ways.REBOOT)
    assert "is degraded" in str(ways.try_plain_drill(ways.DRAIN, lab).refusals)


def test_a_taint_is_left_behind_only_if_it_is_new_and_someone_keeps_pods_off_with_it(lab):
    def taint(*taints):
        lab.on(SECOND, f"{KUBECTL} taint nodes {AGENT} {' '.join(taints)}")

    taint("older=1:NoSchedule")
    guard = ways.start_plain_drill(lab, ways.Outcome()).guard
    taint("node.kubernetes.io/disk-pressure:NoSchedule", "node.cilium.io/agent-not-ready:NoExecute")
    taint("soft=1:PreferNoSchedule", "repair=1:NoSchedule")
    guard.record_leftovers()
    assert guard.left_behind == [f"{AGENT} with the taint repair:NoSchedule"]
    (finding,) = check_cordons_undone(lab.cluster, guard.client, guard.logged_leftovers)
    assert f"kubectl taint nodes {AGENT} repair:NoSchedule-" in finding
    taint("repair:NoSchedule-")
    guard.record_leftovers()
    assert not guard.left_behind


def test_a_taint_is_logged_before_it_is_sent(lab):
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(
        activity, SECOND, f"kubectl taint node {AGENT} a/b=c:NoSchedule d:NoExecute-"
    )
    taints = [key for key in activity.guard.logged_leftovers if key[1] != "cordon"]
    assert taints == [(AGENT, "taint a/b:NoSchedule")]


def test_a_plain_drills_cordon_and_timer_are_known_before_they_are_sent(lab):
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(activity, SECOND, f"kubectl cordon {AGENT}")
    body = '{"spec": {"unschedulable": true}}'
    activity.record_requests([KubeChange("PATCH", f"/api/v1/nodes/{THIRD}", 1.0, body)])
    assert activity.guard.left_behind == [f"{AGENT} cordoned", f"{THIRD} cordoned"]
    assert not activity.guard.has_timer
    ways.announce_command(activity, SECOND, "systemd-run --on-active=60 /usr/local/bin/undo")
    assert activity.guard.has_timer
