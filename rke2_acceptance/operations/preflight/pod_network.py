"""Derives the ports of the pod network from the values of the network plugin's chart.

The keys and their defaults are those of the charts in rancher/rke2-charts.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.kube.objects import parse_response
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.release import (
    build_cilium_config_request,
    parse_cilium_config,
)
from rke2_acceptance.components.nodes.private_files import PrivateFile, PrivateFiles
from rke2_acceptance.components.nodes.yaml_file import YamlMapping, parse_yaml_file
from rke2_acceptance.operations.preflight.path_plan import TCP, UDP, Port
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.nodes.yaml_file import YamlValue
lazy from rke2_acceptance.operations.preflight.machines import Machine

DEFAULT_PORTS: Final = "the plugin's settings are not known, so {}'s default ports were tested"
FIRST_FOUND: Final = "firstFound"
"""By default, Calico uses the first interface that it finds, whatever the node's address is."""
_CHART_CONFIGS: Final = "/apis/helm.cattle.io/v1/namespaces/kube-system/helmchartconfigs"
_MANIFEST_SUFFIXES: Final = (".yaml", ".yml", ".json")
_FLANNEL_BACKENDS: Final = {
    "vxlan": ("VXLAN", 8472),
    "wireguard": ("WireGuard", 51820),
    "udp": ("UDP", 8285),
}
_MAX_PORT: Final = 65535


@dataclass(frozen=True, slots=True)
class PodNetwork:
    """What the network plugin needs between the nodes.

    Attributes:
        doubt: Why the ports may be wrong or incomplete, or "" if they are certain.
        interfaces: The names, ranges or methods by which the values select the tunnel's interface.
        needs_node_ranges: Whether it is known to take the pods' addresses from each Node's range.
        required_interface: The name or address of an interface that every node must have.
    """

    cni: Cni
    ports: tuple[Port, ...] = ()
    doubt: str = ""
    interfaces: tuple[str, ...] = ()
    needs_node_ranges: bool = False
    required_interface: str = ""

    def as_guess(self, doubt: str) -> PodNetwork:
        """Return the same network, about which nothing is certain enough to fail."""
        ports = tuple(replace(port, is_required=False) for port in self.ports)
        return replace(
            self, ports=ports, doubt=doubt, needs_node_ranges=False, required_interface=""
        )


def describe_pod_network(
    cni: Cni, values: YamlMapping | None = None, ip_version: int = 4
) -> PodNetwork:
    """Return the network that the chart's values select. Raise `ParseError` for an invalid port."""
    values = values or YamlMapping()
    if cni is Cni.OTHER:
        return PodNetwork(cni, doubt="its plugin's ports are not known")
    if cni is Cni.CILIUM:
        return _describe_cilium(_render_cilium_config(values))
    if cni is Cni.CALICO:
        return _describe_calico(values, ip_version)
    network = replace(_describe_flannel(cni, values, ip_version), needs_node_ranges=True)
    flannel = _get_mapping(values, "flannel")
    # Flannel exits if a host lacks that interface, unless a regular expression finds another.
    if cni is Cni.CANAL and not flannel.get_text("regexIface"):
        return replace(network, required_interface=flannel.get_text("iface"))
    return network


def _describe_flannel(cni: Cni, values: YamlMapping, ip_version: int) -> PodNetwork:
    """Return the network of Flannel, which also carries Canal's traffic."""
    flannel = _get_mapping(values, "flannel")
    backend = flannel.get_text("backend") or "vxlan"
    if backend == "host-gw":
        return PodNetwork(cni)
    if backend not in _FLANNEL_BACKENDS:
        return PodNetwork(cni, doubt="Flannel's backend has no UDP port that could be tested")
    name, number = _FLANNEL_BACKENDS[backend]
    if cni is Cni.FLANNEL and "backendPort" not in dict(flannel.entries):
        # RKE2's chart passes this port to every backend.
        number = 4789
    number = _get_port(flannel, "backendPort", number)
    if backend == "wireguard" and ip_version == 6:
        number = _get_port(flannel, "backendPortv6", 51821)
    is_direct = backend == "vxlan" and flannel.get_text("directRouting") == "true"
    port = Port(UDP, number, f"{cni.title()}'s {name} tunnel", is_between_subnets=is_direct)
    arguments = (text for text in _get_list(flannel, "args") if isinstance(text, str))
    flags = (text.partition("=")[2] for text in arguments if text.startswith("--iface"))
    interface = flannel.get_text("iface") or flannel.get_text("regexIface") or next(flags, "")
    return PodNetwork(cni, (port,), interfaces=(interface,) if interface else ())


def _describe_calico(values: YamlMapping, ip_version: int) -> PodNetwork:
    """Return Calico's network. Its operator gives an IPv4 pool IP-in-IP by default."""
    installation = _get_mapping(values, "installation")
    network = _get_mapping(installation, "calicoNetwork")
    felix = _get_mapping(values, "felixConfiguration")
    pools = [pool for pool in _get_list(network, "ipPools") if isinstance(pool, YamlMapping)]
    modes = {
        pool.get_text("encapsulation") or ("IPIP" if ip_version == 4 else "None")
        for pool in pools
        if (":" in pool.get_text("cidr")) == (ip_version == 6)
    }
    modes = modes or {installation.get_text("backend") or "VXLAN"}
    suffix = "V6" if ip_version == 6 else ""
    has_wireguard = felix.get_text(f"wireguardEnabled{suffix}") == "true"
    ports = [Port(TCP, 5473, "Calico's Typha")]
    if has_wireguard:
        number = _get_port(felix, f"wireguardListeningPort{suffix}", 51821 if suffix else 51820)
        ports.append(Port(UDP, number, "Calico's WireGuard tunnel"))
    if modes & {"VXLAN", "VXLANCrossSubnet"}:
        vxlan = Port(
            UDP,
            _get_port(felix, "vxlanPort", 4789),
            "Calico's VXLAN tunnel",
            # Calico falls back on VXLAN for a node that lacks WireGuard.
            is_required=not has_wireguard,
            is_between_subnets="VXLAN" not in modes,
        )
        ports.append(vxlan)
    if network.get_text("bgp") == "Enabled":
        # The nodes may peer with routers instead of each other.
        ports.append(Port(TCP, 179, "Calico's BGP", is_required=False))
    has_ipip = any(mode.startswith("IPIP") for mode in modes)
    doubt = "Calico uses IP-in-IP, which has no port that could be tested" if has_ipip else ""
    detection = _get_mapping(network, f"nodeAddressAutodetectionV{ip_version}")
    ranges = [text for text in _get_list(detection, "cidrs") if isinstance(text, str)]
    method = detection.get_text("interface") or min(dict(detection.entries), default=FIRST_FOUND)
    interfaces = () if method == "kubernetes" else tuple(ranges or [method])
    return PodNetwork(Cni.CALICO, tuple(ports), doubt, interfaces)


def _render_cilium_config(values: YamlMapping) -> YamlMapping:
    """Return the relevant options that the chart writes into the ConfigMap cilium-config."""
    encryption = _get_mapping(values, "encryption")
    # Whether these select native routing depends on the release. `tunnel` was removed in 1.15.
    is_mode_uncertain = (
        values.get_text("tunnel") in {"disabled", "geneve"}
        or _get_mapping(values, "ipv4").get_text("enabled") == "false"
        or any(_get_mapping(values, name).get_text("enabled") == "true" for name in ("eni", "gke"))
    )
    options = {
        "routing-mode": values.get_text("routingMode") or ("" if is_mode_uncertain else "tunnel"),
        "tunnel-protocol": values.get_text("tunnelProtocol"),
        "tunnel-port": values.get_text("tunnelPort"),
        f"enable-{encryption.get_text('type') or 'ipsec'}": encryption.get_text("enabled"),
        "ipam": _get_mapping(values, "ipam").get_text("mode") or "kubernetes",
    }
    return YamlMapping([*options.items(), *_get_mapping(values, "extraConfig").entries])


def _describe_cilium(config: YamlMapping) -> PodNetwork:
    """Return the network that the options in the ConfigMap cilium-config select."""
    mode = config.get_text("routing-mode")
    ports = [Port(TCP, 4240, "Cilium's health checks", is_required=False)]
    has_wireguard = config.get_text("enable-wireguard") == "true"
    if has_wireguard:
        ports.append(Port(UDP, 51871, "Cilium's WireGuard tunnel"))
    if mode != "native":
        is_geneve = config.get_text("tunnel-protocol") == "geneve"
        name, number = ("Geneve", 6081) if is_geneve else ("VXLAN", 8472)
        number = _get_port(config, "tunnel-port", number)
        # Inside WireGuard, this tunnel passes the network's firewalls, but not the target's own.
        ports.append(Port(UDP, number, f"Cilium's {name} tunnel", is_required=not has_wireguard))
    needs_ranges = config.get_text("ipam") == "kubernetes"
    network = PodNetwork(Cni.CILIUM, tuple(ports), needs_node_ranges=needs_ranges)
    if config.get_text("enable-ipsec") == "true":
        return network.as_guess("Cilium uses IPsec, which has no port that could be tested")
    return network if mode else network.as_guess("Cilium's settings may choose another backend")


def _get_mapping(parent: YamlMapping, key: str) -> YamlMapping:
    """Return the mapping below the key, or else an empty one."""
    value = dict(parent.entries).get(key)
    return value if isinstance(value, YamlMapping) else YamlMapping()


def _get_list(parent: YamlMapping, key: str) -> list[YamlValue]:
    """Return the list below the key, or else an empty one."""
    value = dict(parent.entries).get(key)
    return value if isinstance(value, list) else []


def _get_port(parent: YamlMapping, key: str, default: int) -> int:
    """Return the port below the key. The charts take 0 for the default."""
    text = parent.get_text(key) or "0"
    if not re.fullmatch("[0-9]{1,5}", text) or int(text) > _MAX_PORT:
        raise ParseError(f"`{key}` is not a port")
    return int(text) or default


def build_chart_config_request(cluster: Cluster, chart: str) -> KubeGet:
    """Return the request for a chart's HelmChartConfig, whose values may include secrets."""
    return KubeGet(f"{_CHART_CONFIGS}/{chart}", cluster.limits.kubectl, secret=True)


def read_separate_network(ctx: Context, cni: Cni, *, has_api: bool) -> Query[PodNetwork]:
    """Return the network of a plugin that RKE2's chart does not install."""
    if cni is Cni.CILIUM and has_api:
        response = yield build_cilium_config_request(ctx.cluster)
        with suppress(InconclusiveError, ParseError):
            options = parse_response(response, parse_cilium_config)
            return _describe_cilium(YamlMapping(list(options.items())))
    network = describe_pod_network(cni)
    return network.as_guess(network.doubt or DEFAULT_PORTS.format(cni.title()))


def read_pod_network(
    ctx: Context, cni: Cni, servers: Sequence[Machine], *, has_api: bool, ip_version: int
) -> Query[PodNetwork]:
    """Return the network that the HelmChartConfigs in the manifests and in the cluster select."""
    chart = f"rke2-{cni}"
    default = describe_pod_network(cni)
    try:
        files = []
        for server in servers:
            files += yield from _read_manifests(ctx, server)
        if has_api:
            response = yield build_chart_config_request(ctx.cluster, chart)
            if not (isinstance(response, HttpResponse) and response.status == 404):
                files.append(parse_response(response, _as_file))
        networks = {
            describe_pod_network(cni, values, ip_version)
            for file in files
            for values in _list_values(file, chart)
        }
    except InconclusiveError, ParseError:
        return default.as_guess(f"the values in the HelmChartConfig {chart} could not be read")
    if len(networks) > 1:
        return default.as_guess(f"the values for {chart} have several sources, which differ")
    return networks.pop() if networks else default


def _as_file(text: str) -> PrivateFile:
    """Return an object from the API as if it were a manifest."""
    if "HelmChartConfig" not in text:
        raise ParseError("expected a HelmChartConfig")
    return PrivateFile("the HelmChartConfig", text.encode())


def _read_manifests(ctx: Context, server: Machine) -> Query[list[PrivateFile]]:
    """Return the server's manifests that mention a HelmChartConfig, unless RKE2 skips them."""
    paths = [
        path
        for path in server.host.facts.get_matches("chart-configs")
        if path.lower().endswith(_MANIFEST_SUFFIXES) and not path.rpartition("/")[2].startswith(".")
    ]
    markers = [f"{path}.skip" for path in paths]
    files = yield ctx.query(PrivateFiles).read.subquery(server.node, [*paths, *markers])
    if files.keys() != {*paths, *markers}:
        raise ParseError("the manifests arrived incomplete")
    return [files[path] for path in paths if not files[f"{path}.skip"].exists]


@without_traceback
def _list_values(file: PrivateFile, chart: str) -> list[YamlMapping]:
    """Return the values of each HelmChartConfig for the chart in a manifest."""
    found = []
    for config in _list_objects(file, chart):
        metadata = _get_mapping(config, "metadata")
        namespace = metadata.get_text("namespace") or "kube-system"
        identity = (config.get_text("kind"), namespace, metadata.get_text("name"))
        if identity != ("HelmChartConfig", "kube-system", chart):
            continue
        spec = _get_mapping(config, "spec")
        content = parse_yaml_file(PrivateFile(file.path, spec.get_text("valuesContent").encode()))
        if _get_list(spec, "valuesSecrets"):
            raise ParseError("some of the values are in a Secret")
        sources = [values for values in (content, _get_mapping(spec, "values")) if values.entries]
        found += sources or [content]
    return found


def _list_objects(file: PrivateFile, chart: str) -> Iterator[YamlMapping]:
    """Yield the objects in those documents of a manifest that mention the chart."""
    for text in re.split(r"(?m)^---", file.read_text()):
        if chart in text:
            document = parse_yaml_file(PrivateFile(file.path, text.encode()))
            items = _get_list(document, "items") or [document]
            yield from (item for item in items if isinstance(item, YamlMapping))
