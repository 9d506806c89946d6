"""Helpers that build etcdctl commands, validate their output and report etcd findings."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rke2_acceptance.queries.commands import KUBECTL, TLS
from rke2_acceptance.queries.finding_codes import FindingCode
from rke2_acceptance.queries.findings import Diagnose, Finding
from rke2_acceptance.queries.host.units import format_unit_hint
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster, Node


def build_etcdctl_command(
    cluster: Cluster, node: str, arguments: str, *, stopped: Node | None = None
) -> HostCommand:
    """Build a command that runs etcdctl in the etcd pod of the given node (handbook 3.2).

    If that node has no API server, kubectl runs on the first one that is not `stopped`.
    """
    host = node
    if any(server.name == node and not server.runs_api_server for server in cluster.etcd_nodes):
        host = min(cluster.api_servers, key=lambda server: server == stopped).name
    command = (
        f"{KUBECTL} -n kube-system exec etcd-{node} -- etcdctl"
        f" --endpoints=https://127.0.0.1:2379 --cacert={TLS}/etcd/server-ca.crt"
        f" --cert={TLS}/etcd/server-client.crt --key={TLS}/etcd/server-client.key "
        f"{arguments} -w json"
    )
    return HostCommand(host, command, cluster.limits.etcd)


def require_valid_etcd_ids(*ids: object) -> None:
    """Raise `ParseError` unless every ID is a non-zero, unsigned 64-bit integer.

    The range exceeds the bounds that msgspec can validate.
    """
    if not all(type(value) is int and 0 < value < 2**64 for value in ids):
        raise ParseError("an ID is not a 64-bit integer")


def find_server_name_by_url(url: str, cluster: Cluster) -> str:
    """Return the name of the control-plane node with the URL's address, or an empty string."""
    try:
        host = urlsplit(url).hostname
    except ValueError:
        return ""
    for node in cluster.control_planes:
        if host in {str(address) for address in (node.address, *node.other_addresses)}:
            return node.name
    return ""


def build_etcd_finding(
    observed: str, where: str = "", expected: str = "", details: Iterable[str] = ()
) -> Finding:
    """Build a finding whose hint warns against changes, since a hasty repair can destroy etcd."""
    hint = f"change nothing; {format_unit_hint(where or 'each control plane', 'rke2-server')}"
    return Finding(
        observed,
        where=where,
        expected=expected,
        details=details,
        hint=Diagnose(hint),
        code=FindingCode.CHANGE_NOTHING,
    )
