"""Checks that a node would come back with the same name, address, role and data."""

import re
from collections import Counter
from collections.abc import Generator, Iterator
from functools import partial
from ipaddress import ip_interface
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.host.iproute import Route, parse_routes
from rke2_acceptance.cluster.queries.query import Observer, Query
from rke2_acceptance.cluster.queries.results import (
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.components.nodes.setting_keys import (
    get_component_flags,
    get_items,
    get_value,
    is_enabled,
)
from rke2_acceptance.components.nodes.setting_values import (
    is_hidden,
    reduce_value,
)
from rke2_acceptance.components.nodes.start_rules.host_facts import (
    Addresses,
    parse_addresses,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.requests import Result
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.start_rules.shared_settings import ServerSettings
lazy from rke2_acceptance.components.nodes.startup import StartupSettings

IDENTITY_COMMANDS: Final = ("uname -n", "cat /etc/hostname", "ip -j addr show", "ip -j -4 route")


def check_identity(
    ctx: Context,
    node: Node,
    startup: StartupSettings,
    running: ConfigValues,
    registered: RegisteredNode | None,
    *,
    will_reboot: bool = False,
) -> Generator[Any, Any]:
    """Yield a finding for each change after which the node would not be the same one."""
    yield from _check_settings(node, startup, running)
    current_name, stored_name, interfaces, routes = yield [
        ctx.query(Observer).command_on(node.name, command) for command in IDENTITY_COMMANDS
    ]
    if is_named_after_host(startup.values):
        yield from _check_host_name(
            node, startup, current_name, stored_name, will_reboot=will_reboot
        )
    addresses = parse_stdout(require_success(interfaces), parse_addresses)
    if configured := get_items(startup.values, "node-ip"):
        # etcd has to bind the address, but a kubelet may have been running behind NAT.
        may_work = not node.runs_etcd and configured[0] in get_items(running, "node-ip")
        for finding in check_node_ip_present(startup.values, addresses, startup.locate("node-ip")):
            yield Finding(finding, level=Level.WARN if may_work else Level.FAIL)
    elif registered and "bind-address" not in startup.values:
        table = parse_stdout(require_success(routes), parse_routes)
        yield from _check_default_address(node, startup, registered, addresses, table)


def query_addresses(ctx: Context, node: Node) -> Query[set[str]]:
    """Return the addresses of the node's host."""
    result = yield ctx.query(Observer).command_on(node.name, "ip -j addr show")
    return {str(address.ip) for address in parse_stdout(require_success(result), parse_addresses)}


def _check_settings(
    node: Node, startup: StartupSettings, running: ConfigValues
) -> Iterator[Finding]:
    """Yield a finding for each pending change of a setting that identifies the node."""
    settings = startup.values
    refuse = partial(_describe_change, startup)
    data_dirs = {get_value(values, "data-dir") or DATA_DIR for values in (settings, running)}
    if len({path.rstrip("/") for path in data_dirs}) > 1:
        yield refuse("data-dir", "it would start without its certificates and its data")
    names = {
        "",
        reduce_value("node-name", node.name.lower()),
        get_value(running, "node-name").lower(),
    }
    if get_value(settings, "node-name").lower() not in names:
        yield refuse("node-name", "it would register as another node")
    if is_enabled(settings, "with-node-id") != is_enabled(running, "with-node-id"):
        yield refuse("with-node-id", "it would register as another node")
    if node.role is not Role.CONTROL_PLANE:
        return
    for key in ("disable-etcd", "disable-apiserver"):
        if is_enabled(settings, key) != is_enabled(running, key):
            yield refuse(key, "it would come back with another role")
    yield from check_datastore_kind(startup, running)
    addresses = {*map(str, (node.address, *node.ip_addresses)), *get_items(running, "node-ip")}
    if node.runs_etcd and not addresses.issuperset(get_items(settings, "node-ip")[:1]):
        yield refuse("node-ip", "etcd would not recognize it as its member")


def _describe_change(startup: StartupSettings, key: str, consequence: str) -> Finding:
    """Return the finding about a pending change that must be undone."""
    return Finding(
        f"its `{key}` has changed since RKE2 started, so {consequence}",
        hint=startup.advise(key, "undo that change"),
    )


def check_datastore_kind(startup: StartupSettings, running: ConfigValues) -> Iterator[Finding]:
    """Yield a finding if the server would switch between etcd and an external datastore."""
    key = "datastore-endpoint"
    if bool(get_value(startup.values, key)) != bool(get_value(running, key)):
        yield _describe_change(startup, key, "it would come back without the cluster's data")


def check_same_datastore(startup: StartupSettings, servers: ServerSettings) -> Iterator[Finding]:
    """Yield a finding unless most servers name the same database. Its Node does not record it."""
    key = "datastore-endpoint"
    location = get_value(startup.values, key)
    counts = Counter(filter(None, (get_value(values, key) for values in servers.on_disk.values())))
    if location and 2 * counts[location] <= counts.total():
        yield Finding(
            f"its `{key}` names another host or database than that of other servers",
            hint=startup.advise(key, "correct it", ", unless both lead to the same data"),
        )


def is_named_after_host(settings: ConfigValues) -> bool:
    """Return whether RKE2 takes the node's name from the kernel's host name."""
    return not (
        get_value(settings, "node-name")
        or get_value(settings, "cloud-provider-name") == "aws"
        or is_enabled(settings, "node-name-from-cloud-provider-metadata")
        or "hostname-override" in get_component_flags(settings, "kubelet-arg")
    )


def _check_host_name(
    node: Node, startup: StartupSettings, current: Result, stored: Result, *, will_reboot: bool
) -> Iterator[Finding]:
    """Yield a finding if the host's name is not the Node's, now or after a reboot."""
    expected = node.name.lower()
    if is_enabled(startup.values, "with-node-id"):
        expected = re.sub(r"-[0-9a-f]{8}\Z", "", expected)
    hint = startup.advise("node-name", f"set `node-name: {expected}`")
    name = require_success(current).text.strip()
    # Without a name in this file, or with `localhost`, the name comes from DHCP.
    names_at_boot = re.findall(
        r"(?m)^[ \t]*+(?!localhost\b)([^#\s]+)", require_executed(stored).text
    )
    if name.lower() != expected:
        observed = f"its host name is now {excerpt(name)}, so it would register as another node"
        yield Finding(observed, hint=hint)
    elif names_at_boot and names_at_boot[0].lower() != expected:
        yield Finding(
            f"/etc/hostname has {excerpt(names_at_boot[0])}, so it would register as another node "
            "after a reboot",
            hint=hint,
            level=Level.FAIL if will_reboot else Level.WARN,
        )


def check_node_ip_present(
    settings: ConfigValues, addresses: Addresses, location: str = "`node-ip`"
) -> Iterator[Finding]:
    """Yield a finding if the host does not have the first address in `node-ip`."""
    first = get_items(settings, "node-ip")[0]
    if is_hidden(first):
        return
    address = ip_interface(first).ip
    if not address.is_unspecified and all(interface.ip != address for interface in addresses):
        yield Finding(
            f"its `node-ip`, {address}, is on none of its interfaces",
            hint=Fix(
                f"give the host that address, or correct {location}",
                Effect.HARMLESS,
                edits=Edit.IN_PART,
            ),
            code="address-not-on-host",
        )


def _check_default_address(
    node: Node,
    startup: StartupSettings,
    registered: RegisteredNode,
    addresses: Addresses,
    routes: list[Route],
) -> Iterator[Finding]:
    """Yield a finding if RKE2 would pick another address, which is that of the default route."""
    chosen = registered.get_annotation("rke2.io/internal-ip") or ""
    known = [*filter(None, chosen.split(",")), *registered.valid_addresses]
    device = next((route.device for route in routes if route.is_default), "")
    preferred = {str(address.ip) for address in addresses if addresses[address] == device}
    candidates = preferred or {str(address.ip) for address in addresses}
    if known and candidates.isdisjoint(known):
        consequence = ", and etcd would not recognize it as its member" if node.runs_etcd else ""
        yield Finding(
            f"it would come back with another address than {excerpt(known[0])}{consequence}",
            details=["without `node-ip`, RKE2 uses the interface of the default route"],
            hint=startup.advise("node-ip", "keep the address, and set it as `node-ip`"),
            level=Level.FAIL if node.runs_etcd else Level.WARN,
        )
