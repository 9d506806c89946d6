"""Checks that the gateway is connected to the Ceph network (F1.gw) and no route overlaps (F1.f)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph,
    require_ceph_network,
    require_gateway,
    require_ipv4_address,
)
from rke2_acceptance.components.ceph.network.ceph_routing import ADDRESS_VARIABLE, RoutingConfig
from rke2_acceptance.components.ceph.network.routes import (
    HostRoutes,
    Interface,
    NoRoute,
    find_lan_interface,
)
from rke2_acceptance.components.ceph.problems import Problems, collect_findings
from rke2_acceptance.components.preconditions.group_variables import (
    check_network_settings_consistent,
)
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.queries.results import Unknown

if TYPE_CHECKING:
    from collections.abc import Sequence
    from ipaddress import IPv4Address, IPv4Network

    from rke2_acceptance.inventory.cluster import Cluster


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
        problems += _check_direct_route(host_routes, monitor, ceph_device, source)
    for node in cluster.nodes:
        problems += _check_direct_route(
            host_routes, require_ipv4_address(node, cluster), lan_device, gateway.address
        )
    hint = f"was bootstrap.yml run after routing was enabled? On {gateway.name}: ip -4 route"
    return collect_findings(problems, where=gateway.name, hint=Diagnose(hint))


def _check_connected_route(
    host_routes: HostRoutes, network: IPv4Network, device: str, source: IPv4Address | None
) -> Problems:
    """Yield a problem unless the network is connected on the device with that source address."""
    if isinstance(host_routes.table, Unknown):
        yield host_routes.table
        return
    routes = [route for route in host_routes.table if route.network == network]
    if not routes:
        yield f"no connected route to {network}"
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
    host_routes: HostRoutes, target: IPv4Address, device: str, source: IPv4Address | None
) -> Problems:
    """Yield a problem unless the target is reached directly, by that device and source."""
    route = host_routes.lookups.get(target, NoRoute("not queried"))
    if isinstance(route, Unknown):
        yield route
    elif isinstance(route, NoRoute):
        yield f"no route to {target}: {route.reason}"
    elif not route.is_connected or route.device != device or source not in {None, route.source}:
        expected = f"must be dev {device}" + (f" src {source}" if source else "")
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
    network, ceph_device = require_ceph_network(cluster), require_ceph(cluster).gateway_interface
    gateway_addresses = {address for interface in interfaces for address in interface.addresses}
    problems: list[str | Unknown] = [*check_network_settings_consistent(cluster)]
    for host_routes in (*node_routes, gateway_routes):
        if isinstance(host_routes.table, Unknown):
            problems.append(host_routes.table)
            continue
        problems += [
            _build_route_finding(host_routes.host, f"has a route that overlaps {network}", route)
            for route in host_routes.table
            if not route.is_default
            and route.network.overlaps(network)
            # F1 itself creates the routes through the gateway and on its Ceph interface.
            and not (route.network.subnet_of(network) and route.gateway in gateway_addresses)
            and not (
                host_routes is gateway_routes
                and route.network == network
                and route.device == ceph_device
            )
        ]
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


def _build_route_finding(host: str, observed: str, detail: object) -> Finding:
    """Build a finding about a host's routes, with the command that lists them as its hint."""
    return Finding(
        f"{host} {observed}",
        where=host,
        details=[str(detail)],
        hint=Diagnose(f"on {host}: ip -4 route"),
    )
