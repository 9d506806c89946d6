"""The clients that the benchmark compares: this suite, testinfra's backends and Ansible."""

import contextlib
import subprocess
import sys
import warnings
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Protocol

lazy import testinfra

from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeGet,
)
lazy from bench.gate_runs import run_gates
lazy from bench.lab_testbed import BenchLab
lazy from rke2_acceptance.cluster.queries.requests import Request, Result
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport

SUITE_NAME = "this suite"
_SAMPLE_COMMAND = "hostname"
_KUBECTL_RESOURCES = ("nodes", "pods -A", "leases -n kube-node-lease", "ciliumnodes")
"""The resources that D2's read-only gates query, as the runbook lists them on cp01."""


class BenchError(Exception):
    """A request failed during a benchmark, so its timing would be meaningless."""


class Contestant(Protocol):
    """A tool to benchmark. Each instance is connected, used and closed once."""

    def connect(self) -> None:
        """Open the connections that can be opened before the first query."""

    def command(self) -> None:
        """Run the benchmark's fixed sample command on the first control-plane node."""

    def quorum(self) -> None:
        """Send the read-only queries that check the servers and etcd's quorum (phase C)."""

    def state(self) -> None:
        """List the cluster's nodes, pods, node Leases and CiliumNodes (phase D2)."""

    def every_node(self) -> None:
        """Log in to every node, and query the state of its RKE2 systemd unit."""

    def close(self) -> None:
        """Close all connections."""


class SuiteContestant:
    """This suite's client, which sends requests concurrently over one bastion connection."""

    def __init__(self, testbed: BenchLab) -> None:
        self._testbed = testbed
        self._client = RemoteClient(testbed.cluster, BastionTransport(testbed.cluster))

    def connect(self) -> None:
        """Connect to the bastion and to every node, and read the kubeconfig."""
        cluster = self._testbed.cluster
        hosts = [
            HostCommand(node.name, _SAMPLE_COMMAND, cluster.limits.command)
            for node in cluster.nodes
        ]
        self._send([*hosts, KubeGet("/version", cluster.limits.kubectl)])
        # The first run of a gate imports modules, which `bench.whole_runs` measures.
        self.quorum()
        self.all_d2_queries()

    def command(self) -> None:
        """Run one command on the first control-plane node, bypassing the cache."""
        cluster = self._testbed.cluster
        self._send(
            [HostCommand(cluster.first_control_plane.name, _SAMPLE_COMMAND, cluster.limits.command)]
        )

    def quorum(self) -> None:
        """Run the gates that check the servers and etcd's quorum (phase C).

        They include a request for `/readyz` through the VIP.
        """
        self._run_gates("phase_c")

    def state(self) -> None:
        """List the nodes, pods, node Leases and CiliumNodes through the API, concurrently.

        As in a run, the login starts before the gates' requests are collected.
        """
        self._client.start_login(needs_api=True)
        self._send(
            [
                request
                for request in self._testbed.validation_requests
                if isinstance(request, KubeGet)
            ]
        )

    def every_node(self) -> None:
        """Query the RKE2 systemd unit on every node over SSH, eight nodes at a time."""
        self._send(
            [
                request
                for request in self._testbed.validation_requests
                if isinstance(request, HostCommand)
            ]
        )

    def all_d2_queries(self) -> None:
        """Run the gates that check the nodes and their components (phase D2)."""
        self._run_gates("d2")

    def close(self) -> None:
        """Close the bastion connection."""
        self._client.close()

    def _run_gates(self, phase: str) -> None:
        """Run a phase's gates as a real run does, with its batch and then each test's requests."""
        run_gates(self._client, phase)

    def _send(self, requests: Iterable[Request]) -> None:
        """Send the requests, bypassing the cache, and raise `BenchError` if one fails."""
        _require_all_succeeded(self._client.refresh(list(requests)))


class TestinfraContestant:
    """A testinfra backend, which runs commands sequentially.

    It does less than the suite, because it cannot open the channel that `/readyz` through the VIP
    needs.

    Args:
        testbed: The lab to query.
        backend: Either `ssh` or `paramiko`.
        shared: Whether to reuse connections, with a control socket per node and one for the
            bastion.
    """

    def __init__(self, testbed: BenchLab, backend: str, *, shared: bool = False) -> None:
        self._testbed = testbed
        self._sockets = testbed.socket_directory if shared else None
        config = testbed.shared_config if shared else testbed.ssh_config
        self._hosts = {}
        for node in testbed.cluster.nodes:
            options = {"controlpath": str(testbed.socket_directory / node.name)} if shared else {}
            self._hosts[node.name] = testinfra.get_host(
                f"{backend}://{node.name}", ssh_config=str(config), **options
            )

    def connect(self) -> None:
        """Run a command on every node, which opens the connections if the backend keeps them."""
        for name in self._hosts:
            self._run(name, _SAMPLE_COMMAND)

    def command(self) -> None:
        """Run the benchmark's fixed sample command on the first control-plane node."""
        self._run(self._testbed.cluster.first_control_plane.name, _SAMPLE_COMMAND)

    def quorum(self) -> None:
        """Run the commands that check the servers and etcd's quorum (phase C) one by one."""
        for request in self._testbed.quorum_requests:
            if isinstance(request, HostCommand):
                self._run(request.host, request.command)

    def state(self) -> None:
        """List the nodes, pods, node Leases and CiliumNodes with one `kubectl get` each."""
        for resource in _KUBECTL_RESOURCES:
            self._run(
                self._testbed.cluster.first_control_plane.name,
                self._testbed.build_list_command(resource),
            )

    def every_node(self) -> None:
        """Query the RKE2 systemd unit on every node over SSH, one node at a time."""
        for request in self._testbed.validation_requests:
            if isinstance(request, HostCommand):
                self._run(request.host, request.command)

    def close(self) -> None:
        """Close the backend's connections, because testinfra caches and reuses its host objects."""
        for host in self._hosts.values():
            if client := vars(host.backend).pop("client", None):
                client.close()
        if self._sockets is not None:
            _close_control_masters(self._sockets)

    def _run(self, host: str, command: str) -> None:
        """Run a command on the host with testinfra, and raise `BenchError` if it fails."""
        with warnings.catch_warnings():
            # By default, the paramiko backend loads no host keys and warns about each host.
            warnings.simplefilter("ignore")
            result = self._hosts[host].run(command)
        if result.rc != 0:
            raise BenchError(f"{host}: `{command}` exited with status {result.rc}: {result.stderr}")


class AnsibleContestant:
    """Ansible's ad hoc commands with its defaults: five forks and persistent connections."""

    def __init__(self, testbed: BenchLab) -> None:
        self._testbed = testbed

    def connect(self) -> None:
        """Connect to every node. The SSH control masters persist for a minute."""
        self._run("all", _SAMPLE_COMMAND)

    def command(self) -> None:
        """Run the benchmark's fixed sample command on the first control-plane node."""
        self._run(self._testbed.cluster.first_control_plane.name, _SAMPLE_COMMAND)

    def quorum(self) -> None:
        """Run the commands that check the servers and etcd's quorum (phase C) with Ansible.

        Each command runs on all the hosts that need it at once.
        """
        self._run_grouped_by_command(self._testbed.quorum_requests)

    def state(self) -> None:
        """List the nodes, pods, node Leases and CiliumNodes with one `kubectl get` each."""
        for resource in _KUBECTL_RESOURCES:
            self._run(
                self._testbed.cluster.first_control_plane.name,
                self._testbed.build_list_command(resource),
            )

    def every_node(self) -> None:
        """Query the RKE2 systemd unit with one Ansible call for servers and one for workers."""
        self._run_grouped_by_command(self._testbed.validation_requests)

    def _run_grouped_by_command(self, requests: Iterable[Request]) -> None:
        """Call Ansible for each command and each repetition of it, on all of its hosts at once."""
        hosts: dict[tuple[str, int], list[str]] = {}
        repetitions: Counter[Request] = Counter()
        for request in requests:
            if isinstance(request, HostCommand):
                repetitions[request] += 1
                hosts.setdefault((request.command, repetitions[request]), []).append(request.host)
        for (command, _), names in hosts.items():
            self._run(",".join(names), command)

    def close(self) -> None:
        """Stop the remaining SSH control masters."""
        _close_control_masters(self._testbed.socket_directory)

    def _run(self, pattern: str, command: str) -> None:
        """Run a command with Ansible on the matching hosts, and raise `BenchError` if it fails."""
        process = subprocess.run(
            [
                *(Path(sys.executable).with_name("ansible"), pattern, "-m", "raw", "-a", command),
                *("-i", str(self._testbed.ansible_hosts)),
            ],
            env=self._testbed.ansible_environment,
            capture_output=True,
            text=True,
            check=False,
        )
        if process.returncode != 0:
            output = (process.stdout + process.stderr)[-400:]
            raise BenchError(
                f"ansible {pattern}: `{command}` exited with status {process.returncode}: {output}"
            )


CONTESTANTS: dict[str, Callable[[BenchLab], Contestant]] = {
    SUITE_NAME: SuiteContestant,
    "testinfra ssh": lambda testbed: TestinfraContestant(testbed, "ssh"),
    "testinfra ssh, shared": lambda testbed: TestinfraContestant(testbed, "ssh", shared=True),
    "testinfra paramiko": lambda testbed: TestinfraContestant(testbed, "paramiko"),
    "ansible": AnsibleContestant,
}
"""The factory for each benchmarked tool, by its name in the table of results."""


def _close_control_masters(directory: Path) -> None:
    """Stop the SSH control master behind each socket in the directory."""
    for socket in directory.iterdir():
        with contextlib.suppress(OSError):
            subprocess.run(
                ["ssh", "-O", "exit", "-S", str(socket), "any"],
                capture_output=True,
                check=False,
            )


def _require_all_succeeded(results: Mapping[Request, Result]) -> None:
    """Raise `BenchError` unless every result has HTTP status 200 or exit status 0."""
    for result in results.values():
        if isinstance(result, HttpResponse) and result.status == 200:
            continue
        if isinstance(result, CommandResult) and result.rc == 0:
            continue
        raise BenchError(f"a request failed: {result}")
