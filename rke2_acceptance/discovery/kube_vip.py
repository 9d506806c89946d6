"""Finds the address that kube-vip holds for the Kubernetes API."""

from __future__ import annotations

from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Final

from rke2_acceptance.health.detection.nodes import parse_host
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import require_executed, require_success

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Client

_GETENT_NOT_FOUND: Final = 2


def resolve_vip(cluster: Cluster, address: IPv4Address | str, client: Client) -> IPv4Address:
    """Return kube-vip's `address` setting as an IPv4 address.

    A DNS name, which `parse_host` must have validated, is resolved on the login server, as kube-vip
    resolves it on its node.

    Raises:
        InconclusiveError: The name does not lead to exactly one unicast address.
    """
    if isinstance(address, IPv4Address):
        return address
    request = HostCommand(cluster.admin_host, f"getent ahostsv4 {address}", cluster.limits.command)
    result = require_executed(client.send([request])[request])
    lines = [] if result.rc == _GETENT_NOT_FOUND else require_success(result).text.splitlines()
    resolved = {parse_host(line.partition(" ")[0]) for line in lines}
    if len(resolved) == 1 and isinstance(vip := resolved.pop(), IPv4Address):
        return vip
    raise InconclusiveError(
        Finding(
            f"kube-vip's address {address} does not resolve to exactly one usable IPv4 address",
            hint=Diagnose(f"on {request.host}: {request.command}"),
        )
    )
