"""Starts the embedded lab behind the relay, as the target for all contestants."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from tempfile import TemporaryDirectory

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.commands import KUBECTL
from rke2_acceptance.cluster.queries.requests import HostCommand, KubeGet
lazy from bench.gate_runs import GATES, record_requests
lazy from bench.relay import RelayProcess
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Request

_SSH_CONFIG = """\
Host {bastion.name}
  HostName {bastion.address}
  Port {bastion.port}
{sharing}
{nodes}
Host *
  User {bastion.user}
  IdentityFile "{bastion.key}"
  IdentitiesOnly yes
  UserKnownHostsFile "{bastion.known_hosts}"
  StrictHostKeyChecking yes
  BatchMode yes
"""
_SSH_MULTIPLEXING = """\
  ControlMaster auto
  ControlPersist 60
  ControlPath "{sockets}/bastion"
"""
_SSH_NODE = """\
Host {node.name}
  HostName {node.address}
  ProxyCommand ssh -F "{config}" -W %h:%p {bastion.name}
"""


class BenchLabError(Exception):
    """The lab did not start, or it rejected a control command."""


@dataclass(frozen=True)
class BenchLab:
    """The lab's cluster, reached through the relay.

    Attributes:
        inventory: The path of the suite's inventory.
        cluster: The loaded inventory.
        folder: The directory for OpenSSH's configuration, Ansible's inventory and the sockets.
        control: Sends a control line to the lab. Only the process that started the lab has it.
    """

    inventory: Path
    cluster: Cluster
    folder: Path
    control: Callable[[dict[str, str]], None] | None = None

    @classmethod
    def from_inventory(cls, inventory: Path) -> BenchLab:
        """Load the inventory of a simulated cluster that another process has started."""
        return cls(inventory, load_inventory(inventory), inventory.parent)

    @property
    def ssh_config(self) -> Path:
        """Return the path of the OpenSSH configuration."""
        return self.folder / "ssh_config"

    @property
    def shared_config(self) -> Path:
        """Return the path of the OpenSSH configuration that reuses one bastion connection."""
        return self.folder / "ssh_config_shared"

    @property
    def socket_directory(self) -> Path:
        """Return the directory of the SSH control sockets."""
        return self.folder / "cm"

    @property
    def ansible_hosts(self) -> Path:
        """Return the path of Ansible's inventory."""
        return self.folder / "hosts"

    @property
    def ansible_environment(self) -> dict[str, str]:
        """Return the environment that makes Ansible use the lab's directory and SSH settings."""
        return {
            **os.environ,
            "ANSIBLE_HOME": str(self.folder / "ansible"),
            "ANSIBLE_SSH_CONTROL_PATH_DIR": str(self.socket_directory),
            "ANSIBLE_SSH_COMMON_ARGS": f"-F {self.ssh_config}",
            "ANSIBLE_LOCALHOST_WARNING": "False",
        }

    @cached_property
    def quorum_requests(self) -> tuple[Request, ...]:
        """Return the read-only requests that check the servers and etcd's quorum (phase C)."""
        return self._load_requests("phase_c")

    @cached_property
    def validation_requests(self) -> tuple[Request, ...]:
        """Return the read-only requests that check the nodes and their components (phase D2)."""
        return self._load_requests("d2")

    def build_list_command(self, resource: str) -> str:
        """Return the runbook's kubectl command that lists a resource on a control-plane node."""
        return f"{KUBECTL} get {resource} -o json"

    def record_gate_requests(self) -> None:
        """Run the measured gates once, and store their requests for the contestants' processes."""
        for phase in GATES:
            sent = record_requests(self.cluster, phase)
            stored = {
                "commands": [
                    (request.host, request.command)
                    for request in sent
                    if isinstance(request, HostCommand)
                ],
                "paths": [request.path for request in sent if isinstance(request, KubeGet)],
            }
            (self.folder / f"{phase}.json").write_text(json.dumps(stored), "utf-8")

    def _load_requests(self, phase: str) -> tuple[Request, ...]:
        """Return the requests that `record_gate_requests` has stored for a phase."""
        stored = json.loads((self.folder / f"{phase}.json").read_text("utf-8"))
        limits = self.cluster.limits
        commands = [HostCommand(host, line, limits.command) for host, line in stored["commands"]]
        return (*commands, *(KubeGet(path, limits.kubectl) for path in stored["paths"]))


@contextmanager
def start_bench_lab(
    nodes: int, round_trip: float, phase: str = "d2", source: Path | None = None
) -> Iterator[tuple[BenchLab, RelayProcess]]:
    """Start a lab and a relay in front of it, and stop both when the block exits.

    Args:
        nodes: The number of nodes.
        round_trip: The round-trip time to add, in seconds.
        phase: The phase that the lab's cluster has reached.
        source: The checkout whose lab is started, if it is not this one.

    Raises:
        BenchLabError: The lab did not start.
    """
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="rke2-bench-")))
        options = [f"--reports={directory}", f"--rtt={round_trip * 1000:.0f}ms", f"--nodes={nodes}"]
        lab = subprocess.Popen(
            [sys.executable, "-m", "rke2_acceptance.lab", "serve", "--control", *options],
            cwd=source,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        stack.enter_context(lab)
        ready = _read_lab_reply(lab)
        _send_lab_command(lab, {"apply": phase})
        relay = RelayProcess(int(ready["port"]))
        stack.callback(relay.close)
        testbed = _route_through_relay(Path(ready["inventory"]), relay.port)
        _write_tool_configs(testbed)
        yield replace(testbed, control=partial(_send_lab_command, lab)), relay


def _route_through_relay(inventory: Path, port: int) -> BenchLab:
    """Rewrite the inventory and known_hosts to use the TCP relay's port; return the lab."""
    cluster = load_inventory(inventory)
    bastion = cluster.bastion
    host_prefix = f"[{bastion.address}]:"
    known_hosts = bastion.known_hosts.read_text("utf-8")
    bastion.known_hosts.write_text(
        known_hosts.replace(f"{host_prefix}{bastion.port}", f"{host_prefix}{port}"), "utf-8"
    )
    text = inventory.read_text("utf-8").replace(f"port: {bastion.port}", f"port: {port}")
    inventory.write_text(text, "utf-8")
    relayed_cluster = replace(cluster, bastion=replace(bastion, port=port))
    return BenchLab(inventory, relayed_cluster, inventory.parent)


def _write_tool_configs(testbed: BenchLab) -> None:
    """Write the OpenSSH configurations and Ansible's inventory."""
    testbed.socket_directory.mkdir(mode=0o700)
    for path, sharing in (
        (testbed.ssh_config, ""),
        (testbed.shared_config, _SSH_MULTIPLEXING.format(sockets=testbed.socket_directory)),
    ):
        nodes = "\n".join(
            _SSH_NODE.format(node=node, config=path, bastion=testbed.cluster.bastion)
            for node in testbed.cluster.nodes
        )
        path.write_text(
            _SSH_CONFIG.format(bastion=testbed.cluster.bastion, nodes=nodes, sharing=sharing),
            "utf-8",
        )
    testbed.ansible_hosts.write_text("".join(f"{node.name}\n" for node in testbed.cluster.nodes))


def _send_lab_command(lab: subprocess.Popen[str], command: dict[str, str]) -> None:
    """Send a JSON command to the lab's process, and raise `BenchLabError` if it is rejected."""
    assert lab.stdin is not None
    lab.stdin.write(json.dumps(command) + "\n")
    lab.stdin.flush()
    reply = _read_lab_reply(lab)
    if not reply.get("ok"):
        raise BenchLabError(f"the lab replied {reply} to {command}")


def _read_lab_reply(lab: subprocess.Popen[str]) -> dict[str, str]:
    """Return the next JSON line from the lab's process; raise `BenchLabError` if it exited."""
    assert lab.stdout is not None
    line = lab.stdout.readline()
    if not line:
        raise BenchLabError(f"the lab did not start (exit status {lab.wait(timeout=10)})")
    reply: dict[str, str] = json.loads(line)
    return reply
