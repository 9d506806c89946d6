"""Nodes of the lab that join, fall silent, flap and reboot."""

import asyncio
from datetime import UTC, datetime, timedelta

import asyncssh
import pytest

from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.model.host import LinkState
from selftests.lab.living import live, living
from selftests.lab.running import lab_at, run
from selftests.lab.world import world_at

NODE = "rke-platform02"
REBOOT = "sudo -n systemctl reboot"


def ready(lab, name=NODE):
    return conditions.get_condition_status(lab.node(name), "Ready")


def agents(lab):
    pods = lab.store.select("Pod", "kube-system", {"k8s-app": "cilium"}, NODE)
    return [conditions.get_condition_status(pod, "Ready") for pod in pods]


def renewed(world, name=NODE):
    lease = world.objects.get("Lease", "kube-node-lease", name)
    return datetime.now(UTC) - datetime.fromisoformat(lease["spec"]["renewTime"])


def keys(lab):
    return {taint["key"] for taint in taints.get_taints(lab.node(NODE))}


@living(phase="d")
async def test_workers_join_not_ready_and_become_ready(lab):
    assert ready(lab) == "False"
    assert keys(lab) == {taints.NOT_READY, taints.AGENT_NOT_READY}
    assert agents(lab) == ["False"]
    await lab.node_is(NODE, "True")
    await lab.until(lambda: keys(lab) == set())
    assert agents(lab) == ["True"]


@living(("node-not-ready", NODE), phase="d")
async def test_a_node_that_is_unwell_does_not_join(lab):
    await lab.node_is("rke-platform03", "True")
    await lab.world.timeline.sleep(2 * lab.world.delays.cni_start)
    assert ready(lab) == "False"
    assert taints.NOT_READY in keys(lab)


@living(("nodes-ready-after", 0.2), phase="d2")
async def test_slow_nodes_are_ready_in_the_end(lab):
    assert ready(lab) == "False"
    await lab.world.timeline.sleep(0.1)
    assert ready(lab) == "False"
    await lab.node_is(NODE, "True")


def test_leases_are_renewed_as_long_as_the_kubelet_runs():
    world = world_at("d2", ("lease-stale", "rke-cp03"))
    assert renewed(world) < timedelta(seconds=2)
    assert renewed(world, "rke-cp03") > timedelta(minutes=19)
    lease = world.objects.get("Lease", "kube-node-lease", NODE)
    assert (lease["spec"]["holderIdentity"], lease["spec"]["leaseDurationSeconds"]) == (NODE, 40)


@living(phase="d2")
async def test_a_silent_kubelet_renews_no_lease(lab):
    await lab.must(NODE, "sudo -n systemctl stop rke2-agent")
    await lab.node_is(NODE, "Unknown")
    assert keys(lab) == {taints.UNREACHABLE}
    stopped = lab.store.get("Lease", "kube-node-lease", NODE)
    await lab.world.timeline.sleep(0.2)
    assert lab.store.get("Lease", "kube-node-lease", NODE) == stopped
    await lab.must(NODE, "sudo -n systemctl start rke2-agent")
    await lab.node_is(NODE, "True")
    assert keys(lab) == set()


@living(("node-flaps", {"node": NODE, "up": 0.03, "down": 0.03}), phase="w")
async def test_a_node_that_flaps(lab):
    for status in ("False", "True", "False", "True"):
        await lab.node_is(NODE, status)


@living(phase="w")
async def test_a_reboot_has_a_boot_id_of_its_own_and_ends_well(lab):
    before, host = lab.node(NODE), lab.world.hosts[NODE]
    uids = {pod["metadata"]["uid"] for pod in lab.store.select("Pod", node_name=NODE)}
    unit = "sudo -n systemd-run --no-block --unit=u -- /usr/bin/sleep 60"
    await lab.must(NODE, unit)
    await lab.must(NODE, REBOOT)
    await lab.until(lambda: host.link is LinkState.DOWN)
    assert ready(lab) == "True"
    await lab.node_is(NODE, "False")
    assert keys(lab) == {taints.NOT_READY, taints.AGENT_NOT_READY}
    after = lab.node(NODE)["status"]["nodeInfo"]["bootID"]
    assert after == host.boot_id != before["status"]["nodeInfo"]["bootID"]
    boot = await lab.must(NODE, "cat /proc/sys/kernel/random/boot_id")
    assert boot.strip() == after
    await lab.node_is(NODE, "True")
    assert keys(lab) == set()
    assert agents(lab) == ["True"]
    assert (await lab.must(NODE, "systemctl is-active rke2-agent")) == "active\n"
    assert (await lab.ask(NODE, "systemctl is-active u.service")).rc == 4
    pods = lab.store.select("Pod", node_name=NODE)
    assert {pod["metadata"]["uid"] for pod in pods} == uids
    assert all(conditions.get_condition_status(pod, "Ready") == "True" for pod in pods)
    assert {pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods} == {1}
    assert renewed(lab.world) < timedelta(seconds=2)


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
        await lab.must(NODE, REBOOT)
        pace = lab.world.delays
        await asyncio.sleep(
            pace.shutdown + pace.boot + pace.supervisor_start + pace.cni_start + 0.1
        )

        def seen():
            now = lab.node(NODE)
            return (
                now["status"]["nodeInfo"]["bootID"] != old,
                ready(lab),
                now["metadata"]["labels"].get("wetopi.io/role") == "platform",
                agents(lab),
                bool(keys(lab)),
            )

        # On a busy machine it takes longer than that.
        await lab.until(lambda: seen() == (new_boot, status, label, [agent], taint))

    live(test, ("reboot", {"how": how}), phase="w")


@living(("reboot", {"how": "gone"}), phase="w")
async def test_a_machine_that_never_comes_back(lab):
    await lab.must(NODE, REBOOT)
    await lab.node_is(NODE, "Unknown")
    assert lab.world.hosts[NODE].link is LinkState.DOWN


@living(("boot-takes", 0.3), phase="w")
async def test_a_boot_that_takes_long_is_seen(lab):
    await lab.must(NODE, "sudo -n reboot")
    await lab.node_is(NODE, "Unknown")
    await lab.node_is(NODE, "True")


@living(phase="w")
async def test_only_root_reboots(lab):
    said = await lab.ask(NODE, "systemctl reboot")
    assert (said.rc, said.out) == (1, "")
    assert "Interactive authentication required." in said.err


def test_a_reboot_ends_the_connections_to_the_machine(tmp_path):
    async def test():
        async with lab_at(tmp_path, "w", ("pace", 0.2)) as running:
            await _lose(running)

    run(test())


async def _lose(running):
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
    again = await running.node(NODE)
    assert (await again.run("true")).exit_status == 0


@living(phase="d", nodes=103)
async def test_a_hundred_workers_join_quickly(lab):
    names = [machine.name for machine in lab.world.layout.workers]
    await lab.until(lambda: {ready(lab, name) for name in names} == {"True"}, limit=8.0)
    assert len(lab.store.select("CiliumNode")) == 103


@living(phase="w")
async def test_a_control_plane_reboots_too(lab):
    await lab.must("rke-cp02", REBOOT)
    await lab.until(lambda: not lab.ready("rke-cp02"))
    await lab.until(lambda: lab.ready("rke-cp02"))
    for kind in ("EtcdIsVoter", "Ready"):
        await lab.node_is("rke-cp02", "True", kind)
    assert lab.world.hosts["rke-cp02"].active("keepalived.service")
