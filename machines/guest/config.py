"""This node's configuration: its `config.yaml`, name and address."""

from __future__ import annotations

import json
import socket
import subprocess
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import TYPE_CHECKING

import yaml

if TYPE_CHECKING:
    from pathlib import Path


@dataclass(frozen=True, slots=True)
class Config:
    """The keys of config.yaml that the fake uses. `server` is None on the first server."""

    token: str
    server: str | None
    cluster_cidr: str
    service_cidr: str
    node_name: str
    node_ip: str
    node_labels: tuple[tuple[str, str], ...] = ()
    arguments: tuple[str, ...] = ()

    @property
    def api_service(self) -> str:
        """Return the address of the `kubernetes` Service, the first in the service network."""
        return str(IPv4Network(self.service_cidr).network_address + 1)

    @property
    def cluster_dns(self) -> str:
        """Return the address of the cluster DNS, the tenth in the service network."""
        return str(IPv4Network(self.service_cidr).network_address + 10)

    def list_extra_flags(self, component: str) -> list[str]:
        """Return the flags that a setting such as `kubelet-arg` adds to a component's own."""
        settings = zip(self.arguments[::2], self.arguments[1::2], strict=True)
        return [f"--{value.lstrip('-')}" for key, value in settings if key == f"--{component}-arg"]


def load_config(path: Path) -> Config:
    """Read `config.yaml` and its drop-ins, and return the node's configuration.

    Raises:
        ValueError: The file is not a mapping, has no token, or has an invalid label.
        OSError: The file cannot be read.
    """
    values = yaml.safe_load(path.read_text())
    if not isinstance(values, dict) or not values.get("token"):
        raise ValueError(f"{path}: a mapping with a token is required")
    for drop_in in sorted(path.with_name(f"{path.name}.d").glob("*.yaml")):
        values |= yaml.safe_load(drop_in.read_text()) or {}
    return Config(
        token=str(values["token"]),
        server=values.get("server") or None,
        cluster_cidr=str(values.get("cluster-cidr", "10.42.0.0/16")),
        service_cidr=str(values.get("service-cidr", "10.43.0.0/16")),
        node_name=socket.gethostname(),
        node_ip=get_primary_address("eth0"),
        node_labels=tuple(_parse_label(text) for text in values.get("node-label", ())),
        arguments=_list_arguments(values),
    )


def _list_arguments(values: dict[str, object]) -> tuple[str, ...]:
    """Return the settings as command-line flags, with tokens masked as RKE2 masks them."""
    arguments: list[str] = []
    for key, value in values.items():
        for item in value if isinstance(value, list) else [value]:
            text = str(item).lower() if isinstance(item, bool) else str(item)
            arguments += [f"--{key}", "********" if key.endswith("token") else text]
    return tuple(arguments)


def _parse_label(text: object) -> tuple[str, str]:
    """Split a `key=value` node label into key and value, or raise `ValueError`."""
    key, equals, value = str(text).partition("=")
    if not key or not equals:
        raise ValueError(f"node-label {text!r}: <key>=<value> is required")
    return key, value


def list_unknown_flags(path: Path) -> list[str]:
    """Return each key of config.yaml once per value, since only `rke2 server` knows them.

    Raises:
        OSError: The file cannot be read.
        ValueError: The file is not a mapping.
    """
    values = yaml.safe_load(path.read_text())
    if not isinstance(values, dict):
        raise ValueError(f"{path}: a mapping is required")  # noqa: TRY004 a bad file, not a bad type
    return [
        str(key)
        for key, value in values.items()
        for _ in (value if isinstance(value, list) else [value])
    ]


def get_primary_address(interface: str) -> str:
    """Return the interface's first IPv4 address that is not secondary, so never the VIP.

    Raises:
        ValueError: The interface has no such address.
    """
    listing = subprocess.run(
        ["ip", "-j", "-4", "addr", "show", interface], capture_output=True, text=True, check=True
    )
    for link in json.loads(listing.stdout):
        for address in link.get("addr_info", []):
            if not address.get("secondary"):
                return str(address["local"])
    raise ValueError(f"{interface} has no primary IPv4 address")
