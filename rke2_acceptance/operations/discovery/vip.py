"""Finds the address that keepalived or kube-vip holds for the Kubernetes API."""

import re
from collections.abc import Mapping
from ipaddress import IPv4Address
from typing import Final

from rke2_acceptance.cluster.queries.commands import KEEPALIVED_CONF
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_executed, require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.health.detection import parse_host
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.operations.discovery.hosts import HostFacts

_GETENT_NOT_FOUND: Final = 2


def build_config_request(cluster: Cluster, host: str) -> HostCommand:
    """Return the command that reads keepalived.conf, which may hold a password."""
    return HostCommand(host, f"sudo -n cat {KEEPALIVED_CONF}", cluster.limits.command, secret=True)


def find_vip(
    cluster: Cluster, facts: Mapping[str, HostFacts], client: Client
) -> IPv4Address | None:
    """Return keepalived's address for the API, or None if no server uses keepalived for that.

    Raises:
        InconclusiveError: keepalived is in use, but its addresses cannot be read.
    """
    servers = [
        node.name
        for node in cluster.control_planes
        if node.name in facts and facts[node.name].uses("keepalived")
    ]
    if not servers:
        return None
    request = build_config_request(cluster, servers[0])
    text = require_success(client.send([request])[request]).text
    configured = parse_virtual_addresses(text)
    # The addresses may be in an included file. The server that holds one still shows it.
    node_addresses = {address for node in cluster.nodes for address in node.ip_addresses}
    held = {address for name in servers for address in facts[name].addresses}
    for name in cluster.network.tls_san:
        is_virtual = name in configured or (not configured and str(name) in held)
        if isinstance(name, IPv4Address) and is_virtual and name not in node_addresses:
            return name
    if not configured and re.search(r"(?m)^\s*include\w*\s", text):
        observed = (
            f"{KEEPALIVED_CONF} on {servers[0]} includes other files, and no server holds an "
            "address from tls-san"
        )
        hint = Fix("if keepalived is healthy, write an inventory that has its `network.vip`")
        raise InconclusiveError(Finding(observed, hint=hint))
    # The certificate may name only a DNS name, which then leads to the only virtual address.
    endpoint = cluster.network.endpoint
    has_name = endpoint is not None and isinstance(parse_host(endpoint.host), str)
    return configured[0] if has_name and len(configured) == 1 else None


def parse_virtual_addresses(text: str) -> list[IPv4Address]:
    """Return the IPv4 addresses in the `virtual_ipaddress` blocks of a keepalived.conf."""
    blocks = re.findall(r"virtual_ipaddress\s*\{([^{}]*)\}", re.sub(r"[#!].*", "", text))
    texts = re.findall(r'(?m)^[ \t]*"?([0-9.]+)', "\n".join(blocks))
    addresses = dict.fromkeys(map(parse_host, texts))
    return [address for address in addresses if isinstance(address, IPv4Address)]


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
