"""Derives a cluster's layout from its API objects, for discovery and for the inventory check.

A kubelet writes its own addresses and annotations, so every value is validated here before it can
reach a command, a connection or a file.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final
from urllib.parse import quote, urlsplit

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import (
    DEFAULT_POD_RANGE,
    DEFAULT_SERVICE_RANGE,
    Cni,
    Part,
)
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.kube.lists import read_pages, request_list
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import ContainerSpec, PodObject
from rke2_acceptance.cluster.queries.kube.workloads import WORKLOAD_KINDS, DaemonSet
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.nodes.rancher import detect_rancher
from rke2_acceptance.operations.health.scaling import list_autoscaled_nodes
lazy from rke2_acceptance.cluster.inventory.access import HostAddress, IpAddress
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Client, Request

_LABEL: Final = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
NAME_PATTERN: Final = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(?:\.{_LABEL})*")
"""The form of a DNS name, which Kubernetes also requires of a node's name."""
_PATH_PATTERN: Final = re.compile(r"(?=.{1,200}\Z)(?:/(?!\.\.?(?:/|\Z))[A-Za-z0-9_.-]+)+")

_DEFAULT_RANGES: Final = {"cluster-cidr": DEFAULT_POD_RANGE, "service-cidr": DEFAULT_SERVICE_RANGE}

WORKLOAD_PARTS: Final = (
    Part.KUBE_VIP,
    Part.CILIUM,
    Part.HUBBLE,
    Part.CEPH,
    Part.ARGOCD,
    Part.RANCHER,
    Part.RANCHER_PROVISIONED,
)
"""The parts that can be recognized through the API."""
_CNI_BY_DAEMON_SET: Final = {
    "cilium": Cni.CILIUM,
    "rke2-canal": Cni.CANAL,
    "canal": Cni.CANAL,
    "calico-node": Cni.CALICO,
    "kube-flannel-ds": Cni.FLANNEL,
}
_MAX_SERVERS_FOR_STATIC_PODS: Final = 3
_ADDRESS_ANNOTATIONS: Final = (
    "rke2.io/internal-ip",
    "alpha.kubernetes.io/provided-node-ip",
    "etcd.rke2.cattle.io/node-address",
)


def read_addresses(node: RegisteredNode) -> tuple[IpAddress, ...]:
    """Return the node's usable addresses, the primary one first, or raise `ParseError`.

    A cloud provider may report only an ExternalIP. That address can be behind NAT, so the one
    that RKE2 has recorded for the node is preferred.
    """
    if internal := _select_usable(node.internal_addresses):
        return internal
    reported = _list_external_addresses(node)
    if external := _select_usable(reported):
        recorded = (node.get_annotation(key) or "" for key in _ADDRESS_ANNOTATIONS)
        return _select_usable(_split_values(list(recorded))) or external
    for text in (*node.internal_addresses, *reported):
        parse_unicast_address(text)  # This raises the reason why the address is not usable.
    raise ParseError("it reports neither an InternalIP nor an ExternalIP")


def list_known_addresses(node: RegisteredNode) -> list[str]:
    """Return the addresses by which an inventory may name the node. They may be invalid."""
    if not _select_usable(node.internal_addresses):
        with suppress(ParseError):
            addresses = [*map(str, read_addresses(node)), *_list_external_addresses(node)]
            return list(dict.fromkeys(addresses))
    return node.internal_addresses


def _list_external_addresses(node: RegisteredNode) -> list[str]:
    """Return the node's ExternalIP entries, which have not been validated."""
    return [entry.address for entry in node.status.addresses if entry.type == "ExternalIP"]


def _select_usable(texts: Iterable[str]) -> tuple[IpAddress, ...]:
    """Return the distinct addresses at which another machine could reach a node."""
    addresses = []
    for text in texts:
        with suppress(ParseError):
            addresses.append(parse_unicast_address(text))
    return tuple(dict.fromkeys(addresses))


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
    domain = settings.get("cluster-domain", ["cluster.local"])[-1].removesuffix(".").lower()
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


@dataclass(frozen=True, slots=True)
class Installed:
    """What runs in a cluster.

    Attributes:
        cnis: The plugins that have a DaemonSet. There are several during a migration.
        parts: Those of `WORKLOAD_PARTS` that are installed, whether or not they are healthy.
        kube_vip: The address that kube-vip holds for the API, or a DNS name that leads to it.
        autoscaled: The names of the agents that an autoscaler may remove.
    """

    cnis: tuple[Cni, ...]
    parts: frozenset[Part]
    kube_vip: IPv4Address | str | None
    autoscaled: frozenset[str] = frozenset()

    def get_cni(self, configured: Cni | None) -> Cni:
        """Return the CNI, given the one that RKE2 is configured to install.

        The configured one counts even if its DaemonSet is gone, so that its checks still run.
        """
        if configured and (configured in self.cnis or not self.cnis):
            return configured
        return self.cnis[0] if self.cnis else Cni.OTHER

    def get_parts(self, cni: Cni) -> frozenset[Part]:
        """Return the parts, which include Cilium if it is the CNI, even without its DaemonSet."""
        return self.parts | {Part.CILIUM} if cni is Cni.CILIUM else self.parts


def list_requests(cluster: Cluster) -> list[Request]:
    """Return the requests of `detect_installed`. The health checks read the same lists anyway."""
    requests: list[Request] = [request_list(cluster, kind.path) for kind in WORKLOAD_KINDS]
    requests.append(request_list(cluster, RegisteredNode.path))
    if not cluster.has(Part.KEEPALIVED):
        # kube-vip is often a static pod, which has no controller.
        for node in cluster.api_servers[:_MAX_SERVERS_FOR_STATIC_PODS]:
            path = f"{PodObject.path}?fieldSelector={quote(f'spec.nodeName={node.name}')}"
            requests.append(KubeGet(path, cluster.limits.kubectl))
    return requests


def detect_installed(cluster: Cluster, client: Client) -> Installed:
    """Return what runs in the cluster, or raise `InconclusiveError` if a list cannot be read."""
    requests = list_requests(cluster)
    results = client.send(requests)
    first_pages = [results[request] for request in requests]
    workloads = [
        workload
        for kind, first_page in zip(WORKLOAD_KINDS, first_pages, strict=False)
        for workload in read_pages(client, first_page, kind)
    ]
    node_page, *pod_pages = first_pages[len(WORKLOAD_KINDS) :]
    nodes = list(read_pages(client, node_page, RegisteredNode))
    pods = [pod for first_page in pod_pages for pod in read_pages(client, first_page, PodObject)]
    specs = [*(workload.spec.template.spec for workload in workloads), *(pod.spec for pod in pods)]
    containers = [container for spec in specs for container in spec.containers]
    names = {item.name for item in (*workloads, *pods)}
    daemon_set_names = {workload.name for workload in workloads if isinstance(workload, DaemonSet)}
    kube_vip = _find_kube_vip_address(containers)
    present = {
        Part.KUBE_VIP: kube_vip is not None,
        Part.CILIUM: "cilium" in daemon_set_names,
        Part.HUBBLE: {"cilium", "hubble-relay"} <= names,
        Part.CEPH: any(container.program == "cephcsi" for container in containers),
        Part.ARGOCD: any(container.program == "argocd" for container in containers)
        or any(name.endswith("argocd-application-controller") for name in names),
    }
    return Installed(
        cnis=tuple(cni for name, cni in _CNI_BY_DAEMON_SET.items() if name in daemon_set_names),
        parts=frozenset(filter(present.get, present)) | detect_rancher(nodes, workloads),
        kube_vip=kube_vip,
        autoscaled=list_autoscaled_nodes(nodes, workloads),
    )


def _find_kube_vip_address(containers: Iterable[ContainerSpec]) -> IPv4Address | str | None:
    """Return the API's address in kube-vip's settings. A kube-vip for Services has none."""
    for container in containers:
        settings = {variable.name: variable.value for variable in container.env}
        serves_api = settings.get("cp_enable", "").lower() in {"true", "t", "1"}
        if container.program.startswith("kube-vip") and serves_api:
            addresses = settings.get("address") or settings.get("vip_address", "")
            for address in map(parse_host, addresses.split(",")):
                if isinstance(address, IPv4Address | str):
                    return address
    return None
