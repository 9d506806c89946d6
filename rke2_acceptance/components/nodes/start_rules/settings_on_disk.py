"""Checks that a node's settings on disk are valid, and shows what a restart would change."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.transport.routes import get_known_names
from rke2_acceptance.components.nodes.setting_keys import (
    FORMS,
    Form,
    get_items,
    get_known_keys,
    is_credential,
    is_enabled,
)
from rke2_acceptance.components.nodes.setting_values import quote_value, reduce_value
from rke2_acceptance.components.nodes.start_rules.identity import (
    check_same_datastore,
)
from rke2_acceptance.components.nodes.start_rules.shared_settings import (
    SHARED_KEYS,
    ServerSettings,
    check_shared_settings,
    get_effective_value,
)
from rke2_acceptance.components.nodes.start_rules.values import CHOICES, check_values
from rke2_acceptance.components.nodes.startup import (
    StartupSettings,
    check_ignored_keys,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues

_SHOWN_KEYS: Final = frozenset(
    {*SHARED_KEYS, *CHOICES, "tls-san", "disable", "data-dir", "node-ip", "node-taint"}
)
"""The settings whose pending changes are shown with their values."""


def check_settings_on_disk(
    ctx: Context,
    node: Node,
    startup: StartupSettings,
    proven: ConfigValues,
    servers: ServerSettings,
) -> Iterator[Finding]:
    """Yield a finding for each setting that is invalid, or that does not fit the other servers."""
    yield from check_values(startup, proven)
    yield from check_ignored_keys(node, startup)
    if node.role is Role.CONTROL_PLANE:
        yield from check_shared_settings(node, startup, servers, is_before_stop=True)
        yield from check_same_datastore(startup, servers)
        yield from _check_certificate_names(ctx, node, startup)


def _check_certificate_names(
    ctx: Context, node: Node, startup: StartupSettings
) -> Iterator[Finding]:
    """Yield a finding if the server's next certificate would lack the shared endpoint's name."""
    host = get_shared_host(ctx.cluster)
    names = get_items(startup.values, "tls-san") + get_items(startup.values, "advertise-address")
    if host and node.runs_api_server and not covers_name(names, reduce_value("tls-san", host)):
        yield Finding(
            f"its `tls-san` lacks {host}, so clients of that endpoint would reject the "
            "certificate that RKE2 issues next",
            hint=startup.advise("tls-san", f"add {host} to `tls-san`"),
        )


def get_shared_host(cluster: Cluster) -> str | None:
    """Return the name or the address of the shared endpoint, unless it is one server's own."""
    endpoint = cluster.network.endpoint
    servers = cluster.with_skipped_nodes.control_planes
    if endpoint is None or any(endpoint.host in get_known_names(node) for node in servers):
        return None
    return endpoint.host


def covers_name(names: Iterable[str], host: str) -> bool:
    """Return whether a certificate with these names is valid for the host."""
    with suppress(ValueError):
        return str(ip_address(host)) in map(_normalize, names)
    host = _normalize(host)
    return not {host, f"*.{host.partition('.')[2]}"}.isdisjoint(map(_normalize, names))


def _normalize(name: str) -> str:
    """Return an address or a DNS name in its canonical form."""
    with suppress(ValueError):
        return str(ip_address(name))
    return name.lower().rstrip(".")


def describe_changes(node: Node, settings: ConfigValues, running: ConfigValues) -> dict[str, str]:
    """Return a phrase for each key whose value on disk is not the one that RKE2 started with."""
    changes = {}
    for key in sorted((settings.keys() | running.keys()) & get_known_keys(node).keys()):
        old = _format_value(running, key)
        new = _format_value(settings, key)
        if old != new and not is_credential(key):
            values = f" from {quote_value(old)} to {quote_value(new)}" if key in _SHOWN_KEYS else ""
            changes[key] = f"`{key}`{values}"
    return changes


def _format_value(settings: ConfigValues, key: str) -> str:
    """Return a setting in a form in which equal values are equal texts."""
    if key in SHARED_KEYS and (key != "cluster-dns" or key in settings):
        return get_effective_value(settings, key)
    if FORMS[key] is Form.BOOLEAN:
        return str(is_enabled(settings, key)).lower()
    return ",".join(sorted(get_items(settings, key)))
