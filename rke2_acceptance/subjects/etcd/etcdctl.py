"""How etcd is asked, and what all its answers have in common."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rke2_acceptance.asking.answers import Misread
from rke2_acceptance.asking.commands import KUBECTL, TLS
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host.units import look_at
from rke2_acceptance.asking.requests import HostCommand

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster


def etcdctl(cluster: Cluster, node: str, words: str) -> HostCommand:
    """Ask the member on that node something, in its own pod (handbook 3.2)."""
    command = (
        f"{KUBECTL} -n kube-system exec etcd-{node} -- etcdctl"
        f" --endpoints=https://127.0.0.1:2379 --cacert={TLS}/etcd/server-ca.crt"
        f" --cert={TLS}/etcd/server-client.crt --key={TLS}/etcd/server-client.key {words} -w json"
    )
    return HostCommand(node, command, cluster.limits.etcd)


def check_ids(*ids: object) -> None:
    """An id of etcd is a uint64, which is beyond msgspec's bounds, and never 0."""
    if not all(type(each) is int and 0 < each < 2**64 for each in ids):
        raise Misread("an id is not an integer of 64 bits")


def node_at(url: str, cluster: Cluster) -> str:
    """The control plane that has the address of this URL; empty if none has."""
    try:
        host = urlsplit(url).hostname
    except ValueError:
        return ""
    return next((node.name for node in cluster.control_planes if str(node.address) == host), "")


def of_etcd(seen: str, where: str = "", right: str = "", rows: Iterable[str] = ()) -> Finding:
    """A finding about etcd, which a hasty repair can destroy."""
    look = f"change nothing; {look_at(where or 'each control plane', 'rke2-server')}"
    return Finding(seen, where=where, right=right, rows=rows, look=look)
