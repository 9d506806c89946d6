"""Which machine answers under a node's name, and what of etcd is left on it."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node

SERVER_DB_DIR = "/var/lib/rancher/rke2/server/db"
_MACHINE_ID_PATTERN = re.compile(r"[0-9a-f]{32}")
_BOOT_ID_PATTERN = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class MachineIdentity:
    """A machine as it names itself."""

    machine_id: str
    hostname: str


@dataclass(frozen=True, slots=True)
class EtcdRemnants:
    """What of etcd is on a stopped node.

    Attributes:
        db: where the database folder's path really leads.
        processes: command lines of processes named like etcd.
    """

    db: str
    processes: tuple[str, ...]


def parse_machine_id(text: str) -> str:
    """The content of /etc/machine-id."""
    if not _MACHINE_ID_PATTERN.fullmatch(text.strip()):
        raise ParseError("not 32 hexadecimal digits")
    return text.strip()


def parse_boot_id(text: str) -> str:
    """The content of the kernel's boot_id."""
    if not _BOOT_ID_PATTERN.fullmatch(text.strip()):
        raise ParseError("not a boot id")
    return text.strip()


def build_boot_id_request(cluster: Cluster, node: Node) -> HostCommand:
    """Ask which boot this is; read it with `parse_boot_id`."""
    command = "cat /proc/sys/kernel/random/boot_id"
    return HostCommand(node.name, command, cluster.limits.command)


class Machines(Observer):
    """The machines behind the nodes."""

    @query
    def identity(self, node: Node) -> Query[MachineIdentity]:
        """Who answers under that node's address."""
        id_, name = yield [
            self.command_on(node.name, e) for e in ("cat /etc/machine-id", "hostname")
        ]
        return MachineIdentity(
            parse_stdout(require_success(id_), parse_machine_id), require_success(name).text.strip()
        )

    @query
    def boot_id(self, node: Node) -> Query[str]:
        """Which boot of that machine this is; its kubelet tells the API the same."""
        return parse_stdout(
            require_success((yield build_boot_id_request(self.cluster, node))), parse_boot_id
        )

    @query
    def etcd_remnants(self, node: Node) -> Query[EtcdRemnants]:
        """Where the database folder is, and whether an etcd process lives."""
        commands = f"sudo -n readlink -f {SERVER_DB_DIR}", "pgrep -a etcd"
        path, listed = yield [self.command_on(node.name, each) for each in commands]
        if require_executed(listed).rc != 1 or listed.stdout.strip():
            require_success(listed)
        processes = sorted(line for line in listed.text.splitlines() if line.strip())
        return EtcdRemnants(require_success(path).text.strip(), tuple(processes))
