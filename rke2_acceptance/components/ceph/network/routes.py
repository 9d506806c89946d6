"""Routes and addresses as `ip -j` reports them, and checks of the gateway's (F1.gw, F1.f)."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Level,
    combine_findings,
    reword,
)
from rke2_acceptance.cluster.queries.host.iproute import Route, parse_links, parse_next_hops
from rke2_acceptance.cluster.queries.host.partial_results import parse_or_unknown
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
    value_or_unknown,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph,
    require_ceph_network,
    require_gateway,
    require_ipv4_address,
)
from rke2_acceptance.components.ceph.network.gateway_variables import ADDRESS_VARIABLE
from rke2_acceptance.components.ceph.problems import (
    APPLY_GATEWAY_ROLE,
    Problems,
    build_inconclusive_error,
    collect_findings,
)
from rke2_acceptance.components.preconditions.group_variables import (
    check_network_settings_consistent,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Gateway
lazy from rke2_acceptance.cluster.queries.requests import Result
lazy from rke2_acceptance.components.ceph.network.ceph_routing import RoutingConfig

_NO_ROUTE_ERRORS: Final = ("Network is unreachable", "No route to host", "Invalid argument")


@dataclass(frozen=True, slots=True)
class Interface:
    """A network interface; `up` is its administrative state, `carrier` whether it has a link."""

    name: str
    up: bool
    addresses: tuple[IPv4Address, ...]
    carrier: bool = True


@dataclass(frozen=True, slots=True)
class NoRoute:
    """The kernel's reply that it has no route to an address."""

    reason: str


class HostRoutes(NamedTuple):
    """A host's main routing table, and the route that it selects for each queried address."""

    host: str
    table: tuple[Route, ...] | Unknown
    lookups: Mapping[IPv4Address, Route | NoRoute | Unknown]


class Routes(Observer):
    """Queries about the routes between the nodes, the gateway and the monitors."""

    @query
    def on_nodes(self) -> Query[tuple[HostRoutes, ...]]:
        """Return each node's routing table and its route to each monitor."""
        monitors = require_ceph(self.cluster).monitors
        return tuple(
            (yield [self._query_host_routes(node.name, monitors) for node in self.cluster.nodes])
        )

    @query
    def on_gateway(self) -> Query[HostRoutes]:
        """Return the gateway's routing table and its routes to the monitors and the nodes."""
        targets = [
            *require_ceph(self.cluster).monitors,
            *(require_ipv4_address(node, self.cluster) for node in self.cluster.nodes),
        ]
        return (yield from self._query_host_routes(require_gateway(self.cluster).name, targets))

    @query
    def interfaces(self) -> Query[tuple[Interface, ...]]:
        """Return the gateway's network interfaces and their addresses."""
        result = yield self.command_on(require_gateway(self.cluster).name, "ip -j -4 addr")
        return parse_stdout(require_success(result), parse_interfaces)

    def _query_host_routes(self, host: str, targets: Iterable[IPv4Address]) -> Query[HostRoutes]:
        """Query a host's IPv4 routing table and the route that it uses to each target."""
        requests = {
            target: self.command_on(host, f"ip -j route get {target}") for target in targets
        }
        table, results = yield self.command_on(host, "ip -j -4 route"), requests
        lookups = {
            target: value_or_unknown(partial(parse_route_lookup, result))
            for target, result in results.items()
        }
        return HostRoutes(host, parse_or_unknown(table, parse_next_hops), lookups)


def parse_single_route(text: str) -> Route:
    """Parse the output of `ip -j route get ADDRESS`, which must contain exactly one route."""
    routes = parse_next_hops(text)
    if len(routes) != 1:
        raise ParseError(f"expected 1 route, got {len(routes)}")
    return routes[0]


def parse_route_lookup(result: Result) -> Route | NoRoute:
    """Return the route from `ip route get`, or `NoRoute` if the kernel has none.

    Raises:
        InconclusiveError: the command failed for any other reason.
    """
    output = require_executed(result)
    if output.rc == 0:
        return parse_stdout(output, parse_single_route)
    if any(text in output.stderr_text for text in _NO_ROUTE_ERRORS) and not output.stdout.strip():
        return NoRoute(stderr_reason(output))
    raise build_inconclusive_error(output, "the route lookup failed")


def parse_interfaces(text: str) -> tuple[Interface, ...]:
    """Parse the output of `ip -j -4 addr`."""
    links = parse_links(text, "flags", "addr_info")
    if not links:
        raise ParseError("no interfaces are listed")
    return tuple(
        Interface(
            name=link.ifname,
            up="UP" in link.flags,
            addresses=tuple(address.require_ipv4().ip for address in link.addr_info),
            carrier="NO-CARRIER" not in link.flags,
        )
        for link in links
    )


def find_lan_interface(interfaces: Sequence[Interface], gateway: Gateway) -> str:
    """Return the name of the gateway's interface in the node LAN.

    Raises:
        InconclusiveError: not exactly one interface has the gateway's address.
    """
    names = [interface.name for interface in interfaces if gateway.address in interface.addresses]
    if len(names) != 1:
        message = f"{len(names)} interfaces have the address {gateway.address}"
        hint = f"on {gateway.name}: hostname; ip -br addr"
        raise InconclusiveError(
            Finding(message, where=gateway.name, expected="must be 1", hint=Diagnose(hint))
        )
    return names[0]


def check_gateway_routes(
    host_routes: HostRoutes,
    interfaces: Sequence[Interface],
    routing: RoutingConfig,
    cluster: Cluster,
) -> Findings:
    """Return a finding for each wrong gateway route to the Ceph network, a monitor or a node.

    The Ceph network must be directly connected on the Ceph interface, with the allocated source
    address.
    """
    gateway, ceph = require_gateway(cluster), require_ceph(cluster)
    source = routing.variables.address
    ceph_device, lan_device = ceph.gateway_interface, find_lan_interface(interfaces, gateway)
    problems: list[str | Unknown] = [] if source else [f"{routing} sets no {ADDRESS_VARIABLE}"]
    problems += _check_connected_route(
        host_routes, require_ceph_network(cluster), ceph_device, source
    )
    for monitor in ceph.monitors:
        problems += _check_direct_route(
            host_routes, monitor, ceph_device, [source] if source else []
        )
    lan_addresses = next(item.addresses for item in interfaces if item.name == lan_device)
    for node in cluster.nodes:
        address = require_ipv4_address(node, cluster)
        # With a cause of its own, one node's route is not blamed for the failures of other nodes.
        cause = f"the gateway has no direct route to {node.name}"
        problems += [
            problem if isinstance(problem, Unknown) else Finding(problem, cause=cause)
            for problem in _check_direct_route(host_routes, address, lan_device, lan_addresses)
        ]
    hint = reword(
        APPLY_GATEWAY_ROLE, f"Check that the gateway's links are up. {APPLY_GATEWAY_ROLE}"
    )
    return collect_findings(problems, where=gateway.name, hint=hint)


def _check_connected_route(
    host_routes: HostRoutes, network: IPv4Network, device: str, source: IPv4Address | None
) -> Problems:
    """Yield a problem unless the network is connected on the device with that source address."""
    if isinstance(host_routes.table, Unknown):
        yield host_routes.table
        return
    routes = [route for route in host_routes.table if route.network == network]
    if not routes:
        question = "was bootstrap.yml run after routing was enabled?"
        yield Finding(f"no connected route to {network}", details=[question])
    for route in routes:
        faults = {
            f"not on {device}": route.device != device,
            "not connected": not route.is_connected,
            f"not from {source}": source not in {None, route.source},
            "on a link that is down": {"linkdown", "dead"} & set(route.flags),
        }
        if description := ", ".join(text for text, applies in faults.items() if applies):
            yield Finding(f"the route to {network} is {description}", details=[str(route)])


def _check_direct_route(
    host_routes: HostRoutes, target: IPv4Address, device: str, sources: Collection[IPv4Address]
) -> Problems:
    """Yield a problem unless the target is reached directly, by that device and any such source."""
    route = host_routes.lookups.get(target, NoRoute("not queried"))
    if isinstance(route, Unknown):
        yield route
    elif isinstance(route, NoRoute):
        yield f"no route to {target}: {route.reason}"
    elif (
        not route.is_connected
        or route.device != device
        or (sources and route.source not in sources)
    ):
        expected = f"must be dev {device}" + " or".join(f" src {source}" for source in sources)
        yield Finding(f"wrong route to {target}", expected=expected, details=[str(route)])


def check_no_ceph_network_overlap(
    node_routes: Sequence[HostRoutes],
    gateway_routes: HostRoutes,
    interfaces: Sequence[Interface],
    cluster: Cluster,
) -> Findings:
    """Return a finding for each inventory network or route that overlaps the Ceph network.

    A node that does not route to the monitors through the gateway is reported too.
    """
    gateway_addresses = {address for interface in interfaces for address in interface.addresses}
    # The warnings about the inventory belong to gate 0.7.
    problems: list[str | Unknown] = [
        *combine_findings(check_network_settings_consistent(cluster), ())
    ]
    for host_routes in (*node_routes, gateway_routes):
        problems += _check_overlapping_routes(host_routes, gateway_addresses, cluster)
    for host, _, lookups in node_routes:
        for monitor, lookup in lookups.items():
            if isinstance(lookup, Unknown):
                problems.append(lookup)
            elif isinstance(lookup, NoRoute):
                problems.append(
                    _build_route_finding(host, f"has no route to {monitor}", lookup.reason)
                )
            elif lookup.gateway not in gateway_addresses:
                problems.append(
                    _build_route_finding(
                        host, f"does not route {monitor} through {gateway_routes.host}", lookup
                    )
                )
    return collect_findings(problems)


def _check_overlapping_routes(
    host_routes: HostRoutes, gateway_addresses: Collection[IPv4Address], cluster: Cluster
) -> Problems:
    """Yield a problem for each route that claims a part of the Ceph network for another path."""
    if isinstance(host_routes.table, Unknown):
        yield host_routes.table
        return
    network = require_ceph_network(cluster)
    ceph_device = require_ceph(cluster).gateway_interface
    is_gateway = host_routes.host == require_gateway(cluster).name
    routes = [
        route
        for route in host_routes.table
        if not route.is_default and route.network.overlaps(network)
    ]
    # F1 itself gives the gateway a route to exactly this network.
    has_exact_route = is_gateway or any(route.network == network for route in routes)
    for route in routes:
        is_ceph_link = is_gateway and route.network == network and route.device == ceph_device
        if is_ceph_link or route.gateway in gateway_addresses:
            continue
        # A wider network on a link is a real overlap, because it may have hosts in Ceph's range.
        if (
            has_exact_route
            and route.network.prefixlen < network.prefixlen
            and not route.is_connected
        ):
            message = f"a wider route covers {network}, and applies whenever Ceph's route is absent"
            yield Finding(message, where=host_routes.host, details=[str(route)], level=Level.WARN)
        else:
            yield _build_route_finding(
                host_routes.host, f"has a route that overlaps {network}", route
            )


def _build_route_finding(host: str, observed: str, detail: object) -> Finding:
    """Build a finding about a host's routes, with the command that lists them as its hint."""
    return Finding(
        f"{host} {observed}",
        where=host,
        details=[str(detail)],
        hint=Diagnose(f"on {host}: ip -4 route"),
    )
