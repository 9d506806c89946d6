"""The gateway's leg is connected to the Ceph network (F1.gw), and no other route is (F1.f)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph,
    require_ceph_network,
    require_gateway,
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
from rke2_acceptance.queries.findings import Finding, Findings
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
    """The Ceph network is connected on the leg with the allocated source; the ways use it."""
    gateway, ceph, source = (
        require_gateway(cluster),
        require_ceph(cluster),
        routing.variables.address,
    )
    leg, lan = ceph.gateway_interface, find_lan_interface(interfaces, gateway)
    notes: list[str | Unknown] = [] if source else [f"{routing} sets no {ADDRESS_VARIABLE}"]
    notes += _check_connected_route(host_routes, require_ceph_network(cluster), leg, source)
    for monitor in ceph.monitors:
        notes += _check_direct_route(host_routes, monitor, leg, source)
    for node in cluster.nodes:
        notes += _check_direct_route(host_routes, node.address, lan, gateway.address)
    look = f"was bootstrap.yml run after the flip? On {gateway.name}: ip -4 route"
    return collect_findings(notes, where=gateway.name, hint=look)


def _check_connected_route(
    host_routes: HostRoutes, network: IPv4Network, device: str, source: IPv4Address | None
) -> Problems:
    if isinstance(host_routes.table, Unknown):
        yield host_routes.table
        return
    mine = [route for route in host_routes.table if route.network == network]
    if not mine:
        yield f"no connected route to {network}"
    for route in mine:
        faults = {
            f"not on {device}": route.device != device,
            "not connected": not route.is_connected,
            f"not from {source}": source not in {None, route.source},
            "on a link that is down": {"linkdown", "dead"} & set(route.flags),
        }
        if wrong := ", ".join(text for text, found in faults.items() if found):
            yield Finding(f"the route to {network} is {wrong}", details=[str(route)])


def _check_direct_route(
    host_routes: HostRoutes, target: IPv4Address, device: str, source: IPv4Address | None
) -> Problems:
    way = host_routes.lookups.get(target, NoRoute("not asked"))
    if isinstance(way, Unknown):
        yield way
    elif isinstance(way, NoRoute):
        yield f"no way to {target}: {way.reason}"
    elif not way.is_connected or way.device != device or source not in {None, way.source}:
        right = f"must be dev {device}" + (f" src {source}" if source else "")
        yield Finding(f"wrong way to {target}", expected=right, details=[str(way)])


def check_no_ceph_network_overlap(
    node_routes: Sequence[HostRoutes],
    gateway_routes: HostRoutes,
    interfaces: Sequence[Interface],
    cluster: Cluster,
) -> Findings:
    """The inventory's networks are disjoint, and no routing table says otherwise of Ceph's."""
    network, leg = require_ceph_network(cluster), require_ceph(cluster).gateway_interface
    owned = {address for each in interfaces for address in each.addresses}
    notes: list[str | Unknown] = [*check_network_settings_consistent(cluster)]
    for paths in (*node_routes, gateway_routes):
        if isinstance(paths.table, Unknown):
            notes.append(paths.table)
            continue
        notes += [
            _build_route_finding(paths.host, f"has a route that overlaps {network}", route)
            for route in paths.table
            if not route.is_default
            and route.network.overlaps(network)
            # The way through the gateway, and the gateway's own leg, are what F1 makes.
            and not (route.network.subnet_of(network) and route.gateway in owned)
            and not (paths is gateway_routes and route.network == network and route.device == leg)
        ]
    for host, _, ways in node_routes:
        for monitor, way in ways.items():
            if isinstance(way, Unknown):
                notes.append(way)
            elif isinstance(way, NoRoute):
                notes.append(_build_route_finding(host, f"has no way to {monitor}", way.reason))
            elif way.gateway not in owned:
                notes.append(
                    _build_route_finding(
                        host, f"does not route {monitor} through {gateway_routes.host}", way
                    )
                )
    return collect_findings(notes)


def _build_route_finding(host: str, observed: str, detail: object) -> Finding:
    return Finding(
        f"{host} {observed}", where=host, details=[str(detail)], hint=f"on {host}: ip -4 route"
    )
