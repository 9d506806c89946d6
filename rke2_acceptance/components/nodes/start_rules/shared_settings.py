"""Compares the settings that must be equal on all servers with those that the cluster runs with.

RKE2's manual lists them as critical configuration values, and K3s has them in the structure
`CriticalControlArgs`, whose other fields RKE2 sets itself. A server that joins compares them with
those of the server that it contacts, and exits if one differs. It does not compare `cni` and
`disable-kube-proxy`, but they apply to the whole cluster too.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Final

from rke2_acceptance.cluster.inventory.parts import DEFAULT_POD_RANGE, DEFAULT_SERVICE_RANGE
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.components.nodes.setting_keys import get_items, get_value, is_enabled
from rke2_acceptance.components.nodes.setting_values import quote_value
from rke2_acceptance.procedures.rolls.version import parse_kubernetes_version
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.startup import StartupSettings

_DEFAULTS: Final = {
    "cluster-cidr": DEFAULT_POD_RANGE,
    "service-cidr": DEFAULT_SERVICE_RANGE,
    "cluster-dns": "",
    "cluster-domain": "cluster.local",
    "cni": "canal",
    "egress-selector-mode": "agent",
    "secrets-encryption-provider": "aescbc",
    "disable-cloud-controller": "false",
    "disable-kube-proxy": "false",
    "embedded-registry": "false",
    "enable-servicelb": "false",
    "supervisor-metrics": "false",
}
SHARED_KEYS: Final = tuple(_DEFAULTS)
_FIXED_KEYS: Final = {"cluster-cidr", "service-cidr", "cluster-dns", "cluster-domain", "cni"}
"""The settings that cannot be changed by restarting one server after another."""
_LIST_KEYS: Final = {"cluster-cidr", "service-cidr", "cluster-dns", "cni"}
_API_SERVER_KEYS: Final = {"cni", "disable-kube-proxy"}
"""The settings that have no effect on a server that only runs etcd."""
_DNS_ADDRESS_INDEX: Final = 10


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The settings of each server on disk and in its process, as far as they are known.

    Attributes:
        versions: The versions of RKE2 with which the servers will run.
    """

    on_disk: Mapping[Node, ConfigValues]
    running: Mapping[Node, ConfigValues]
    versions: Sequence[str] = ()


def get_effective_value(settings: ConfigValues, key: str, versions: Sequence[str] = ()) -> str:
    """Return a shared setting in one spelling, with its default if it is not set."""
    default = _DEFAULTS[key]
    if default == "false":
        return str(
            is_enabled(settings, key) or _is_set_by_provider(settings, key, versions)
        ).lower()
    if key not in _LIST_KEYS:
        return get_value(settings, key) or default
    if items := get_items(settings, key):
        return ",".join(map(_normalize_address, items))
    if key != "cluster-dns":
        return default
    with suppress(ValueError, IndexError):
        ranges = map(ip_network, get_effective_value(settings, "service-cidr").split(","))
        return ",".join(str(services[_DNS_ADDRESS_INDEX]) for services in ranges)
    return default


def _is_set_by_provider(settings: ConfigValues, key: str, versions: Sequence[str]) -> bool:
    """Return whether RKE2 turns the setting on because the provider brings its own controller."""
    providers = {"harvester", "rancher-vsphere"}
    releases = filter(None, map(parse_kubernetes_version, versions))
    if any((1, 36, 6) <= release < (1, 37) or release >= (1, 37, 2) for release in releases):
        providers.add("external")
    provider = get_value(settings, "cloud-provider-name")
    return key == "disable-cloud-controller" and provider in providers


def _normalize_address(value: str) -> str:
    """Return an address or a range in its canonical form, and any other value as it is."""
    with suppress(ValueError):
        return str(ip_network(value, strict=False) if "/" in value else ip_address(value))
    return value


def check_shared_settings(
    node: Node,
    startup: StartupSettings,
    servers: ServerSettings,
    reference: str = "",
    *,
    is_before_stop: bool = False,
) -> Iterator[Finding]:
    """Yield a finding for each shared setting with which the server would not fit the cluster.

    `reference` is what the messages call the servers. Among equal votes, the first one wins.
    A difference with which the server already runs is a warning. Before a stop, it is a failure if
    it keeps servers from joining each other, because a restore or a replacement would need that.
    """
    mismatched = set()
    for key in SHARED_KEYS:
        is_derived = key == "cluster-dns" and "service-cidr" in mismatched
        if is_derived or not _applies(key, node):
            continue
        if finding := _check_key(key, node, startup, servers, reference):
            mismatched.add(key)
            if is_before_stop and key not in _API_SERVER_KEYS:
                finding = finding.copy_with(level=Level.FAIL)
            yield finding


def _applies(key: str, server: Node) -> bool:
    """Return whether the setting has an effect on the server."""
    return server.runs_api_server or key not in _API_SERVER_KEYS


def _check_key(
    key: str, node: Node, startup: StartupSettings, servers: ServerSettings, reference: str
) -> Finding | None:
    """Return a finding if the server's files differ from what most servers run with."""

    def collect(settings: Mapping[Node, ConfigValues]) -> dict[Node, str]:
        return {
            server: get_effective_value(values, key, servers.versions)
            for server, values in settings.items()
            if _applies(key, server)
        }

    on_disk = collect(servers.on_disk)
    running = collect(servers.running)
    value = get_effective_value(startup.values, key, servers.versions)
    counts = Counter((on_disk | running).values())
    expected = max(counts, key=counts.__getitem__, default=value)
    if value == expected:
        return None
    is_fixed = key in _FIXED_KEYS
    if key == "cni":
        # Multus can be put in front of the running CNI.
        is_fixed = value.removeprefix("multus,") != expected.removeprefix("multus,")
    if not is_fixed and set(on_disk.values()) == {value}:
        # The change was made on all servers, and is shown as a pending one.
        return None
    is_set = key in startup.values
    observed = f"its `{key}` is {quote_value(value)}{'' if is_set else ' by default'}"
    source = f"{reference} has" if reference else "the cluster runs with"
    comparison = f"but {source} {quote_value(expected)}"
    level = Level.WARN if not is_fixed and running.get(node) == value else Level.FAIL
    ending = "" if is_fixed else ", or make the same change on every server first"
    # A restart applies even a fixed setting, because the cluster already has that value.
    hint = startup.advise(key, f"set `{key}` to {quote_value(expected)}", ending)
    if _is_set_by_provider(startup.values, key, servers.versions):
        return Finding(
            f"its `cloud-provider-name` turns `{key}` on",
            expected=comparison,
            hint=startup.advise("cloud-provider-name", "remove `cloud-provider-name`", ending),
            level=level,
        )
    return Finding(observed, expected=comparison, hint=hint, level=level)
