"""Applies the rules about settings to the nodes that are to restart."""

from collections.abc import Generator
from functools import partial
from typing import Any

from rke2_acceptance.cluster.queries.findings import Finding, Level, split_into_findings
from rke2_acceptance.cluster.queries.host.tcp import Ports
from rke2_acceptance.cluster.queries.kube.nodes import ARGUMENTS_ANNOTATION
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import ParseError, Unknown, require_known
from rke2_acceptance.cluster.transport.routes import get_known_names
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.setting_keys import (
    ConfigValues,
    get_value,
)
from rke2_acceptance.components.nodes.setting_values import reduce_settings
from rke2_acceptance.components.nodes.start_rules.identity import (
    check_datastore_kind,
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
from rke2_acceptance.components.nodes.start_rules.values import check_no_pending_reset
from rke2_acceptance.components.nodes.startup import (
    Startup,
    StartupSettings,
)
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError
from rke2_acceptance.operations.disruption.api_reads import read_registered_nodes
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.disruption.model import Disruption


def check_datastore(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return those findings of `check_configuration` with which a start would lose data."""
    return disruption.check_each_node(partial(_check_node_datastore, ctx, disruption))


def _check_node_datastore(ctx: Context, disruption: Disruption, node: Node) -> Generator[Any, Any]:
    """Yield a finding if the server's next start would reset etcd or change its datastore."""
    try:
        startup: StartupSettings = yield from ctx.query(Startup).settings.subquery(node)
    except InvalidFileError:
        # RKE2 would not start at all, which `check_configuration` reports.
        return
    yield from check_no_pending_reset(startup)
    has_endpoint = bool(get_value(startup.values, "datastore-endpoint"))
    needs_endpoint = not ctx.cluster.etcd_nodes
    # The drill may have taken the API down, so it is only asked to confirm a change.
    if has_endpoint != needs_endpoint:
        registered = yield or_unknown(read_registered_nodes(ctx, disruption))
        yield from check_datastore_kind(startup, get_running_settings(registered, node))


def check_configuration(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return the reasons why RKE2 would not start with the settings that are on disk now."""
    peers = ctx.cluster.control_planes if disruption.has_server else ()
    startup = ctx.query(Startup)
    registered, on_disk, _ = yield (
        # The files can be checked even if the API is down.
        or_unknown(read_registered_nodes(ctx, disruption)),
        {node: or_unknown(startup.settings.subquery(node)) for node in peers},
        # These are read again below, but then they need no round trips of their own.
        [or_unknown(startup.settings.subquery(node)) for node in disruption.nodes],
    )
    running = {node: find_running_settings(registered, node) for node in peers}
    known = {} if isinstance(registered, Unknown) else registered
    versions = [known[node.name].kubelet for node in peers if node.name in known]
    servers = ServerSettings(
        {
            node: found.values
            for node, found in on_disk.items()
            if isinstance(found, StartupSettings)
        },
        {node: values for node, values in running.items() if values is not None},
        [str(disruption.target)] if disruption.target else versions,
    )
    return (
        yield from disruption.check_each_node(
            partial(_check_node, ctx, disruption, registered, servers)
        )
    )


def _check_node(
    ctx: Context,
    disruption: Disruption,
    registered: dict[str, RegisteredNode] | Unknown,
    servers: ServerSettings,
    node: Node,
) -> Generator[Any, Any]:
    """Yield the requests and the findings for one node."""
    try:
        startup: StartupSettings = yield from ctx.query(Startup).settings.subquery(node)
    except InvalidFileError as error:
        yield from split_into_findings(error)
        return
    # Whatever value RKE2 has started with is valid for its version.
    proven = find_running_settings(registered, node) or {}
    yield from check_settings_on_disk(ctx, node, startup, proven, servers)
    yield from check_server_url(ctx.cluster, node, startup, proven)
    yield from _check_server_reachable(ctx, node, startup)
    try:
        running = get_running_settings(registered, node)
    except InconclusiveError:
        # A node is resumed to repair it, and it may be the one that took the API down.
        if not disruption.is_resumed:
            raise
        yield Finding("its files could not be compared with its last start", level=Level.WARN)
        return
    yield from check_identity(
        ctx,
        node,
        startup,
        running,
        require_known(registered)[node.name],
        will_reboot=disruption.will_reboot,
    )
    changes = describe_changes(node, startup.values, running)
    if _may_be_set_by_restore(ctx, get_value(running, "server")):
        changes.pop("server", None)
    if changes:
        yield Finding(f"a restart will change {'; '.join(changes.values())}", level=Level.WARN)


def _may_be_set_by_restore(ctx: Context, url: str) -> bool:
    """Return whether a `server` is empty or names one server, as it does during a restore.

    The restore puts the node's own value back without a restart. A node that has joined remembers
    all servers, so that change has no effect.
    """
    host, _ = split_url(url)
    return not url or any(host in get_known_names(node) for node in ctx.cluster.control_planes)


def _check_server_reachable(
    ctx: Context, node: Node, startup: StartupSettings
) -> Generator[Any, Any]:
    """Yield a warning if the node cannot reach the supervisor that its `server` names."""
    host, port = split_url(get_value(startup.values, "server"))
    if not host or port == ctx.cluster.network.api_port:
        return
    address = f"{host}/{port}"
    probe = ctx.query(Ports).find_closed.subquery(node.name, [address], ctx.limits.connect)
    closed = yield or_unknown(probe)
    # A node that has joined remembers the other servers, so it starts without this one.
    if closed:
        observed = f"its `server`, port {port} of {host}, could not be reached from there"
        yield Finding(observed, level=Level.WARN)


def get_running_settings(
    registered: dict[str, RegisteredNode] | Unknown, node: Node
) -> ConfigValues:
    """Return the settings that RKE2 was started with, or raise `InconclusiveError`."""
    if isinstance(registered, Unknown):
        raise InconclusiveError(registered.reason)
    found = registered.get(node.name)
    try:
        if found and found.has_settings:
            return reduce_settings(found.read_settings())
        observed = f"it has no Node with the annotation {ARGUMENTS_ANNOTATION}"
    except ParseError as error:
        observed = str(error)
    raise InconclusiveError(Finding(observed, where=node.name))


def find_running_settings(
    registered: dict[str, RegisteredNode] | Unknown, node: Node
) -> ConfigValues | None:
    """Return the settings that RKE2 was started with, or None if they are not known."""
    try:
        return get_running_settings(registered, node)
    except InconclusiveError:
        return None
