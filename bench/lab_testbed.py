"""What every contestant is measured on: the embedded lab, validated, behind the relay."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from bench.relay import RelayProcess
from rke2_acceptance.gates import Phase, list_phase_gates, phase_d2
from rke2_acceptance.inventory.loader import load_inventory
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.session.batch import list_gate_requests
from rke2_acceptance.session.order.prerequisites import get_gate_nodes

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Request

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
    """The lab did not start, or did not do what was asked; the text says what it said."""


@dataclass(frozen=True)
class BenchLab:
    """The lab's cluster as reached through the relay.

    Attributes:
        inventory: the suite's.
        cluster: what it says.
        folder: holds everything else: OpenSSH's configurations, Ansible's inventory, sockets.
    """

    inventory: Path
    cluster: Cluster
    folder: Path

    @classmethod
    def from_inventory(cls, inventory: Path) -> BenchLab:
        """The stand that another process has set up."""
        return cls(inventory, load_inventory(inventory), inventory.parent)

    @property
    def ssh_config(self) -> Path:
        """For OpenSSH and for what reads its configuration."""
        return self.folder / "ssh_config"

    @property
    def shared_config(self) -> Path:
        """The same with one kept connection to the bastion."""
        return self.folder / "ssh_config_shared"

    @property
    def socket_directory(self) -> Path:
        """Where control sockets lie."""
        return self.folder / "cm"

    @property
    def ansible_hosts(self) -> Path:
        """Ansible's inventory."""
        return self.folder / "hosts"

    @property
    def ansible_environment(self) -> dict[str, str]:
        """Ansible as it comes, with its own folders in ours."""
        return {
            **os.environ,
            "ANSIBLE_HOME": str(self.folder / "ansible"),
            "ANSIBLE_SSH_CONTROL_PATH_DIR": str(self.socket_directory),
            "ANSIBLE_SSH_COMMON_ARGS": f"-F {self.ssh_config}",
            "ANSIBLE_LOCALHOST_WARNING": "False",
        }

    @cached_property
    def quorum_requests(self) -> tuple[Request, ...]:
        """What the read-only gates of C ask, each once."""
        return self._collect_requests(
            [gate for gate in list_phase_gates(Phase.C) if not gate.needs_authorization]
        )

    @cached_property
    def validation_requests(self) -> tuple[Request, ...]:
        """What the read-only gates of D2 about nodes and components ask, each once."""
        return self._collect_requests(phase_d2.GATES)

    def build_list_command(self, resource: str) -> str:
        """The runbook's form of asking a control plane for objects."""
        return f"{KUBECTL} get {resource} -o json"

    def _collect_requests(self, gates: Iterable[Gate]) -> tuple[Request, ...]:
        requests: dict[Request, None] = {}
        for gate in gates:
            for node in get_gate_nodes(gate, self.cluster) or (None,):
                requests.update(dict.fromkeys(list_gate_requests(gate, node, self.cluster)))
        return tuple(requests)


@contextmanager
def start_bench_lab(
    nodes: int, round_trip: float, phase: str = "d2"
) -> Iterator[tuple[BenchLab, RelayProcess]]:
    """Start a lab of that size that is so many seconds away, and a relay; end both on leaving.

    Raises:
        BenchLabError: the lab did not start.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="rke2-bench-")))
        options = [f"--reports={folder}", f"--rtt={round_trip * 1000:.0f}ms", f"--nodes={nodes}"]
        lab = subprocess.Popen(
            [sys.executable, "-m", "lab", "serve", "--control", *options],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        stack.enter_context(lab)
        ready = _read_lab_reply(lab)
        _send_lab_command(lab, {"apply": phase})
        relay = RelayProcess(int(ready["port"]))
        stack.callback(relay.close)
        built = _route_through_relay(Path(ready["inventory"]), relay.port)
        _write_tool_configs(built)
        yield built, relay


def _route_through_relay(inventory: Path, port: int) -> BenchLab:
    """The stand whose bastion listens at the relay's port, under the same host key."""
    cluster = load_inventory(inventory)
    bastion = cluster.bastion
    here = f"[{bastion.address}]:"
    known = bastion.known_hosts.read_text("utf-8")
    bastion.known_hosts.write_text(known.replace(f"{here}{bastion.port}", f"{here}{port}"), "utf-8")
    text = inventory.read_text("utf-8").replace(f"port: {bastion.port}", f"port: {port}")
    inventory.write_text(text, "utf-8")
    moved = replace(cluster, bastion=replace(bastion, port=port))
    return BenchLab(inventory, moved, inventory.parent)


def _write_tool_configs(testbed: BenchLab) -> None:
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
    assert lab.stdin is not None
    lab.stdin.write(json.dumps(command) + "\n")
    lab.stdin.flush()
    answer = _read_lab_reply(lab)
    if not answer.get("ok"):
        raise BenchLabError(f"the lab answered {answer} to {command}")


def _read_lab_reply(lab: subprocess.Popen[str]) -> dict[str, str]:
    assert lab.stdout is not None
    line = lab.stdout.readline()
    if not line:
        raise BenchLabError(f"the lab did not start (exit {lab.wait(timeout=10)})")
    answer: dict[str, str] = json.loads(line)
    return answer
