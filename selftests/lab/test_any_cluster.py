"""The lab simulates the hosts, the network and SSH of any inventory."""

import shutil
import subprocess
from dataclasses import replace
from functools import cache

import asyncssh
import pytest
import yaml

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from rke2_acceptance.lab import build
from rke2_acceptance.lab.__main__ import main
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.faults.registry import FaultError
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.layout import build_layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import TcpOutcome
from rke2_acceptance.lab.server import Lab, LabSettings
from selftests.lab.running_lab import run, start_lab
from selftests.lab.world import SEED, ask

EXAMPLES = ("load-balancer", "single-server", "hardened", "split-roles", "dual-stack", "edge")


@cache
def load_example(name):
    return load_inventory(EXAMPLES_DIR / f"{name}.yaml")


def build_example(name):
    return build.build_world(SEED, build_layout(load_example(name)), Phase.G)


def read_config(world, host):
    return yaml.safe_load(world.hosts[host].files.read("/etc/rancher/rke2/config.yaml"))


@pytest.mark.parametrize("name", EXAMPLES)
def test_the_copy_describes_the_same_cluster_behind_a_port_on_loopback(tmp_path, name):
    original = load_example(name)
    lab = Lab(LabSettings(tmp_path, cluster=original))

    copy = load_inventory(lab.write_inventory_only())

    assert copy.rehearsal
    assert copy.name not in (original.name, "lab", f"lab-{original.name}")
    assert copy.network == original.network
    assert list(filter(copy.has, Part)) == list(filter(original.has, Part))
    assert copy.admin_host == original.admin_host
    for node, model in zip(copy.nodes, original.nodes, strict=True):
        assert replace(node, login=model.login) == model
        assert copy.jump_hosts or node.login.via
    logins = [*copy.jump_hosts, *(host.login for host in (copy.bastion, *copy.nodes) if host)]
    assert logins[0].address == "127.0.0.1"
    assert {(login.alias, login.key.parent, login.known_hosts.parent) for login in logins} == {
        (None, lab.run_directory, lab.run_directory)
    }


def test_the_cilium_command_is_on_the_path_unless_the_inventory_names_its_directory():
    cluster = load_example("dual-stack")
    cluster = replace(cluster, parts=cluster.parts | {Part.CILIUM_CLI})
    world = build.build_world(SEED, build_layout(cluster), Phase.G)

    assert world.hosts[cluster.admin_host].files.exists("/usr/local/bin/cilium")


def test_openssh_reaches_every_name_through_the_front_door(tmp_path):
    lab = Lab(LabSettings(tmp_path / "a b%", cluster=load_example("hardened")))
    config = lab.write_inventory_only().with_name("ssh_config")

    def list_hops(host):
        command = [shutil.which("ssh"), "-G", "-F", config, host]
        output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        settings = dict(line.partition(" ")[::2] for line in output.splitlines())
        outer = list_hops(settings["proxyjump"]) if "proxyjump" in settings else []
        return [*outer, "{user}@{hostname}:{port}".format(**settings)]

    assert list_hops("cp-2") == [
        "ubuntu@127.0.0.1:22",
        "visitor@gate.example.com:2200",
        "first.last@203.0.113.5:22",
        "first.last@192.0.2.12:22",
    ]
    assert list_hops("elsewhere.example.com")[0] == "ubuntu@127.0.0.1:22"


def test_a_node_accepts_only_its_own_user_on_its_own_port(tmp_path):
    async def test():
        async with (
            start_lab(tmp_path, "g", cluster=load_example("dual-stack")) as (lab, options),
            asyncssh.connect("127.0.0.1", lab.port, **options) as door,
        ):

            def connect(address, port, user):
                return asyncssh.connect(address, port, tunnel=door, **options | {"username": user})

            for address in ("node3.example.com", "2001:db8:1::103"):
                async with connect(address, 2022, "rocky") as node:
                    assert (await node.run("hostname")).stdout == "node3.example.com\n"
            with pytest.raises(asyncssh.PermissionDenied):
                await connect("node3.example.com", 2022, "admin")
            with pytest.raises(asyncssh.ChannelOpenError, match="Connection refused"):
                await connect("node3.example.com", 22, "rocky")
            with pytest.raises(asyncssh.ChannelOpenError, match="Name or service not known"):
                await connect("node4.example.com", 22, "admin")

    run(test())


def test_a_host_has_only_what_its_cluster_would_have():
    world = build_example("single-server")

    assert ask(world, "solo", "id -u; echo $HOME").out == "0\n/root\n"
    for program in ("sudo", "keepalived", "cilium", "helm", "kubectl"):
        assert ask(world, "solo", f"{program} --version").rc == 127
    units = ask(world, "solo", "systemctl show -p LoadState,ExecStart rke2-server rke2-agent").out
    server, agent = units.split("\n\n")
    assert server.startswith("ExecStart={ path=/usr/bin/rke2 ; argv[]=/usr/bin/rke2 server ;")
    assert agent == "LoadState=not-found\n"
    assert read_config(world, "solo").keys() == {"token", "cni"}


def test_another_prefix_and_data_directory_must_be_named():
    world, rke2 = build_example("split-roles"), "sudo -n /opt/rke2/bin/rke2"
    host = world.hosts["api-1"]

    assert not host.files.exists("/var/lib/rancher/rke2")
    assert not host.files.exists("/usr/local/bin/rke2")
    assert read_config(world, "api-1")["data-dir"] == "/data/rke2"
    assert ask(world, "api-1", f"{rke2} secrets-encrypt status").rc == 1
    assert ask(world, "api-1", f"{rke2} secrets-encrypt status --data-dir /data/rke2").rc == 0
    assert ask(world, "etcd-1", f"{rke2} secrets-encrypt status --data-dir /data/rke2").rc == 1
    assert ".crt" not in ask(world, "api-1", f"{rke2} certificate check --output json").out
    check = f"{rke2} certificate check --data-dir /data/rke2 --output json"
    assert ".crt" in ask(world, "api-1", check).out
    ask(world, "api-1", f"{rke2}-killall.sh")
    assert "kube-apiserver" in host.processes
    ask(world, "api-1", "sudo -n env RKE2_DATA_DIR=/data/rke2 /opt/rke2/bin/rke2-killall.sh")
    assert not host.processes


def test_a_server_without_etcd_depends_on_the_quorum_of_the_others():
    world = build_example("split-roles")
    api = world.hosts["api-1"]

    assert [member.node for member in world.etcd[0].members if "api" in member.node] == []
    assert world.connect(api, "etcd-1", 6443).outcome is TcpOutcome.REFUSED
    actions.run_rke2_killall(world, world.hosts["etcd-1"])
    assert world.is_api_ready(api)
    actions.run_rke2_killall(world, world.hosts["etcd-2"])
    assert not world.is_api_ready(api)


def test_the_load_balancer_leaves_out_servers_that_fail_its_health_check():
    world = build_example("load-balancer")

    def connect():
        return world.connect(world.hosts["agent-1"], "k8s.example.com", 6443)

    assert connect().host.name == "server-1"
    FAULTS["api-not-ready"].apply(world, "server-1")
    assert connect().host.name == "server-2"
    FAULTS["host-down"].apply(world, "lab-load-balancer")
    assert connect().outcome is TcpOutcome.NO_ROUTE


def test_kube_vip_fails_over_but_does_not_fail_back():
    world = build_example("hardened")
    first = world.hosts["cp-1"]
    world.election.start(world)

    assert "192.0.2.10/32" in ask(world, "cp-1", "ip -o addr show").out
    actions.run_rke2_killall(world, first)
    world.election.reconcile(world)
    world.election.start(world)  # This completes the election without its delay.
    actions.start_unit(world, first, "rke2-server.service")
    world.election.start(world)
    assert [host.name for host in world.list_vip_holders()] == ["cp-2"]


def test_an_ordinary_keepalived_has_a_check_script_that_follows_the_api():
    world, node = build_example("dual-stack"), "node1.example.com"
    script = "sudo -n /etc/keepalived/check_apiserver.sh"

    assert "unicast_peer" not in ask(world, node, "cat /etc/keepalived/keepalived.conf").out
    assert "inet6 2001:db8:1::101/64" in ask(world, node, "ip -o addr show").out
    assert "inet6" not in ask(world, node, "ip -o -4 addr show").out
    assert ask(world, node, script).rc == 0
    FAULTS["api-refused"].apply(world, node)
    assert ask(world, node, script).rc == 1
    assert [host.name for host in world.list_vip_holders()] == ["node2.example.com"]


@pytest.mark.parametrize("cloned", [False, True])
def test_a_node_can_report_the_machine_of_another_cluster(cloned):
    world = build_example("load-balancer")

    FAULTS["node-reports-other-cluster"].apply(world, {"node": "agent-1", "cloned": cloned})

    node = world.hosts["agent-1"]
    address = world.objects.get("Node", "", "agent-1")["status"]["addresses"][0]["address"]
    other, ca = world.connect(node, address, 22).host, f"{node.data_dir}/agent/server-ca.crt"
    assert (other.machine_id == node.machine_id) is cloned
    assert other.files.read(ca) != node.files.read(ca)


def test_faults_follow_the_names_and_parts_of_the_inventory():
    world = build_example("load-balancer")

    FAULTS["server-stop-fails"].apply(world, None)
    assert world.faults.stop_failure_nodes == {"server-2"}
    with pytest.raises(FaultError, match="this cluster has no keepalived"):
        FAULTS["keepalived-stopped"].apply(world, "server-1")
    with pytest.raises(FaultError, match="this cluster has no VIP"):
        FAULTS["vip-nowhere"].apply(world, None)
    with pytest.raises(FaultError, match="agent-1 runs no etcd member"):
        FAULTS["etcd-member-down"].apply(world, "agent-1")
    with pytest.raises(FaultError, match="no host `rke-cp01` in this lab"):
        FAULTS["server-stopped"].apply(world, "rke-cp01")


def test_an_invalid_or_oversized_inventory_is_refused(tmp_path, capsys):
    path = tmp_path / "mine.yaml"
    arguments = ["describe", f"--reports={tmp_path}", f"--lab-inventory={path}"]
    nodes = [{"name": f"n{n}", "role": "agent", "address": f"n{n}.example.com"} for n in range(301)]
    nodes[0]["role"] = "server"
    document = {"name": "mine", "parts": [], "ssh": {"user": "ops"}}

    path.write_text(yaml.safe_dump(document | {"nodes": nodes}))
    assert main(arguments) == 4
    assert "found 301 nodes, but the lab simulates at most 300" in capsys.readouterr().err
    path.write_text(yaml.safe_dump(document | {"nodes": nodes[:1], "sshh": 1, "network": 2}))
    assert main(arguments) == 4
    error = capsys.readouterr().err
    assert "sshh" in error
    assert "network" in error


def test_a_copy_of_the_runbooks_inventory_starts_at_phase_0_under_its_own_names(tmp_path):
    text = (EXAMPLES_DIR.parent / "wetopi.yaml").read_text()
    for old, new in {
        "92.222.245.91": "203.0.113.9",
        "10.72.0.": "192.0.2.",
        "rke-cp0": "master",
        "user: ubuntu": "user: deploy",
        "interface: eth0": "interface: ens18",
    }.items():
        text = text.replace(old, new)
    (tmp_path / "mine.yaml").write_text(text)
    lab = Lab(LabSettings(tmp_path, cluster=load_inventory(tmp_path / "mine.yaml")))

    assert lab.world.phase is Phase.ZERO
    copy = load_inventory(lab.write_inventory_only())
    assert all(path.is_relative_to(lab.run_directory) for path in copy.controller.values())
    assert f"-F {lab.run_directory}/ssh_config" in copy.controller["hosts_json"].read_text()
    lab.apply_phase(Phase.F)
    assert read_config(lab.world, "master2")["server"] == "https://192.0.2.20:9345"
    assert "192.0.2.20/23" in ask(lab.world, "master1", "ip -br addr show ens18").out
    assert ask(lab.world, "wetopi-natgw01", "sysctl net.ipv4.conf.ens18.rp_filter").rc == 0
    assert ask(lab.world, "wetopi-ops01", "test -x /home/deploy/bin/cilium").rc == 0
