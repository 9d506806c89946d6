"""Checks that a node's settings on disk are valid, and shows what a restart would change."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.nodes.setting_keys import (
    FORMS,
    Form,
    get_items,
    get_known_keys,
    get_value,
    is_credential,
    is_enabled,
)
from rke2_acceptance.components.nodes.setting_values import quote_value, reduce_value
from rke2_acceptance.components.nodes.start_rules.identity import (
    check_identity,
    check_same_datastore,
)
from rke2_acceptance.components.nodes.start_rules.server_url import check_server_url, split_url
from rke2_acceptance.components.nodes.start_rules.shared_settings import (
    SHARED_KEYS,
    ServerSettings,
    check_shared_settings,
    get_effective_value,
)
from rke2_acceptance.components.nodes.start_rules.values import CHOICES, check_values
from rke2_acceptance.components.nodes.startup import (
    Startup,
    StartupSettings,
    check_ignored_keys,
)
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Fix, Level, split_into_findings
from rke2_acceptance.queries.host.tcp import Ports
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.queries.results import require_known
from rke2_acceptance.rolls.checks.endpoint import covers_name, get_shared_host
from rke2_acceptance.rolls.checks.startup.nodes import (
    check_nodes_to_restart,
    find_running_settings,
    get_running_settings,
    list_nodes_to_restart,
    read_registered_nodes,
)
from rke2_acceptance.rolls.events import RollKind

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

    from rke2_acceptance.components.nodes.setting_keys import ConfigValues
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.context import Context
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.queries.results import Unknown
    from rke2_acceptance.rolls.checks.context import RollContext

_SHOWN_KEYS: Final = frozenset(
    {*SHARED_KEYS, *CHOICES, "tls-san", "disable", "data-dir", "node-ip", "node-taint"}
)
"""The settings whose pending changes are shown with their values."""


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
    except InvalidFileError as error:
        yield from split_into_findings(error)
        return
    # Whatever value RKE2 has started with is valid for its version.
    proven = find_running_settings(registered, node) or {}
    yield from check_settings_on_disk(roll, node, startup, proven, servers)
    yield from check_server_url(roll.cluster, node, startup, proven)
    yield from _check_server_reachable(roll, node, startup)
    try:
        running = get_running_settings(registered, node)
    except InconclusiveError:
        # A node is resumed to repair it, and it may be the one that took the API down.
        if not roll.options.get("resume"):
            raise
        yield Finding("its files could not be compared with its last start", level=Level.WARN)
        return
    yield from check_identity(
        roll,
        node,
        startup,
        running,
        require_known(registered)[node.name],
        will_reboot=roll.state.kind is RollKind.REBOOT,
    )
    if changes := describe_changes(node, startup.values, running):
        yield Finding(f"a restart will change {'; '.join(changes.values())}", level=Level.WARN)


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
        yield from check_shared_settings(node, startup, servers)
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
            hint=Fix(f"add {host} to `tls-san` in {startup.locate('tls-san')}"),
        )


def _check_server_reachable(
    roll: RollContext, node: Node, startup: StartupSettings
) -> Generator[Any, Any, None]:
    """Yield a warning if the node cannot reach the supervisor that its `server` names."""
    host, port = split_url(get_value(startup.values, "server"))
    if not host or port == roll.cluster.network.api_port:
        return
    address = f"{host}/{port}"
    probe = roll.query(Ports).find_closed.subquery(node.name, [address], roll.limits.connect)
    closed = yield or_unknown(probe)
    # A node that has joined remembers the other servers, so it starts without this one.
    if closed:
        observed = f"its `server`, port {port} of {host}, could not be reached from there"
        yield Finding(observed, level=Level.WARN)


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
