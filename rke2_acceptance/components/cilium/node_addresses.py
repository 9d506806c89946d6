"""Compares the address at which Cilium reaches each node with that of its Node (E.5 and H25).

An agent copies its Node's address when it starts. If that address changes later, the other nodes
can go on sending this node's traffic to the old one.
"""

from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address

lazy from rke2_acceptance.cluster.queries.kube.custom_resources import CiliumNodeObject
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode


def describe_wrong_addresses(
    cilium_nodes: Iterable[CiliumNodeObject], nodes: Iterable[RegisteredNode]
) -> dict[str, str]:
    """Return a message for each node whose CiliumNode has an address that its Node does not.

    Cilium uses the first InternalIP of each family. A family that the Node lacks is not compared.
    """
    registered = {node.name: _parse_addresses(node.internal_addresses) for node in nodes}
    messages = {}
    for cilium_node in cilium_nodes:
        name = cilium_node.metadata.name
        published = _parse_addresses(cilium_node.internal_addresses)
        for version in (4, 6):
            used = next((address for address in published if address.version == version), None)
            own = [address for address in registered.get(name, ()) if address.version == version]
            if used and own and used not in own:
                messages[name] = f"its CiliumNode has the address {used}, but its Node has {own[0]}"
                break
    return messages


def _parse_addresses(texts: Iterable[str]) -> list[IPv4Address | IPv6Address]:
    """Return the IP addresses among these texts, without a zone, which can be any text."""
    addresses = []
    for text in texts:
        with suppress(ValueError):
            addresses.append(ip_address(text.partition("%")[0]))
    return addresses
