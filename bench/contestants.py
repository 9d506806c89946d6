"""The ways to ask that are compared: this suite's, testinfra's backends, and Ansible."""

from __future__ import annotations

import contextlib
import subprocess
import sys
import warnings
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from rke2_acceptance.queries.requests import CommandResult, HostCommand, HttpResponse, KubeGet

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from bench.lab_testbed import BenchLab
    from rke2_acceptance.queries.requests import Request, Result

_SAMPLE_COMMAND = "hostname"
_KUBECTL_RESOURCES = ("nodes", "pods -A", "leases -n kube-node-lease", "ciliumnodes")
"""What the API answers to D2's read-only gates, as the runbook's kubectl asks it on cp01."""


class BenchError(Exception):
    """A contestant was not answered; a time of it would mean nothing."""


class Contestant(Protocol):
    """One way to ask, for one turn: connected, used, closed."""

    def connect(self) -> None:
        """Do what can be done ahead of the first question."""

    def command(self) -> None:
        """Ask one control plane one thing."""

    def quorum(self) -> None:
        """Ask what the read-only gates of C need."""

    def state(self) -> None:
        """Ask for what the API answers to the read-only gates of D2."""

    def every_node(self) -> None:
        """Log in to every node and ask for the unit that D2 looks at."""

    def close(self) -> None:
        """End every connection."""


class SuiteContestant:
    """One bastion connection, everything at once."""

    def __init__(self, testbed: BenchLab) -> None:
        # Here, so that the memory of others is not that of what they don't use.
        from rke2_acceptance.transport.remote_client import RemoteClient  # noqa: PLC0415
        from rke2_acceptance.transport.ssh.bastion import BastionTransport  # noqa: PLC0415

        self._testbed = testbed
        self._client = RemoteClient(testbed.cluster, BastionTransport(testbed.cluster))

    def connect(self) -> None:
        """Reach the bastion and every node, and read the kubeconfig."""
        cluster = self._testbed.cluster
        hosts = [
            HostCommand(node.name, _SAMPLE_COMMAND, cluster.limits.command)
            for node in cluster.nodes
        ]
        self._send([*hosts, KubeGet("/version", cluster.limits.kubectl)])

    def command(self) -> None:
        """Ask one control plane one thing, anew."""
        cluster = self._testbed.cluster
        self._send(
            [HostCommand(cluster.first_control_plane.name, _SAMPLE_COMMAND, cluster.limits.command)]
        )

    def quorum(self) -> None:
        """Ask everything in one batch, `/readyz` through the VIP included."""
        self._send(self._testbed.quorum_requests)

    def state(self) -> None:
        """Ask for every list at once, page by page."""
        self._send(
            [each for each in self._testbed.validation_requests if isinstance(each, KubeGet)]
        )

    def every_node(self) -> None:
        """Ask all at once, eight on the wire."""
        self._send(
            [each for each in self._testbed.validation_requests if isinstance(each, HostCommand)]
        )

    def all_d2_queries(self) -> None:
        """Ask everything that D2's read-only gates need in one batch."""
        self._send(self._testbed.validation_requests)

    def close(self) -> None:
        """End the bastion connection."""
        self._client.close()

    def _send(self, requests: Iterable[Request]) -> None:
        _require_all_succeeded(self._client.refresh(list(requests)))


class TestinfraContestant:
    """A backend of testinfra: one command after the other.

    It asks less than the suite: `/readyz` through the VIP needs a channel that it can't open.

    Args:
        testbed: what is asked.
        backend: `ssh` or `paramiko`.
        shared: with one control socket a host, and one for the bastion.
    """

    def __init__(self, testbed: BenchLab, backend: str, *, shared: bool = False) -> None:
        import testinfra  # noqa: PLC0415

        self._testbed = testbed
        self._sockets = testbed.socket_directory if shared else None
        config = testbed.shared_config if shared else testbed.ssh_config
        self._hosts = {}
        for node in testbed.cluster.nodes:
            more = {"controlpath": str(testbed.socket_directory / node.name)} if shared else {}
            self._hosts[node.name] = testinfra.get_host(
                f"{backend}://{node.name}", ssh_config=str(config), **more
            )

    def connect(self) -> None:
        """Reach every node, where the backend keeps a connection."""
        for name in self._hosts:
            self._run(name, _SAMPLE_COMMAND)

    def command(self) -> None:
        """Ask one control plane one thing."""
        self._run(self._testbed.cluster.first_control_plane.name, _SAMPLE_COMMAND)

    def quorum(self) -> None:
        """Run the commands of the gates one by one."""
        for request in self._testbed.quorum_requests:
            if isinstance(request, HostCommand):
                self._run(request.host, request.command)

    def state(self) -> None:
        """Run kubectl on the first control plane, a list a time."""
        for what in _KUBECTL_RESOURCES:
            self._run(
                self._testbed.cluster.first_control_plane.name,
                self._testbed.build_list_command(what),
            )

    def every_node(self) -> None:
        """Log in to one node after the other."""
        for request in self._testbed.validation_requests:
            if isinstance(request, HostCommand):
                self._run(request.host, request.command)

    def close(self) -> None:
        """End what the backend keeps open; testinfra hands out the same host object again."""
        for host in self._hosts.values():
            if client := vars(host.backend).pop("client", None):
                client.close()
        if self._sockets is not None:
            _close_control_masters(self._sockets)

    def _run(self, host: str, command: str) -> None:
        with warnings.catch_warnings():
            # As shipped, the paramiko backend loads no host keys and warns of every one.
            warnings.simplefilter("ignore")
            result = self._hosts[host].run(command)
        if result.rc != 0:
            raise BenchError(f"{host}: `{command}` ended with rc {result.rc}: {result.stderr}")


class AnsibleContestant:
    """`ansible` ad-hoc with its own defaults: five hosts at a time, a kept connection to each."""

    def __init__(self, testbed: BenchLab) -> None:
        self._testbed = testbed

    def connect(self) -> None:
        """Reach every node; the masters stay for a minute."""
        self._run("all", _SAMPLE_COMMAND)

    def command(self) -> None:
        """Ask one control plane one thing."""
        self._run(self._testbed.cluster.first_control_plane.name, _SAMPLE_COMMAND)

    def quorum(self) -> None:
        """Run the commands of the gates one by one, each on all hosts that it is for."""
        self._run_grouped_by_command(self._testbed.quorum_requests)

    def state(self) -> None:
        """Run kubectl on the first control plane, a list a time."""
        for what in _KUBECTL_RESOURCES:
            self._run(
                self._testbed.cluster.first_control_plane.name,
                self._testbed.build_list_command(what),
            )

    def every_node(self) -> None:
        """Run the command of each kind of node on all of that kind."""
        self._run_grouped_by_command(self._testbed.validation_requests)

    def _run_grouped_by_command(self, requests: Iterable[Request]) -> None:
        hosts: dict[str, list[str]] = {}
        for request in requests:
            if isinstance(request, HostCommand):
                hosts.setdefault(request.command, []).append(request.host)
        for command, names in hosts.items():
            self._run(",".join(names), command)

    def close(self) -> None:
        """End the masters that stayed."""
        _close_control_masters(self._testbed.socket_directory)

    def _run(self, pattern: str, command: str) -> None:
        ended = subprocess.run(
            [
                *(Path(sys.executable).with_name("ansible"), pattern, "-m", "raw", "-a", command),
                *("-i", str(self._testbed.ansible_hosts)),
            ],
            env=self._testbed.ansible_environment,
            capture_output=True,
            text=True,
            check=False,
        )
        if ended.returncode != 0:
            said = (ended.stdout + ended.stderr)[-400:]
            raise BenchError(
                f"ansible {pattern}: `{command}` ended with {ended.returncode}: {said}"
            )


CONTESTANTS: dict[str, Callable[[BenchLab], Contestant]] = {
    "this suite": SuiteContestant,
    "testinfra ssh": lambda stand: TestinfraContestant(stand, "ssh"),
    "testinfra ssh, shared": lambda stand: TestinfraContestant(stand, "ssh", shared=True),
    "testinfra paramiko": lambda stand: TestinfraContestant(stand, "paramiko"),
    "ansible": AnsibleContestant,
}
"""By the name in the table; each is made for one stand."""


def _close_control_masters(folder: Path) -> None:
    for socket in folder.iterdir():
        with contextlib.suppress(OSError):
            subprocess.run(
                ["ssh", "-O", "exit", "-S", str(socket), "any"],
                capture_output=True,
                check=False,
            )


def _require_all_succeeded(results: Mapping[Request, Result]) -> None:
    for answer in results.values():
        if isinstance(answer, HttpResponse) and answer.status == 200:
            continue
        if isinstance(answer, CommandResult) and answer.rc == 0:
            continue
        raise BenchError(f"not answered as hoped: {answer}")
