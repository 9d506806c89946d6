"""Checks that a node's settings on disk are valid, and shows what a restart would change."""

from __future__ import annotations

import re
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from rke2_acceptance.components.nodes.setting_keys import (
    BOOLEANS,
    get_items,
    get_key_pattern,
    get_value,
    is_enabled,
)
from rke2_acceptance.components.nodes.startup import InvalidYamlError, Startup, StartupSettings
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Fix, Level, split_into_findings
from rke2_acceptance.queries.host.tcp import Ports
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.queries.results import excerpt
from rke2_acceptance.rolls.checks.endpoint import covers_name, get_shared_host
from rke2_acceptance.rolls.checks.startup.nodes import (
    check_nodes_to_restart,
    find_running_settings,
    get_running_settings,
    list_nodes_to_restart,
    read_registered_nodes,
)
from rke2_acceptance.rolls.checks.startup.shared_settings import (
    SHARED_KEYS,
    ServerSettings,
    check_shared_settings,
    get_effective_value,
)
from rke2_acceptance.transport.adaptation import DATA_DIR

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

    from rke2_acceptance.components.nodes.rke2_config import ConfigValues
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.queries.results import Unknown
    from rke2_acceptance.rolls.checks.context import RollContext

_CHOICES: Final = {
    "profile": ("cis", "etcd"),
    "cni": ("calico", "canal", "cilium", "flannel", "multus", "none"),
    "ingress-controller": ("ingress-nginx", "traefik", "none"),
    "egress-selector-mode": ("agent", "cluster", "pod", "disabled"),
}
_BOOLEAN_KEYS: Final = re.compile(
    "debug|selinux|with-node-id|protect-kernel-defaults|cluster-reset|embedded-registry|etcd-s3"
    "|supervisor-metrics|enable-servicelb|disable-.*|etcd-(disable-snapshots|expose-metrics)"
)
_SHOWN_KEYS: Final = frozenset(
    {*SHARED_KEYS, *_CHOICES, "tls-san", "disable", "data-dir", "node-ip", "node-taint"}
)
"""The settings whose values may be shown. An argument of a component may contain a password."""
_HOST: Final = re.compile(r"[a-z0-9:][a-z0-9.:-]{0,252}")


def check_configuration(roll: RollContext) -> Query[Findings]:
    """Return the reasons why RKE2 would not start with the settings that are on disk now."""
    has_server = any(node.role is Role.CONTROL_PLANE for node in list_nodes_to_restart(roll))
    peers = roll.cluster.control_planes if has_server else ()
    startup = roll.query(Startup)
    registered, on_disk, _ = yield (
        read_registered_nodes(roll),
        {node: or_unknown(startup.settings.subquery(node)) for node in peers},
        # These are read again below, but then they need no round trips of their own.
        [or_unknown(startup.settings.subquery(node)) for node in list_nodes_to_restart(roll)],
    )
    running = {node: find_running_settings(registered, node) for node in peers}
    servers = ServerSettings(
        {
            node: found.values
            for node, found in on_disk.items()
            if isinstance(found, StartupSettings)
        },
        {node: values for node, values in running.items() if values is not None},
    )
    return (
        yield from check_nodes_to_restart(roll, partial(_check_node, roll, registered, servers))
    )


def _check_node(
    roll: RollContext,
    registered: dict[str, RegisteredNode] | Unknown,
    servers: ServerSettings,
    node: Node,
) -> Generator[Any, Any, None]:
    """Yield the requests and the findings for one node."""
    try:
        startup: StartupSettings = yield from roll.query(Startup).settings.subquery(node)
    except InvalidYamlError as error:
        yield from split_into_findings(error)
        return
    # Whatever value RKE2 has started with is valid for its version.
    proven = find_running_settings(registered, node) or {}
    yield from _check_values(startup, proven)
    if node.role is Role.CONTROL_PLANE:
        yield from check_shared_settings(node, startup, servers)
        yield from _check_certificate_names(roll, node, startup)
    yield from _check_server_url(roll, node, startup, proven)
    try:
        running = get_running_settings(registered, node)
    except InconclusiveError:
        # A node is resumed to repair it, and it may be the one that took the API down.
        if not roll.options.get("resume"):
            raise
        yield Finding("its files could not be compared with its last start", level=Level.WARN)
        return
    yield from _check_identity(node, startup, running)
    if changes := list(_describe_changes(node, startup.values, running)):
        yield Finding(f"a restart will change {'; '.join(changes)}", level=Level.WARN)


def _check_values(startup: StartupSettings, proven: ConfigValues) -> Iterator[Finding]:
    """Yield a finding for each value with which RKE2 exits at its start."""
    settings = startup.values

    def refuse(key: str, observed: str, advice: str) -> Finding:
        return Finding(f"its `{key}` {observed}", hint=Fix(f"{advice} in {startup.locate(key)}"))

    for key, choices in _CHOICES.items():
        values = [get_value(settings, key)] if key == "profile" else get_items(settings, key)
        for value in values:
            if value not in {"", *choices, *get_items(proven, key)}:
                observed = f"is {excerpt(value)}, which RKE2 refuses"
                yield refuse(key, observed, f"use one of {', '.join(choices)}")
    for key in filter(_BOOLEAN_KEYS.fullmatch, settings):
        if get_value(settings, key) not in {*BOOLEANS, ""}:
            yield refuse(key, "is neither true nor false, which RKE2 refuses", "correct it")
    if is_enabled(settings, "cluster-reset"):
        observed = "is set, so its next start would reset etcd to this one member"
        yield refuse("cluster-reset", observed, "remove it")
    elif get_value(settings, "cluster-reset-restore-path"):
        observed = "is left over from a restore, and RKE2 refuses it without a reset"
        yield refuse("cluster-reset-restore-path", observed, "remove it")
    has_cis_profile = get_value(settings, "profile") == "cis"
    if has_cis_profile and BOOLEANS.get(get_value(settings, "protect-kernel-defaults")) is False:
        yield refuse(
            "protect-kernel-defaults", "is false, which `profile: cis` refuses", "remove it"
        )
    if get_value(settings, "cloud-provider-config") and "cloud-provider-name" not in settings:
        observed = "is set without `cloud-provider-name`, which RKE2 refuses"
        yield refuse("cloud-provider-config", observed, "remove it or name the provider")


def _check_certificate_names(
    roll: RollContext, node: Node, startup: StartupSettings
) -> Iterator[Finding]:
    """Yield a finding if the server's next certificate would lack the shared endpoint's name."""
    host = get_shared_host(roll.cluster)
    names = get_items(startup.values, "tls-san") + get_items(startup.values, "advertise-address")
    if host and node.runs_api_server and not covers_name(names, host):
        yield Finding(
            f"its `tls-san` lacks {host}, so clients of that endpoint would reject the "
            "certificate that RKE2 issues next",
            hint=Fix(f"add {host} to `tls-san` in {startup.locate('tls-san')}"),
        )


def _check_server_url(
    roll: RollContext, node: Node, startup: StartupSettings, proven: ConfigValues
) -> Generator[Any, Any, None]:
    """Yield a finding unless `server` is a supervisor's URL, and a warning if it is unreachable."""
    url = get_value(startup.values, "server")
    network = roll.cluster.network
    peer = roll.cluster.control_planes[0]
    target = network.endpoint.host if network.endpoint else str(peer.address)
    target = f"[{target}]" if ":" in target else target
    example = f"https://{target}:{network.supervisor_port}"
    hint = Fix(f"set `server` in {startup.locate('server')}, for example to {example}")
    if not url:
        needs_other_etcd = is_enabled(startup.values, "disable-etcd") and roll.cluster.etcd_nodes
        if node.role is Role.WORKER:
            yield Finding("it has no `server`, without which an agent does not start", hint=hint)
        elif needs_other_etcd:
            observed = "it has `disable-etcd` but no `server`, so it would use an empty database"
            yield Finding(observed, hint=hint)
        return
    host, port = _split_url(url)
    if not _HOST.fullmatch(host) or port == network.api_port:
        observed = "its `server` is not the https:// URL of a supervisor"
        if url == get_value(proven, "server"):
            yield Finding(observed, level=Level.WARN)
        else:
            yield Finding(observed, hint=hint)
        return
    address = f"{host}/{port}"
    probe = roll.query(Ports).find_closed.subquery(node.name, [address], roll.limits.connect)
    closed = yield or_unknown(probe)
    # A node that has joined remembers the other servers, so it starts without this one.
    if closed:
        observed = f"its `server`, port {port} of {host}, could not be reached from there"
        yield Finding(observed, level=Level.WARN)


def _split_url(url: str) -> tuple[str, int]:
    """Return the host and the port of an https:// URL. The host is "" for any other text."""
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme == "https":
            return parts.hostname or "", parts.port or 443
    return "", 0


def _check_identity(
    node: Node, startup: StartupSettings, running: ConfigValues
) -> Iterator[Finding]:
    """Yield a finding for each pending change after which the node would not be the same one."""
    settings = startup.values

    def refuse(key: str, consequence: str) -> Finding:
        return Finding(
            f"its `{key}` has changed since RKE2 started, so {consequence}",
            hint=Fix(f"undo that change in {startup.locate(key)}"),
        )

    data_dirs = {get_value(values, "data-dir") or DATA_DIR for values in (settings, running)}
    if len({path.rstrip("/") for path in data_dirs}) > 1:
        yield refuse("data-dir", "it would start without its certificates and its data")
    names = {"", node.name.lower(), get_value(running, "node-name").lower()}
    if get_value(settings, "node-name").lower() not in names:
        yield refuse("node-name", "it would register as another node")
    if is_enabled(settings, "with-node-id") != is_enabled(running, "with-node-id"):
        yield refuse("with-node-id", "it would register as another node")
    if node.role is not Role.CONTROL_PLANE:
        return
    for key in ("disable-etcd", "disable-apiserver"):
        if is_enabled(settings, key) != is_enabled(running, key):
            yield refuse(key, "it would come back with another role")
    addresses = {*map(str, (node.address, *node.ip_addresses)), *get_items(running, "node-ip")}
    if node.runs_etcd and not addresses.issuperset(get_items(settings, "node-ip")[:1]):
        yield refuse("node-ip", "etcd would not recognize it as its member")


def _describe_changes(node: Node, settings: ConfigValues, running: ConfigValues) -> Iterator[str]:
    """Yield a phrase for each setting whose value on disk is not the one that RKE2 runs with."""
    keys = re.compile(get_key_pattern(node))
    for key in sorted(filter(keys.fullmatch, settings.keys() | running.keys())):
        old = _format_value(running, key)
        new = _format_value(settings, key)
        if old != new:
            values = f" from {excerpt(old)} to {excerpt(new)}" if key in _SHOWN_KEYS else ""
            yield f"`{key}`{values}"


def _format_value(settings: ConfigValues, key: str) -> str:
    """Return a setting in a form in which equal values are equal texts."""
    if key in SHARED_KEYS and (key != "cluster-dns" or key in settings):
        return get_effective_value(settings, key)
    if _BOOLEAN_KEYS.fullmatch(key):
        return str(is_enabled(settings, key)).lower()
    return ",".join(sorted(get_items(settings, key)))
