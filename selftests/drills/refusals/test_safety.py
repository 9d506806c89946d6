"""The engine refuses the steps of any drill if the cluster or the suite cannot spare their node."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.inventory.drill_targets import (
    find_failover_refusal,
    find_reason_not_to_reboot,
    find_reason_not_to_stop,
    find_server_stop_refusal,
    list_workload_nodes,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.step import Step, StepMode
from rke2_acceptance.operations.disruption import access
from selftests.drills.refusals.harness import (
    BOOT_ID,
    NO_RESPONSE,
    TARGET,
    WAITING,
    Hosts,
    StopService,
    run,
    runbook_cluster,
)

CLUSTER = runbook_cluster()
WORKER = "rke-platform01"
VIP = str(CLUSTER.network.vip)
TWO_SERVERS = replace(
    CLUSTER, nodes=tuple(node for node in CLUSTER.nodes if node.name != "rke-cp03")
)
REBOOTS = [
    ("/opt/restart-the-machine", StepMode.DISCONNECTING),
    ("systemctl reboot", StepMode.BLOCKING),
    ("systemctl --force poweroff", StepMode.BACKGROUND),
    ("/sbin/reboot", StepMode.BLOCKING),
    ("halt", StepMode.BLOCKING),
    ("sudo -n reboot", StepMode.BLOCKING),
    ("systemctl kexec", StepMode.BLOCKING),
    ("systemctl soft-reboot", StepMode.BLOCKING),
    ("systemctl start reboot.target", StepMode.BLOCKING),
    ("sh -ec 'reboot'", StepMode.BLOCKING),
    ("sh -c 'sync\nreboot'", StepMode.BLOCKING),
    ("sh -c 'if sync; then reboot; fi'", StepMode.BLOCKING),
    ("sh -c 'reboot'", StepMode.BLOCKING),
    ("sh -c 'sync && reboot'", StepMode.BLOCKING),
    ("sh -c 'sync || reboot'", StepMode.BLOCKING),
    ("sh -c 'sync; shutdown -r now'", StepMode.BACKGROUND),
]
SERVER_STOPS = [
    "systemctl stop rke2-server.service",
    "systemctl restart rke2-server",
    "service rke2-server stop",
    "systemctl kill --signal=KILL rke2-server",
    "systemctl disable --now rke2-server",
    "systemctl --now mask rke2-server",
    "sh -c 'sync && systemctl stop keepalived rke2-server'",
    "/opt/rke2/bin/rke2-killall.sh",
]


def build_drill(hosts, name, argv, mode=StepMode.BLOCKING):
    """Return a drill whose first step is harmless and whose second step is the given one."""
    drill = StopService(hosts.build_context())
    drill.steps.append(Step("break it", hosts.cluster.node(name), argv, 1.0, mode))
    return drill


@pytest.mark.parametrize(
    ("argv", "mode"), [*REBOOTS, *((argv, StepMode.BLOCKING) for argv in SERVER_STOPS)]
)
def test_a_server_is_taken_down_only_if_etcd_can_spare_it(argv, mode):
    hosts = Hosts(TWO_SERVERS)
    with pytest.raises(DrillRefusedError, match="etcd would lose its quorum without rke-cp02"):
        run(build_drill(hosts, TARGET, argv, mode))
    assert hosts.changes == []
    hosts = Hosts()
    run(build_drill(hosts, TARGET, argv, mode))
    assert argv.splitlines()[0] in hosts.changes


@pytest.mark.parametrize(
    "argv",
    [
        "systemctl start rke2-server",
        "systemctl disable rke2-server",
        "systemctl stop keepalived; systemctl status rke2-server",
        "systemctl stop reboot-notifier.service",
        "touch /run/reboot",
    ],
)
def test_a_step_that_takes_nothing_down_may_run_on_any_server(argv):
    hosts = Hosts(TWO_SERVERS)
    run(build_drill(hosts, TARGET, argv))
    assert argv in hosts.changes


def test_the_rules_for_servers_do_not_apply_to_an_agent():
    hosts = Hosts(with_endpoint(WORKER))
    run(build_drill(hosts, WORKER, "rke2-killall.sh"))
    assert "rke2-killall.sh" in hosts.changes


def with_endpoint(host):
    endpoint = replace(CLUSTER.api_endpoint, host=host)
    return replace(CLUSTER, network=replace(CLUSTER.network, endpoint=endpoint))


def with_node(name, cluster=CLUSTER, **changes):
    nodes = (replace(node, **changes) if node.name == name else node for node in cluster.nodes)
    return replace(cluster, nodes=tuple(nodes))


def with_bastion_login(cluster=CLUSTER, **login):
    return replace(cluster, bastion=replace(cluster.bastion, login=Login(**login)))


@pytest.mark.parametrize(("argv", "mode"), REBOOTS)
def test_a_node_that_leads_to_others_is_not_rebooted(argv, mode):
    hosts = Hosts(with_node("rke-cp03", login=Login(via=WORKER)))
    with pytest.raises(DrillRefusedError, match=f"reaches other nodes through {WORKER}"):
        run(build_drill(hosts, WORKER, argv, mode))
    assert hosts.changes == []


def test_the_machine_on_which_the_suite_runs_is_not_rebooted(hosts, monkeypatch, tmp_path):
    (tmp_path / "boot_id").write_text(f"{BOOT_ID}\n")
    monkeypatch.setattr(access, "BOOT_ID_PATH", tmp_path / "boot_id")
    with pytest.raises(DrillRefusedError, match=f"the suite itself runs on {WORKER}"):
        run(build_drill(hosts, WORKER, *REBOOTS[0]))
    assert hosts.changes == []


def test_a_machine_that_may_be_the_one_on_which_the_suite_runs_is_not_rebooted(hosts):
    hosts.intercept("boot_id", NO_RESPONSE)
    with pytest.raises(InconclusiveError, match="no response"):
        run(build_drill(hosts, WORKER, *REBOOTS[0]))
    assert hosts.changes == []


@pytest.mark.parametrize(
    "cluster",
    [
        replace(CLUSTER, jump_hosts=(Login(alias=WORKER),)),
        replace(CLUSTER, jump_hosts=(Login(address="10.72.0.41"),)),
        with_bastion_login(alias=WORKER),
        with_bastion_login(address="10.72.0.41"),
        with_bastion_login(with_node(WORKER, login=Login(alias="door")), alias="door"),
        with_bastion_login(with_node(WORKER, login=Login(address="door")), address="door"),
        with_bastion_login(with_node(WORKER, other_addresses=("fd00::1",)), address="fd00::1"),
    ],
)
def test_a_node_that_is_also_a_jump_host_or_the_bastion_is_recognized(cluster):
    reason = find_reason_not_to_reboot(cluster.node(WORKER), cluster)
    assert reason == f"the suite reaches other nodes through {WORKER}"


@pytest.mark.parametrize("host", [TARGET, "10.72.0.22"])
def test_the_server_that_is_the_endpoint_is_not_stopped(host):
    cluster = with_endpoint(host)
    reason = find_reason_not_to_stop(cluster.node(TARGET), cluster)
    assert reason == f"{TARGET} is the only API endpoint"


def test_a_server_without_etcd_may_be_stopped_whatever_the_quorum():
    cluster = with_node(TARGET, has_etcd=False)
    assert find_reason_not_to_stop(cluster.node(TARGET), cluster) is None


def test_no_server_of_a_discovered_cluster_is_stopped():
    assert find_server_stop_refusal(CLUSTER) is None
    assert "needs an inventory" in find_server_stop_refusal(replace(CLUSTER, discovered=True))


@pytest.mark.parametrize(
    "cluster",
    [
        with_bastion_login(address=VIP),
        replace(CLUSTER, jump_hosts=(Login(address=VIP),)),
        with_node(TARGET, login=Login(address=VIP)),
    ],
)
def test_a_vip_at_which_the_suite_logs_in_is_not_moved(cluster):
    assert "the suite's way in is the VIP" in find_failover_refusal(cluster)


def test_servers_that_are_tainted_still_count_as_workload_nodes_if_there_is_no_agent():
    cluster = replace(CLUSTER, nodes=CLUSTER.control_planes)
    assert list_workload_nodes(cluster) == CLUSTER.control_planes


@pytest.mark.parametrize(
    ("cluster", "role", "reason"),
    [
        (with_endpoint(TARGET), "has_etcd", "is the only API endpoint"),
        (TWO_SERVERS, "has_api_server", "etcd would lose its quorum"),
    ],
    ids=["only the API server", "only etcd"],
)
def test_a_server_with_only_one_role_is_protected_too(cluster, role, reason):
    hosts = Hosts(with_node(TARGET, cluster, **{role: False}))
    with pytest.raises(DrillRefusedError, match=reason):
        run(build_drill(hosts, TARGET, SERVER_STOPS[0]))
    assert hosts.changes == []


@pytest.mark.parametrize("role", ["has_etcd", "has_api_server"])
def test_an_earlier_drill_s_timer_on_a_server_with_only_one_role_refuses_the_drill(role):
    hosts = Hosts(with_node("rke-cp03", **{role: False}))
    hosts.units["rke-cp03", "rke2-undo-earlier-X-1.timer"] = WAITING
    with pytest.raises(DrillRefusedError, match="left over from an earlier drill"):
        run(StopService(hosts.build_context()))
    assert hosts.changes == []
