"""Tests of nodes that join, stop reporting, flap and reboot."""

import asyncio
from datetime import UTC, datetime, timedelta

import asyncssh
import pytest

from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.host import LinkState
from selftests.lab.live_world import live_test, run_live
from selftests.lab.running_lab import connect_to_lab, run
from selftests.lab.world import world_at

NODE = "rke-platform02"
REBOOT = "sudo -n systemctl reboot"


def ready_status(lab, name=NODE):
    return conditions.get_condition_status(lab.get_node(name), "Ready")


def agent_statuses(lab):
    pods = lab.store.select("Pod", "kube-system", {"k8s-app": "cilium"}, NODE)
    return [conditions.get_condition_status(pod, "Ready") for pod in pods]


def lease_age(world, name=NODE):
    lease = world.objects.get("Lease", "kube-node-lease", name)
    return datetime.now(UTC) - datetime.fromisoformat(lease["spec"]["renewTime"])


def taint_keys(lab):
    return {taint["key"] for taint in taints.get_taints(lab.get_node(NODE))}


@live_test(phase="d")
async def test_workers_join_not_ready_and_become_ready(lab):
    assert ready_status(lab) == "False"
    assert taint_keys(lab) == {taints.NOT_READY, taints.AGENT_NOT_READY}
    assert agent_statuses(lab) == ["False"]
    await lab.wait_for_condition(NODE, "True")
    await lab.wait_until(lambda: taint_keys(lab) == set())
    assert agent_statuses(lab) == ["True"]


@live_test(("node-not-ready", NODE), phase="d")
async def test_an_unhealthy_node_stays_not_ready(lab):
    await lab.wait_for_condition("rke-platform03", "True")
    await lab.world.timeline.sleep(2 * lab.world.delays.cni_start)
    assert ready_status(lab) == "False"
    assert taints.NOT_READY in taint_keys(lab)


@live_test(("nodes-ready-after", 0.2), phase="d2")
async def test_slow_nodes_are_ready_in_the_end(lab):
    assert ready_status(lab) == "False"
    await lab.world.timeline.sleep(0.1)
    assert ready_status(lab) == "False"
    await lab.wait_for_condition(NODE, "True")


def test_leases_are_renewed_as_long_as_the_kubelet_runs():
    world = world_at("d2", ("lease-stale", "rke-cp03"))
    assert lease_age(world) < timedelta(seconds=40)
    assert lease_age(world, "rke-cp03") > timedelta(minutes=19)
    lease = world.objects.get("Lease", "kube-node-lease", NODE)
    assert (lease["spec"]["holderIdentity"], lease["spec"]["leaseDurationSeconds"]) == (NODE, 40)


@live_test(phase="d2")
async def test_a_silent_kubelet_renews_no_lease(lab):
    await lab.run_checked(NODE, "sudo -n systemctl stop rke2-agent")
    await lab.wait_for_condition(NODE, "Unknown")
    assert taint_keys(lab) == {taints.UNREACHABLE}
    stopped = lab.store.get("Lease", "kube-node-lease", NODE)
    await lab.world.timeline.sleep(0.2)
    assert lab.store.get("Lease", "kube-node-lease", NODE) == stopped
    await lab.run_checked(NODE, "sudo -n systemctl start rke2-agent")
    await lab.wait_for_condition(NODE, "True")
    assert taint_keys(lab) == set()


@live_test(("node-flaps", {"node": NODE, "up": 0.03, "down": 0.03}), phase="w")
async def test_a_node_that_flaps(lab):
    for status in ("False", "True", "False", "True"):
        await lab.wait_for_condition(NODE, status)


@live_test(("node-flaps", {"node": NODE, "up": 600, "down": 600}), phase="w")
async def test_a_flapping_node_loses_its_readiness_before_the_first_request(lab):
    assert ready_status(lab) == "False"


@live_test(phase="w")
async def test_a_reboot_changes_the_boot_id_and_the_node_recovers(lab):
    before, host = lab.get_node(NODE), lab.world.hosts[NODE]
    uids = {pod["metadata"]["uid"] for pod in lab.store.select("Pod", node_name=NODE)}
    unit = "sudo -n systemd-run --no-block --unit=u -- /usr/bin/sleep 60"
    await lab.run_checked(NODE, unit)
    await lab.run_checked(NODE, REBOOT)
    await lab.wait_until(lambda: host.link is LinkState.DOWN)
    assert ready_status(lab) == "True"
    await lab.wait_for_condition(NODE, "False")
    assert taint_keys(lab) == {taints.NOT_READY, taints.AGENT_NOT_READY}
    after = lab.get_node(NODE)["status"]["nodeInfo"]["bootID"]
    assert after == host.boot_id != before["status"]["nodeInfo"]["bootID"]
    boot = await lab.run_checked(NODE, "cat /proc/sys/kernel/random/boot_id")
    assert boot.strip() == after
    await lab.wait_for_condition(NODE, "True")
    assert taint_keys(lab) == set()
    assert agent_statuses(lab) == ["True"]
    assert (await lab.run_checked(NODE, "systemctl is-active rke2-agent")) == "active\n"
    assert (await lab.run(NODE, "systemctl is-active u.service")).rc == 4
    pods = lab.store.select("Pod", node_name=NODE)
    assert {pod["metadata"]["uid"] for pod in pods} == uids
    assert all(conditions.get_condition_status(pod, "Ready") == "True" for pod in pods)
    assert {pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods} == {1}
    assert lease_age(lab.world) < timedelta(seconds=40)


@pytest.mark.parametrize(
    ("how", "new_boot", "status", "label", "agent", "taint"),
    [
        ("ignored", False, "True", True, "True", False),
        ("not-ready", True, "False", True, "False", True),
        ("unnoticed", True, "True", True, "True", False),
        ("label-lost", True, "True", False, "True", False),
        ("agent-down", True, "True", True, "False", True),
        ("taint-stays", True, "True", True, "True", True),
    ],
)
def test_reboots_that_go_wrong(how, *, new_boot, status, label, agent, taint):
    async def test(lab):
        old = lab.world.hosts[NODE].boot_id
        await lab.run_checked(NODE, REBOOT)
        delays = lab.world.delays
        await asyncio.sleep(
            delays.shutdown + delays.boot + delays.supervisor_start + delays.cni_start + 0.1
        )

        def observe():
            now = lab.get_node(NODE)
            return (
                now["status"]["nodeInfo"]["bootID"] != old,
                ready_status(lab),
                now["metadata"]["labels"].get("wetopi.io/role") == "platform",
                agent_statuses(lab),
                bool(taint_keys(lab)),
            )

        # On a busy machine it takes longer than that.
        await lab.wait_until(lambda: observe() == (new_boot, status, label, [agent], taint))

    run_live(test, ("reboot", {"how": how}), phase="w")


@live_test(("reboot", {"how": "gone"}), phase="w")
async def test_a_machine_that_never_comes_back(lab):
    await lab.run_checked(NODE, REBOOT)
    await lab.wait_for_condition(NODE, "Unknown")
    assert lab.world.hosts[NODE].link is LinkState.DOWN


@live_test(("boot-takes", 0.3), phase="w")
async def test_a_slow_boot_makes_the_node_unknown(lab):
    await lab.run_checked(NODE, "sudo -n reboot")
    await lab.wait_for_condition(NODE, "Unknown")
    await lab.wait_for_condition(NODE, "True")


@live_test(phase="w")
async def test_only_root_reboots(lab):
    result = await lab.run(NODE, "systemctl reboot")
    assert (result.rc, result.out) == (1, "")
    assert "Interactive authentication required." in result.err


@pytest.mark.thorough
def test_a_reboot_ends_the_connections_to_the_machine(tmp_path):
    async def test():
        async with connect_to_lab(tmp_path, "w", ("pace", 0.2)) as running:
            await _reboot_and_reconnect(running)

    run(test())


async def _reboot_and_reconnect(running):
    other = await running.node("rke-platform01")
    connection = await running.node(NODE)
    assert (await connection.run(REBOOT)).exit_status in (0, None)
    await asyncio.wait_for(connection.wait_closed(), 2)
    with pytest.raises(asyncssh.ChannelOpenError, match="No route to host"):
        await running.node(NODE)
    assert (await other.run("true")).exit_status == 0
    async with asyncio.timeout(3):
        while running.lab.world.hosts[NODE].link is LinkState.DOWN:
            await asyncio.sleep(0.02)
    reconnected = await running.node(NODE)
    assert (await reconnected.run("true")).exit_status == 0


@pytest.mark.thorough
@live_test(phase="d", nodes=103)
async def test_a_hundred_workers_join_quickly(lab):
    names = [machine.name for machine in lab.world.layout.workers]
    await lab.wait_until(lambda: {ready_status(lab, name) for name in names} == {"True"}, limit=8.0)
    assert len(lab.store.select("CiliumNode")) == 103


@live_test(phase="w")
async def test_a_control_plane_reboots_too(lab):
    await lab.run_checked("rke-cp02", REBOOT)
    await lab.wait_until(lambda: not lab.is_api_ready("rke-cp02"))
    await lab.wait_until(lambda: lab.is_api_ready("rke-cp02"))
    for kind in ("EtcdIsVoter", "Ready"):
        await lab.wait_for_condition("rke-cp02", "True", kind)
    assert lab.world.hosts["rke-cp02"].is_unit_active("keepalived.service")
