"""How etcd is asked, and what all its answers have in common."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rke2_acceptance.queries.commands import KUBECTL, TLS
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.units import format_unit_hint
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster


def build_etcdctl_command(cluster: Cluster, node: str, arguments: str) -> HostCommand:
    """Ask the member on that node something, in its own pod (handbook 3.2)."""
    command = (
        f"{KUBECTL} -n kube-system exec etcd-{node} -- etcdctl"
        f" --endpoints=https://127.0.0.1:2379 --cacert={TLS}/etcd/server-ca.crt"
        f" --cert={TLS}/etcd/server-client.crt --key={TLS}/etcd/server-client.key "
        f"{arguments} -w json"
    )
    return HostCommand(node, command, cluster.limits.etcd)


def require_valid_etcd_ids(*ids: object) -> None:
    """An id of etcd is a uint64, which is beyond msgspec's bounds, and never 0."""
    if not all(type(each) is int and 0 < each < 2**64 for each in ids):
        raise ParseError("an id is not an integer of 64 bits")


def find_server_name_by_url(url: str, cluster: Cluster) -> str:
    """The control plane that has the address of this URL; empty if none has."""
    try:
        host = urlsplit(url).hostname
    except ValueError:
        return ""
    return next((node.name for node in cluster.control_planes if str(node.address) == host), "")


def build_etcd_finding(
    observed: str, where: str = "", expected: str = "", details: Iterable[str] = ()
) -> Finding:
    """A finding about etcd, which a hasty repair can destroy."""
    look = f"change nothing; {format_unit_hint(where or 'each control plane', 'rke2-server')}"
    return Finding(observed, where=where, expected=expected, details=details, hint=look)
