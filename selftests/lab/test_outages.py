"""Tests of VIP failover and of servers that stop and return."""

import json

import pytest

from selftests.lab.live_world import SERVER, get_condition, live_test, run_live
from selftests.lab.world import ETCDCTL

CP = ("rke-cp01", "rke-cp02", "rke-cp03")
PORTS = "sudo -n ss -Hltn '( sport = :2379 or sport = :2380 or sport = :6443 or sport = :9345 )'"
STOP, START = "sudo -n systemctl stop keepalived", "sudo -n systemctl start keepalived"


def parse_ports(text):
    return {int(line.split()[3].rpartition(":")[2]) for line in text.splitlines()}


async def get_voter_condition(lab, node):
    node_object = json.loads((await lab.kubectl(CP[0], f"get node {node} -o json")).out)
    row = get_condition(node_object, "EtcdIsVoter")
    return row["status"], row["reason"]


@live_test()
async def test_the_vip_is_released_immediately_and_taken_over_after_a_delay(lab):
    await lab.run_checked(CP[0], STOP)
    assert lab.vip_holders() == []
    await lab.wait_until(lambda: lab.vip_holders() == [CP[1]])
    await lab.run_checked(CP[0], START)
    assert lab.vip_holders() == [CP[1]]
    await lab.wait_until(lambda: lab.vip_holders() == [CP[0]])


@live_test()
async def test_a_failing_check_moves_the_vip_only_after_the_fall_time(lab):
    await lab.run_checked(CP[0], f"sudo -n systemctl stop {SERVER}")
    assert lab.vip_holders() == [CP[0]]
    await lab.wait_until(lambda: lab.vip_holders() == [CP[1]])


@live_test()
async def test_a_short_failure_of_the_check_moves_nothing(lab):
    host = lab.world.hosts[CP[0]]
    host.processes.discard("supervisor")
    lab.world.timeline.notify_watchers()
    host.processes.add("supervisor")
    lab.world.timeline.notify_watchers()
    await lab.world.timeline.sleep(2 * lab.world.delays.keepalived_fall)
    assert lab.vip_holders() == [CP[0]]


@pytest.mark.parametrize(
    ("fault", "holders"),
    [
        ("vip-moves-to-the-wrong-peer", [CP[2]]),
        ("vip-two-holders-on-failover", [CP[1], CP[2]]),
        ("vip-stays-after-stop", [CP[0], CP[1]]),
    ],
)
def test_a_failover_that_goes_wrong(fault, holders):
    async def test(lab):
        assert lab.vip_holders() == [CP[0]]
        await lab.run_checked(CP[0], STOP)
        await lab.wait_until(lambda: lab.vip_holders() == holders)

    run_live(test, fault)


@live_test("vip-never-comes-back")
async def test_a_vip_that_does_not_come_back(lab):
    await lab.run_checked(CP[0], STOP)
    await lab.wait_until(lambda: lab.vip_holders() == [CP[1]])
    await lab.run_checked(CP[0], START)
    await lab.world.timeline.sleep(3 * lab.world.delays.keepalived_fall)
    assert lab.vip_holders() == [CP[1]]
    await lab.run_checked(CP[1], STOP)
    await lab.wait_until(lambda: lab.vip_holders() == [CP[0]])


@live_test()
async def test_a_stop_of_the_unit_leaves_etcd_and_the_api(lab):
    assert parse_ports(await lab.run_checked(CP[1], PORTS)) == {2379, 2380, 6443, 9345}
    await lab.run_checked(CP[1], f"sudo -n systemctl stop {SERVER}")
    assert parse_ports(await lab.run_checked(CP[1], PORTS)) == {2379, 2380, 6443}
    assert "etcd" in await lab.run_checked(CP[1], "pgrep -a etcd")
    await lab.run_checked(CP[1], "sudo -n /usr/local/bin/rke2-killall.sh")
    assert await lab.run_checked(CP[1], PORTS) == ""
    assert (await lab.run(CP[1], "pgrep -a etcd")).rc == 1


@live_test()
async def test_a_server_that_returns_is_a_voter_again(lab):
    await lab.stop(CP[1])
    await lab.world.timeline.sleep(2 * lab.world.delays.voter_condition_update)
    assert await get_voter_condition(lab, CP[1]) == ("False", "Unhealthy")
    etcdctl = f"-n kube-system exec etcd-{CP[0]} -- {ETCDCTL}"
    listed = json.loads((await lab.kubectl(CP[0], f"{etcdctl} member list -w json")).out)
    assert len(listed["members"]) == 3
    assert (await lab.kubectl(CP[0], f"{etcdctl} endpoint health --cluster")).rc == 1
    await lab.start(CP[1])
    assert lab.world.hosts[CP[1]].units[SERVER].active == "activating"
    await lab.wait_until(lambda: lab.world.hosts[CP[1]].is_unit_active(SERVER))
    await lab.world.timeline.sleep(2 * lab.world.delays.voter_condition_update)
    assert await get_voter_condition(lab, CP[1]) == ("True", "MemberNotLearner")
    assert (await lab.kubectl(CP[0], f"{etcdctl} endpoint health --cluster")).rc == 0


@live_test()
async def test_no_api_is_ready_until_two_servers_restore_quorum(lab):
    await lab.stop(CP[1], CP[2])
    assert not lab.is_api_ready(CP[0])
    await lab.stop(CP[0])
    await lab.start(CP[0])
    await lab.world.timeline.sleep(0.2)
    assert lab.world.hosts[CP[0]].units[SERVER].active == "activating"
    await lab.start(CP[1])
    await lab.wait_until(lambda: lab.is_api_ready(CP[0]) and lab.is_api_ready(CP[1]))


@live_test(("etcd-election-takes-long", {"node": CP[1], "seconds": 0.05}))
async def test_the_api_is_unready_during_a_leader_election(lab):
    await lab.stop(CP[1])
    assert not lab.is_api_ready(CP[0])
    await lab.wait_until(lambda: lab.is_api_ready(CP[0]))


@live_test()
async def test_a_stopped_kubelet_is_detected_after_the_grace_period(lab):
    before = get_condition(lab.get_node(CP[2]), "Ready")["status"]
    await lab.stop(CP[2])
    assert get_condition(lab.get_node(CP[2]), "Ready")["status"] == before
    await lab.wait_for_condition(CP[2], "Unknown")
    await lab.start(CP[2])
    await lab.wait_for_condition(CP[2], before)


@live_test(("server-start-fails", CP[1]))
async def test_a_server_that_fails_to_start_is_restarted_repeatedly(lab):
    await lab.stop(CP[1])
    await lab.start(CP[1])
    await lab.wait_until(lambda: lab.world.hosts[CP[1]].units[SERVER].restarts >= 2)
    assert not lab.is_api_ready(CP[1])


@live_test()
async def test_an_early_exit_leaves_the_static_pods_running(lab):
    host = lab.world.hosts[CP[1]]
    host.files.add_file(f"{host.data_dir}/server/cred/passwd", b"other", 0o600)
    await lab.run_checked(CP[1], f"sudo -n systemctl restart --no-block {SERVER}")
    await lab.wait_until(lambda: host.units[SERVER].restarts >= 2)
    assert parse_ports(await lab.run_checked(CP[1], PORTS)) == {2379, 2380, 6443}
