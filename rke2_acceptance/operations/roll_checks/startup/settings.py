"""Applies the rules about settings to the nodes that are to restart."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Level, split_into_findings
from rke2_acceptance.cluster.queries.host.tcp import Ports
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import require_known
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.setting_keys import (
    get_value,
)
from rke2_acceptance.components.nodes.start_rules.identity import (
    check_identity,
)
from rke2_acceptance.components.nodes.start_rules.server_url import check_server_url, split_url
from rke2_acceptance.components.nodes.start_rules.settings_on_disk import (
    check_settings_on_disk,
    describe_changes,
)
from rke2_acceptance.components.nodes.start_rules.shared_settings import (
    ServerSettings,
)
from rke2_acceptance.components.nodes.startup import (
    Startup,
    StartupSettings,
)
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError
from rke2_acceptance.operations.roll_checks.startup.nodes import (
    check_nodes_to_restart,
    find_running_settings,
    get_running_settings,
    list_nodes_to_restart,
    read_registered_nodes,
)
from rke2_acceptance.procedures.rolls.events import RollKind

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.findings import Findings
    from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.cluster.queries.query import Query
    from rke2_acceptance.cluster.queries.results import Unknown
    from rke2_acceptance.operations.roll_checks.context import RollContext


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
