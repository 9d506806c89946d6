"""`init` and `health --ssh` against the embedded lab, run as an operator would run them."""

import json
from contextlib import contextmanager
from dataclasses import astuple, dataclass
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from rke2_acceptance.lab.child_process import LabProcess
from selftests.session.suite import suite

# Aliases are resolved by the OpenSSH client.
pytestmark = pytest.mark.external
EXAMPLES = ("load-balancer", "single-server", "hardened", "split-roles", "dual-stack", "edge")


@dataclass
class ServedLab:
    """A lab in another process, of which the suite knows only an SSH configuration."""

    process: LabProcess
    directory: Path

    def run(self, *arguments):
        return suite(*arguments, f"--reports={self.directory / 'reports'}")

    def ssh(self, host, *arguments):
        config = self.process.inventory.with_name("ssh_config")
        return self.run(f"--ssh={host}", f"--ssh-config={config}", *arguments)

    def health(self, host, *arguments):
        """Return the JSON result of `health --ssh`."""
        text = self.ssh(host, "-m", "health", "--format=json", *arguments).screen
        return json.loads(text[text.index("{\n") :])

    def plant(self, *faults, **scenario):
        path = self.directory / "scenario.yaml"
        path.write_text(json.dumps({"name": "test", "faults": faults, **scenario}))
        self.process.apply_scenario(path)

    def list_commands(self, host):
        lines = self.process.inventory.with_name("commands.jsonl").read_text().splitlines()
        return [entry["command"] for entry in map(json.loads, lines) if entry["host"] == host]


@contextmanager
def serve(example, directory):
    arguments = [f"--reports={directory}", f"--lab-inventory={EXAMPLES_DIR / example}.yaml"]
    process = LabProcess.start(arguments)
    try:
        yield ServedLab(process, directory)
    finally:
        process.stop()


@pytest.fixture
def lab(tmp_path):
    with serve("load-balancer", tmp_path) as served:
        yield served


def describe(cluster):
    """Return what discovery must find out about a cluster."""
    network = cluster.network
    nodes = {
        node.name: (node.runs_etcd, node.runs_api_server, node.ip_addresses, node.login.sudo)
        for node in cluster.nodes
    }
    ranges = (network.pods, network.pods_v6, network.services, network.services_v6)
    return nodes, ranges, network.cni, network.vip, network.endpoint, cluster.parts


@pytest.mark.parametrize("example", EXAMPLES)
def test_init_writes_an_inventory_that_tells_health_from_a_fault(example, tmp_path):
    original, path = load_inventory(EXAMPLES_DIR / f"{example}.yaml"), tmp_path / "cluster.yaml"
    with serve(example, tmp_path) as lab:
        result = lab.ssh(original.api_servers[0].name, f"--write-inventory={path}")
        assert result.status == 0, result.screen
        written = load_inventory(path)
        assert describe(written) == describe(original)
        assert written.cis_profile == original.cis_profile
        for node in original.nodes:
            assert not node.paths or astuple(node.paths) == astuple(written.node(node.name).paths)

        result = lab.run("-m", "health", f"--inventory={path}")
        assert result.status == 0, result.screen
        lab.plant("cni-crash-loop")
        result = lab.run("-m", "health", f"--inventory={path}", "--check=pods")
        assert (result.status, "FAIL" in result.screen) == (1, True), result.screen


def test_hostile_nodes_are_unknown_and_get_no_sudo(lab, tmp_path):
    lab.plant(
        {"node-reports-address": {"node": "agent-1", "address": "127.0.0.1"}},
        {"node-reports-address": {"node": "agent-2", "address": "$(touch x); id"}},
        {"node-reports-other-cluster": {"node": "agent-3", "cloned": False}},
    )
    result = lab.health("server-1", "--check=clocks,node-certificates")
    unknown = {entry["subject"] for entry in result["findings"] if entry["level"] == "UNKNOWN"}
    assert (result["exit_code"], unknown) == (1, {"agent-1", "agent-2", "agent-3"})

    path = tmp_path / "cluster.yaml"
    assert lab.ssh("server-1", f"--write-inventory={path}").status == 1
    assert [node.name for node in load_inventory(path).workers] == ["agent-4"]
    for host in ("agent-1", "agent-2", "agent-3", "other-cluster-server"):
        assert [command for command in lab.list_commands(host) if "sudo" in command] == []
    assert any("sudo" in command for command in lab.list_commands("agent-4"))


def test_a_node_that_is_gone_fails_until_it_is_forgotten(lab):
    first = lab.health("server-1")
    assert first["exit_code"] == 0
    lab.plant({"node-unregistered": "agent-4"})
    for arguments, status in (((), 1), ((), 1), (("--forget=agent-4",), 0), ((), 0)):
        result = lab.health("server-2", "--check=inventory", *arguments)
        assert (result["cluster"], result["exit_code"]) == (first["cluster"], status)


def test_a_login_to_an_agent_is_explained_in_the_json_and_the_metrics(lab, tmp_path):
    metrics = tmp_path / "health.prom"
    result = lab.health("agent-1", "--scheduled", f"--prometheus={metrics}")
    assert result["exit_code"] == 1
    assert {check["status"] for check in result["checks"]} == {"UNKNOWN"}
    assert "agent-1 is an agent" in json.dumps(result)
    assert "UNKNOWN" in metrics.read_text().upper()


def test_a_proxy_command_runs_once_and_a_foreign_alias_is_not_believed(lab, tmp_path):
    own, config = lab.process.inventory.with_name("ssh_config"), tmp_path / "config"
    config.write_text(
        f"Host agent-1\n  HostName 192.0.2.22\n"
        f"Host *\n  ProxyCommand sh -c 'echo %h >> {tmp_path}/proxied;"
        f" exec ssh -F {own} -W %h:%p lab-front-door'\n"
        f"Match all\nInclude {own}\n"
    )
    path = tmp_path / "cluster.yaml"
    result = lab.run("--ssh=server-1", f"--ssh-config={config}", f"--write-inventory={path}")
    assert result.status == 0, result.screen
    assert (tmp_path / "proxied").read_text() == "192.0.2.11\n"
    assert load_inventory(path).node("agent-1").login.address == "192.0.2.21"


def test_the_nodes_of_the_last_run_are_checked_while_the_api_is_down(lab):
    assert lab.health("server-1", "--check=inventory")["exit_code"] == 0
    lab.plant({"api-refused": "server-1"}, {"server-stopped": "server-1"})
    result = lab.health("server-1", "--check=inventory,clocks,services")
    statuses = {check["name"]: check["status"] for check in result["checks"]}
    assert statuses == {"inventory": "UNKNOWN", "clocks": "PASS", "services": "FAIL"}
