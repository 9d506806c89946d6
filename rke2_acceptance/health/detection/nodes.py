"""Validates the addresses, the machine ID and the paths that a Node object reports.

A kubelet writes its own addresses and annotations, so every value is validated here before it can
reach a command, a connection or a file.
"""

from __future__ import annotations

import re
from ipaddress import IPv6Address, ip_address
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.access import Rke2Paths
from rke2_acceptance.queries.results import ParseError, excerpt

if TYPE_CHECKING:
    from rke2_acceptance.inventory.access import HostAddress, IpAddress
    from rke2_acceptance.queries.kube.nodes import RegisteredNode

_LABEL: Final = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
NAME_PATTERN: Final = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(?:\.{_LABEL})*")
"""The form of a DNS name, which Kubernetes also requires of a node's name."""
_PATH_PATTERN: Final = re.compile(r"(?=.{1,200}\Z)(?:/(?!\.\.?(?:/|\Z))[A-Za-z0-9_.-]+)+")


def read_addresses(node: RegisteredNode) -> tuple[IpAddress, ...]:
    """Return the node's internal addresses, the primary one first, or raise `ParseError`."""
    if not node.internal_addresses:
        raise ParseError("it reports no InternalIP")
    return tuple(dict.fromkeys(map(parse_unicast_address, node.internal_addresses)))


def read_machine_id(node: RegisteredNode) -> str:
    """Return the content of the node's /etc/machine-id, or raise `ParseError`."""
    if node.status.node_info.system == "windows":
        raise ParseError("it runs Windows, and only Linux hosts can be checked")
    machine_id = node.status.node_info.machine_id
    if not re.fullmatch(r"[0-9a-f]{32}", machine_id):
        raise ParseError(f"it reports {excerpt(machine_id)} as its machine ID")
    return machine_id


def read_paths(settings: dict[str, list[str]]) -> Rke2Paths:
    """Return the paths in RKE2's settings, or raise `ParseError` if one is unsafe."""
    default = Rke2Paths()
    return Rke2Paths(
        data_dir=parse_path(settings.get("data-dir", [default.data_dir])[-1]),
        kubeconfig=parse_path(settings.get("write-kubeconfig", [default.kubeconfig])[-1]),
    )


def parse_path(text: str) -> str:
    """Return an absolute path that is safe in a shell command, or raise `ParseError`."""
    if not _PATH_PATTERN.fullmatch(path := text.rstrip("/")):
        raise ParseError(f"it reports the path {excerpt(text)}, which is not a plain absolute path")
    return path


def parse_unicast_address(text: str) -> IpAddress:
    """Return an address that another machine can have, or raise `ParseError`."""
    try:
        # Python accepts any text as the zone of an IPv6 address, after a percent sign.
        address = ip_address(text if re.fullmatch(r"[0-9A-Fa-f:.]+", text) else "")
    except ValueError:
        raise ParseError(f"it reports {excerpt(text)}, which is not an IP address") from None
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        address = address.ipv4_mapped
    kinds = {
        "loopback": address.is_loopback,
        "link-local": address.is_link_local,
        "multicast": address.is_multicast,
        "reserved": address.is_reserved or str(address).startswith("0.") or address.is_unspecified,
    }
    if kind := next(filter(kinds.get, kinds), None):
        raise ParseError(f"it reports the {kind} address {address}")
    return address


def parse_host(text: str) -> HostAddress | None:
    """Return a unicast address or a DNS name, or None if the text is neither or is local."""
    try:
        return parse_unicast_address(text)
    except ParseError:
        name = text.lower()
        last_label = name.rpartition(".")[2]
        # Resolvers take names such as `2130706433` and `0x7f.1` for addresses.
        is_name = NAME_PATTERN.fullmatch(name) and last_label[0].isalpha()
        return (
            name if is_name and not {last_label, name.partition(".")[0]} & {"localhost"} else None
        )
