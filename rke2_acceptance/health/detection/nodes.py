"""Reads a node's role, addresses and RKE2 settings from its Node object.

A kubelet writes its own addresses and annotations, so every value is validated here before it can
reach a command, a connection or a file.
"""

from __future__ import annotations

import re
from ipaddress import IPv6Address, ip_address
from typing import TYPE_CHECKING, ClassVar, Final

import msgspec

from rke2_acceptance.health.queries.nodes import NodeInfo
from rke2_acceptance.health.queries.objects import Object, Struct
from rke2_acceptance.inventory.access import Rke2Paths
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.queries.results import ParseError, excerpt

if TYPE_CHECKING:
    from rke2_acceptance.inventory.access import HostAddress, IpAddress

_LABEL: Final = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
NAME_PATTERN: Final = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(?:\.{_LABEL})*")
"""The form of a DNS name, which Kubernetes also requires of a node's name."""
_PATH_PATTERN: Final = re.compile(r"(?=.{1,200}\Z)(?:/(?!\.\.?(?:/|\Z))[A-Za-z0-9_.-]+)+")
_SETTINGS_BY_VARIABLE: Final = {
    "RKE2_URL": "server",
    "RKE2_DATA_DIR": "data-dir",
    "RKE2_CIS_PROFILE": "profile",
    "RKE2_CNI": "cni",
    "RKE2_KUBECONFIG_OUTPUT": "write-kubeconfig",
}
_ARGUMENTS: Final = "rke2.io/node-args"


class _Address(Struct, frozen=True):
    type: str = ""
    address: str = ""


class _Status(Struct, frozen=True):
    addresses: tuple[_Address, ...] = ()
    node_info: NodeInfo = NodeInfo()


class ReportedNode(Object, frozen=True):
    """What a node reports about itself. The `read_…` methods raise `ParseError` for bad values."""

    path: ClassVar[str] = "/api/v1/nodes"
    status: _Status = _Status()

    @property
    def name(self) -> str:
        """Return the node's name, which has not been validated."""
        return self.metadata.name

    @property
    def runs_etcd(self) -> bool:
        """Return whether the node has the role `etcd`. A kubelet cannot give itself a role."""
        return "node-role.kubernetes.io/etcd" in self.metadata.labels

    @property
    def runs_api_server(self) -> bool:
        """Return whether the node has the role `control-plane`."""
        return "node-role.kubernetes.io/control-plane" in self.metadata.labels

    @property
    def role(self) -> Role:
        """Return whether the node is a server or an agent."""
        return Role.CONTROL_PLANE if self.runs_etcd or self.runs_api_server else Role.WORKER

    @property
    def internal_addresses(self) -> list[str]:
        """Return the node's InternalIP entries, which have not been validated."""
        return [entry.address for entry in self.status.addresses if entry.type == "InternalIP"]

    @property
    def has_settings(self) -> bool:
        """Return whether RKE2 has recorded the node's settings."""
        return _ARGUMENTS in self.metadata.annotations

    def read_addresses(self) -> tuple[IpAddress, ...]:
        """Return the node's internal addresses, the primary one first."""
        if not self.internal_addresses:
            raise ParseError("it reports no InternalIP")
        return tuple(dict.fromkeys(map(parse_unicast_address, self.internal_addresses)))

    def read_machine_id(self) -> str:
        """Return the content of the node's /etc/machine-id."""
        if self.status.node_info.system == "windows":
            raise ParseError("it runs Windows, and only Linux hosts can be checked")
        machine_id = self.status.node_info.machine_id
        if not re.fullmatch(r"[0-9a-f]{32}", machine_id):
            raise ParseError(f"it reports {excerpt(machine_id)} as its machine ID")
        return machine_id

    def read_settings(self) -> dict[str, list[str]]:
        """Return the values of each setting that RKE2 was started with. Defaults are absent."""
        annotations = self.metadata.annotations
        try:
            words = msgspec.json.decode(annotations.get(_ARGUMENTS, "[]"), type=list[str])
            variables = msgspec.json.decode(
                annotations.get("rke2.io/node-env", "{}"), type=dict[str, str]
            )
        except (msgspec.DecodeError, RecursionError, UnicodeError):
            raise ParseError(f"its annotation {_ARGUMENTS} or node-env is malformed") from None
        settings: dict[str, list[str]] = {}
        for previous, word, following in zip(["", *words], words, [*words[1:], "--"], strict=False):
            # In `--etcd-arg --data-dir=/x`, the second flag is etcd's and not RKE2's.
            if word.startswith("-") and not re.fullmatch(r"--[a-z-]+-arg", previous):
                name, has_value, value = word.lstrip("-").partition("=")
                if not has_value:
                    value = "true" if following.startswith("--") else following
                name = {"d": "data-dir", "s": "server", "o": "write-kubeconfig"}.get(name, name)
                settings.setdefault(name, []).append(value)
        for variable, name in _SETTINGS_BY_VARIABLE.items():
            if variables.get(variable):
                settings.setdefault(name, [variables[variable]])
        return settings

    def read_paths(self) -> Rke2Paths:
        """Return the node's data directory and kubeconfig. Its prefix is not reported."""
        return read_paths(self.read_settings())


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
