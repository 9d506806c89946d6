"""Queries of the identity of a node's machine and of the etcd remnants on it."""

import re
from dataclasses import dataclass

from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node

SERVER_DB_DIR = "/var/lib/rancher/rke2/server/db"
BOOT_ID_PATH = "/proc/sys/kernel/random/boot_id"
_MACHINE_ID_PATTERN = re.compile(r"[0-9a-f]{32}")
_BOOT_ID_PATTERN = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class MachineIdentity:
    """The machine ID and the host name that a machine reports."""

    machine_id: str
    hostname: str


@dataclass(frozen=True, slots=True)
class EtcdRemnants:
    """The etcd data directory and processes on a stopped node.

    Attributes:
        db: The path of the database directory, with symbolic links resolved.
        processes: The command lines of the processes whose name contains `etcd`.
    """

    db: str
    processes: tuple[str, ...]


def parse_machine_id(text: str) -> str:
    """Validate the content of /etc/machine-id and return the ID."""
    if not _MACHINE_ID_PATTERN.fullmatch(text.strip()):
        raise ParseError("not 32 hexadecimal digits")
    return text.strip()


def parse_boot_id(text: str) -> str:
    """Validate the content of the kernel's `boot_id` file and return the ID."""
    if not _BOOT_ID_PATTERN.fullmatch(text.strip()):
        raise ParseError("not a boot id")
    return text.strip()


def build_boot_id_request(cluster: Cluster, node: Node) -> HostCommand:
    """Return the request that reads a node's boot ID, for `parse_boot_id`."""
    return HostCommand(node.name, f"cat {BOOT_ID_PATH}", cluster.limits.command)


class Machines(Observer):
    """Queries of the machines that the nodes run on."""

    @query
    def identity(self, node: Node) -> Query[MachineIdentity]:
        """Return the identity of the machine that responds at the node's address."""
        id_result, hostname_result = yield [
            self.command_on(node.name, command) for command in ("cat /etc/machine-id", "hostname")
        ]
        return MachineIdentity(
            parse_stdout(require_success(id_result), parse_machine_id),
            require_success(hostname_result).text.strip(),
        )

    @query
    def boot_id(self, node: Node) -> Query[str]:
        """Return the machine's current boot ID, which its kubelet also reports to the API."""
        return parse_stdout(
            require_success((yield build_boot_id_request(self.cluster, node))), parse_boot_id
        )

    @query
    def etcd_remnants(self, node: Node) -> Query[EtcdRemnants]:
        """Return the real path of the node's database directory and any running etcd processes."""
        commands = f"sudo -n readlink -f {SERVER_DB_DIR}", "pgrep -a etcd"
        readlink_result, pgrep_result = yield [
            self.command_on(node.name, command) for command in commands
        ]
        if require_executed(pgrep_result).rc != 1 or pgrep_result.stdout.strip():
            require_success(pgrep_result)
        processes = sorted(line for line in pgrep_result.text.splitlines() if line.strip())
        return EtcdRemnants(require_success(readlink_result).text.strip(), tuple(processes))
