"""The embedded lab upgrades a node in RKE2's order, and remembers it in the next process."""

import asyncio
import json
import re
from dataclasses import replace

import pytest
import yaml

from rke2_acceptance.lab.components.rolls.registry import CONTROL_LINES
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeProgress, NodeStatus, Roll
from selftests.lab.live_world import LiveWorld, get_condition, live_test

OLD, NEW = "v1.36.3+rke2r1", "v1.36.4+rke2r1"
DATA = "/var/lib/rancher/rke2"
INSTALL = f"sudo -n INSTALL_RKE2_VERSION={NEW} sh install.sh"
PROCESS_VERSION = "sudo -n /proc/$(systemctl show --value -p MainPID rke2-server)/exe --version"


def read_layers(world, name):
    """Return whether each layer of a server has the new version."""
    host, manifest = world.hosts[name], f"{DATA}/agent/pod-manifests/kube-apiserver.yaml"
    texts = {
        "binary": host.rke2.binary,
        "process": host.rke2.process,
        "runtime": host.files.get_entry(f"{DATA}/bin", follow=False).target,
        "manifest": host.files.read(manifest).decode() if host.files.exists(manifest) else "",
        "api": host.rke2.api_server,
        "mirror": str(world.objects.peek("Pod", "kube-system", f"kube-apiserver-{name}")["spec"]),
        "kubelet": world.objects.peek("Node", "", name)["status"]["nodeInfo"]["kubeletVersion"],
    }
    return {layer: "v1.36.4" in text for layer, text in texts.items()}


def is_chart_installed(world):
    return (
        "succeeded"
        in world.objects.peek("Job", "kube-system", "helm-install-rke2-coredns")["status"]
    )


@live_test(phase="g")
async def test_the_installer_replaces_only_the_binary(lab):
    await lab.run_checked("rke-cp01", INSTALL)

    assert NEW in await lab.run_checked("rke-cp01", "rke2 --version")
    assert OLD in await lab.run_checked("rke-cp01", PROCESS_VERSION)
    assert [layer for layer, is_new in read_layers(lab.world, "rke-cp01").items() if is_new] == [
        "binary"
    ]


@pytest.mark.parametrize(("version", "is_kept"), [("36.5", True), ("36.6", False), ("37.1", True)])
@live_test(phase="g")
async def test_an_external_provider_replaces_the_cloud_controller(lab, version, is_kept):
    host = lab.world.hosts["rke-cp01"]
    host.files.add_file("/etc/rancher/rke2/config.yaml.d/a.yaml", b"cloud-provider-name: external")
    install = INSTALL.replace(NEW, f"v1.{version}+rke2r1")
    await lab.run_checked(host.name, f"{install} && sudo -n systemctl restart rke2-server")

    pod = lab.world.objects.peek("Pod", "kube-system", f"cloud-controller-manager-{host.name}")
    manifest = f"{DATA}/agent/pod-manifests/cloud-controller-manager.yaml"
    assert (bool(pod), host.files.exists(manifest)) == (is_kept, is_kept)


@live_test(phase="g")
async def test_a_starting_supervisor_refuses_the_status_of_encryption(lab):
    host, status = lab.world.hosts["rke-cp01"], "sudo -n rke2 secrets-encrypt status"
    lab.world.delays = replace(lab.world.delays, etcd_start=3600)
    await lab.run_checked(host.name, "sudo -n systemctl restart --no-block rke2-server")
    while "supervisor" not in host.processes:
        await lab.world.timeline.sleep(1)

    output = await lab.run_checked(host.name, f"{status} 2>&1; echo $?")

    assert output.strip().endswith('msg="Error: failed to get CA certs: starting"\n1')


# At a faster pace, a busy machine makes the restart outlast the node's grace period.
@live_test(phase="g", factor=3)
async def test_a_restart_changes_the_layers_in_order_while_the_node_stays_ready(lab):
    world, host, events = lab.world, lab.world.hosts["rke-cp01"], []

    def observe():
        states = read_layers(world, host.name) | {
            "9345 closed": not world.is_listening(host, 9345),
            "etcd down": "etcd" not in host.processes,
            "6443 closed": not world.is_listening(host, 6443),
            "VIP lost": not world.has_vip(host),
            "not Ready": get_condition(lab.get_node(host.name), "Ready")["status"] != "True",
            "charts fail": not is_chart_installed(world),
        }
        events.extend(name for name, is_true in states.items() if is_true and name not in events)

    world.timeline.watch(observe)
    await lab.run_checked(host.name, f"{INSTALL} && sudo -n systemctl restart rke2-server")

    assert "VIP lost" in events
    events.remove("VIP lost")
    assert ", ".join(events) == (
        "binary, 9345 closed, process, runtime, etcd down, 6443 closed, manifest, api, mirror, "
        "kubelet, charts fail"
    )
    assert NEW in await lab.run_checked(host.name, PROCESS_VERSION)
    manifests = await lab.run_checked(
        host.name, f"sudo -n grep -rH uid: {DATA}/agent/pod-manifests"
    )
    sandboxes = await lab.run_checked(host.name, f"sudo -n {DATA}/bin/crictl pods -o json")
    uids = re.findall(r"uid: (\w+)", manifests)
    assert len(uids) == 6
    assert all(uid in sandboxes for uid in uids)


@live_test(phase="g")
async def test_the_charts_are_installed_once_all_servers_are_upgraded(lab):
    for name in ("rke-cp01", "rke-cp02", "rke-cp03"):
        await lab.run_checked(name, f"{INSTALL} && sudo -n systemctl restart rke2-server")
        assert is_chart_installed(lab.world) == (name == "rke-cp03")


def run_labs(reports, *uses, scenario=None, **settings):
    """Start one lab after the other, as separate processes would, and return what each use does."""

    async def run(use):
        paths = [reports / "scenario.yaml"] if scenario else []
        for path in paths:
            path.write_text(json.dumps({"name": "test", **scenario}))
        scenarios = tuple(map(load_scenario, paths))
        lab = Lab(LabSettings(reports, scenarios, phase=Phase.G, **settings))
        FAULTS["pace"].apply(lab.world, 0.1)
        await lab.start()
        try:
            return await asyncio.wait_for(use(lab), 20)
        finally:
            await lab.stop()

    return [asyncio.run(run(use)) for use in uses]


def reserve(name, *, drains=False):
    nodes = {name: NodeProgress(NodeStatus.RESERVED)}
    return Roll("1", RollKind.UPGRADE, NEW, nodes, drains=drains)


async def send(lab, **message):
    for handle in CONTROL_LINES[next(iter(message))]:
        await handle(lab.world, message)


@pytest.mark.thorough
def test_the_next_process_sees_the_same_cluster(tmp_path):
    async def describe(lab):
        live, node = LiveWorld(lab.world), lab.world.objects.peek("Node", "", "rke-platform01")
        return (
            read_layers(lab.world, "rke-cp01"),
            await live.run_checked("rke-cp01", "systemctl show rke2-server"),
            await live.run_checked("wetopi-ops01", "sha256sum rke2-snapshots/pre-upgrade-*"),
            lab.world.hosts["wetopi-ops01"].boot_id,
            (node["spec"]["unschedulable"], node["metadata"]["labels"]["a"]),
        )

    async def change(lab):
        roll = reserve("rke-cp01", drains=True)
        await send(lab, snapshot="pre-upgrade")
        await send(lab, reboot="wetopi-ops01", seconds=0.01)
        await lab.start_roll_step("node", roll, "rke-cp01")
        await send(lab, drain="rke-platform01")
        await LiveWorld(lab.world).kubectl("rke-cp01", "label node rke-platform01 a=b")
        return await describe(lab)

    first, second = run_labs(tmp_path, change, describe)

    assert first == second
    assert all(first[0].values())


@pytest.mark.thorough
def test_the_inventory_states_the_new_version_once_every_node_runs_it(tmp_path):
    async def upgrade(lab):
        await send(lab, upgrade=lab.layout.nodes[0].name, version=NEW)

    async def read_inventory(lab):
        return yaml.safe_load((lab.run_directory / "inventory.yaml").read_text())["versions"]

    async def upgrade_the_others(lab):
        for name in ("rke-cp02", "rke-cp03"):
            await send(lab, upgrade=name, version=NEW)

    results = run_labs(
        tmp_path, upgrade, read_inventory, upgrade_the_others, read_inventory, nodes=3
    )
    assert (results[1]["rke2"], results[3]["rke2"]) == (OLD, NEW)


def test_a_restart_does_not_repair_the_faults_of_a_scenario(tmp_path):
    async def change(lab):
        await lab.start_roll_step("node", reserve("rke-cp02"), "rke-cp02")
        host = lab.world.hosts["rke-cp02"]
        return host.rke2.process, "kube-apiserver" in host.processes

    scenario = {"faults": [{"pace": 0.1}, {"api-refused": "rke-cp02"}]}
    assert run_labs(tmp_path, change, scenario=scenario) == [(NEW, False)]


@pytest.mark.thorough
def test_only_one_of_two_running_labs_creates_a_file_of_the_roll(tmp_path):
    directory = "~/.rke2-acceptance/lab/roll"

    async def race():
        labs = [Lab(LabSettings(tmp_path, phase=Phase.G, nodes=3)) for _ in range(2)]
        link = f"ln {directory}/{{0}}.new {directory}/1.json"
        first, second = (LiveWorld(lab.world) for lab in labs)
        # The second lab has read the directory, and is still waiting, when the first one links.
        write = f"mkdir -p {directory} && echo {{0}} > {directory}/{{0}}.new"
        late = asyncio.create_task(
            second.run("wetopi-ops01", f"{write} && sleep 1 && {link}".format("b"))
        )
        await asyncio.sleep(0.01)
        await first.run_checked("wetopi-ops01", f"{write} && {link}".format("a"))
        assert "File exists" in (await late).err
        assert await second.run_checked("wetopi-ops01", f"cat {directory}/*.json") == "a\n"

    asyncio.run(race())


@live_test(("rke2-version", "v1.33.9+rke2r1"), ("etcd-version", "3.5.21"), phase="g")
async def test_etcd_changes_with_the_version_of_rke2(lab):
    host = lab.world.hosts["rke-cp01"]
    assert "v1.33.9" in await lab.run_checked(host.name, PROCESS_VERSION)
    assert host.rke2.etcd == "3.5.21"

    await send(lab, upgrade=host.name, version="v1.34.5+rke2r1")

    manifest = await lab.run_checked(host.name, f"sudo -n cat {DATA}/agent/pod-manifests/etcd.yaml")
    assert "hardened-etcd:v3.6" in manifest


@live_test(phase="g")
async def test_a_control_line_rejects_a_host_that_is_no_node_and_a_malformed_version(lab):
    with pytest.raises(ValueError, match="is not a node"):
        await send(lab, restart="wetopi-ops01")
    with pytest.raises(ValueError, match="must be an RKE2 version"):
        await send(lab, upgrade="rke-cp01", version="1.36")
