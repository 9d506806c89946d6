"""Derives the cluster-wide settings and the shared API endpoint from the servers' settings."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from rke2_acceptance.health.detection.nodes import NAME_PATTERN, parse_host
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.inventory.parts import DEFAULT_POD_RANGE, DEFAULT_SERVICE_RANGE, Cni, Part
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding
from rke2_acceptance.queries.results import ParseError, excerpt

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.access import HostAddress
    from rke2_acceptance.queries.kube.nodes import RegisteredNode

_DEFAULT_RANGES: Final = {"cluster-cidr": DEFAULT_POD_RANGE, "service-cidr": DEFAULT_SERVICE_RANGE}


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The settings that all servers of a cluster share.

    Attributes:
        cni: The plugin that RKE2 installs, or None with `cni: none`.
        disabled: The bundled parts that are turned off.
    """

    pods: IPv4Network
    pods_v6: IPv6Network | None
    services: IPv4Network
    services_v6: IPv6Network | None
    domain: str
    cis_profile: bool
    cni: Cni | None
    disabled: frozenset[Part]


def read_server_settings(server: RegisteredNode) -> ServerSettings:
    """Return the settings that a server was started with, or raise `InconclusiveError`."""
    try:
        return _parse_server_settings(server)
    except ParseError as error:
        raise InconclusiveError(
            Finding(
                f"the settings of {sanitize(server.name, 80)} are unknown: {error}",
                hint=Diagnose("kubectl get nodes -o yaml"),
            )
        ) from None


def _parse_server_settings(server: RegisteredNode) -> ServerSettings:
    """Return the server's settings, or raise `ParseError` if one is missing or invalid."""
    if not server.has_settings:
        raise ParseError("it has no annotation rke2.io/node-args")
    settings = server.read_settings()
    domain = settings.get("cluster-domain", ["cluster.local"])[-1].removesuffix(".")
    if not NAME_PATTERN.fullmatch(domain):
        raise ParseError(f"it reports {excerpt(domain)} as the cluster's domain")
    plugins = _split_values(settings.get("cni", ["canal"]))
    is_disabled = {
        Part.KUBE_PROXY: settings.get("disable-kube-proxy", [""])[-1] == "true",
        Part.METRICS_SERVER: "rke2-metrics-server" in _split_values(settings.get("disable", [])),
    }
    return ServerSettings(
        *_read_ranges(settings, "cluster-cidr"),
        *_read_ranges(settings, "service-cidr"),
        domain=domain,
        # Releases before v1.29 also had versioned names, such as `cis-1.23`.
        cis_profile=settings.get("profile", [""])[-1].startswith("cis"),
        cni=next((cni for cni in Cni if cni.value in plugins), None),
        disabled=frozenset(filter(is_disabled.get, is_disabled)),
    )


def list_certificate_names(nodes: Sequence[RegisteredNode]) -> tuple[HostAddress, ...]:
    """Return the valid `tls-san` entries that every API server with such entries has."""
    lists = [
        names
        for node in nodes
        if node.runs_api_server and (names := _split_values(_get_setting(node, "tls-san")))
    ]
    shared = (name for name in (lists[0] if lists else ()) if all(name in row for row in lists))
    return tuple(dict.fromkeys(filter(None, map(parse_host, shared))))


def find_shared_endpoint(nodes: Sequence[RegisteredNode]) -> HostAddress | None:
    """Return the load balancer or VIP through which the nodes have joined, or None.

    The API's certificate must be valid for it, so an agent cannot name a host of its own choice.
    One server's own name or address is not a shared endpoint.
    """
    servers = [node for node in nodes if node.role is Role.CONTROL_PLANE]
    own = {entry.address.lower() for node in servers for entry in node.status.addresses}
    short_names = {node.name.partition(".")[0] for node in servers}
    candidates = {
        str(host): host
        for host in list_certificate_names(nodes)
        if str(host) not in own and str(host).partition(".")[0] not in short_names
    }
    joined: Counter[str] = Counter()
    for node in nodes:
        for url in _get_setting(node, "server")[-1:]:
            with suppress(ValueError):
                joined[str(parse_host(urlsplit(url).hostname or ""))] += 1
    return next((candidates[host] for host, _ in joined.most_common() if host in candidates), None)


def _get_setting(node: RegisteredNode, name: str) -> list[str]:
    """Return the values of a setting. A node with malformed settings is reported elsewhere."""
    try:
        return node.read_settings().get(name, [])
    except ParseError:
        return []


def _split_values(values: list[str]) -> list[str]:
    """Return the items of a setting that may be repeated and may hold comma-separated lists."""
    return [item.strip() for value in values for item in value.split(",") if item.strip()]


def _read_ranges(
    settings: dict[str, list[str]], name: str
) -> tuple[IPv4Network, IPv6Network | None]:
    """Return the IPv4 and the IPv6 range of a setting. The IPv4 range has RKE2's default."""
    texts = _split_values(settings.get(name, []))
    try:
        ranges = [ip_network(text.replace("%", " "), strict=False) for text in texts]
    except ValueError:
        raise ParseError(f"it reports {excerpt(','.join(texts))} as its {name}") from None
    default = IPv4Network(_DEFAULT_RANGES[name])
    return (
        next((network for network in ranges if isinstance(network, IPv4Network)), default),
        next((network for network in ranges if isinstance(network, IPv6Network)), None),
    )
