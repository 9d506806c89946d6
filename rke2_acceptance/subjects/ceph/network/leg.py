"""The gateway's leg is connected to the Ceph network (F1.gw), and no other route is (F1.f)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import Unknown
from rke2_acceptance.asking.findings import Finding, Findings
from rke2_acceptance.subjects.ceph.network.ceph_routing import ADDRESS, Flip
from rke2_acceptance.subjects.ceph.network.routes import Interface, NoRoute, Paths, lan_interface
from rke2_acceptance.subjects.ceph.notes import Notes, weigh
from rke2_acceptance.subjects.ceph.site import ceph_network, ceph_of, gateway_of
from rke2_acceptance.subjects.preconditions.group_variables import facts_agree

if TYPE_CHECKING:
    from collections.abc import Sequence
    from ipaddress import IPv4Address, IPv4Network

    from rke2_acceptance.inventory.cluster import Cluster


def way_is_right(
    paths: Paths, interfaces: Sequence[Interface], flip: Flip, cluster: Cluster
) -> Findings:
    """The Ceph network is connected on the leg with the allocated source; the ways use it."""
    gateway, ceph, source = gateway_of(cluster), ceph_of(cluster), flip.switch.address
    leg, lan = ceph.gateway_interface, lan_interface(interfaces, gateway)
    notes: list[str | Unknown] = [] if source else [f"{flip} sets no {ADDRESS}"]
    notes += _connected(paths, ceph_network(cluster), leg, source)
    for monitor in ceph.monitors:
        notes += _direct(paths, monitor, leg, source)
    for node in cluster.nodes:
        notes += _direct(paths, node.address, lan, gateway.address)
    look = f"was bootstrap.yml run after the flip? On {gateway.name}: ip -4 route"
    return weigh(notes, where=gateway.name, look=look)


def _connected(paths: Paths, network: IPv4Network, leg: str, source: IPv4Address | None) -> Notes:
    if isinstance(paths.table, Unknown):
        yield paths.table
        return
    mine = [route for route in paths.table if route.network == network]
    if not mine:
        yield f"no connected route to {network}"
    for route in mine:
        faults = {
            f"not on {leg}": route.device != leg,
            "not connected": not route.connected,
            f"not from {source}": source not in {None, route.source},
            "on a link that is down": {"linkdown", "dead"} & set(route.flags),
        }
        if wrong := ", ".join(text for text, found in faults.items() if found):
            yield Finding(f"the route to {network} is {wrong}", rows=[str(route)])


def _direct(paths: Paths, target: IPv4Address, device: str, source: IPv4Address | None) -> Notes:
    way = paths.ways.get(target, NoRoute("not asked"))
    if isinstance(way, Unknown):
        yield way
    elif isinstance(way, NoRoute):
        yield f"no way to {target}: {way.reason}"
    elif not way.connected or way.device != device or source not in {None, way.source}:
        right = f"must be dev {device}" + (f" src {source}" if source else "")
        yield Finding(f"wrong way to {target}", right=right, rows=[str(way)])


def networks_disjoint(
    nodes: Sequence[Paths], gateway: Paths, interfaces: Sequence[Interface], cluster: Cluster
) -> Findings:
    """The inventory's networks are disjoint, and no routing table says otherwise of Ceph's."""
    network, leg = ceph_network(cluster), ceph_of(cluster).gateway_interface
    owned = {address for each in interfaces for address in each.addresses}
    notes: list[str | Unknown] = [*facts_agree(cluster)]
    for paths in (*nodes, gateway):
        if isinstance(paths.table, Unknown):
            notes.append(paths.table)
            continue
        notes += [
            _on(paths.host, f"has a route that overlaps {network}", route)
            for route in paths.table
            if not route.default
            and route.network.overlaps(network)
            # The way through the gateway, and the gateway's own leg, are what F1 makes.
            and not (route.network.subnet_of(network) and route.gateway in owned)
            and not (paths is gateway and route.network == network and route.device == leg)
        ]
    for host, _, ways in nodes:
        for monitor, way in ways.items():
            if isinstance(way, Unknown):
                notes.append(way)
            elif isinstance(way, NoRoute):
                notes.append(_on(host, f"has no way to {monitor}", way.reason))
            elif way.gateway not in owned:
                notes.append(_on(host, f"does not route {monitor} through {gateway.host}", way))
    return weigh(notes)


def _on(host: str, seen: str, row: object) -> Finding:
    return Finding(f"{host} {seen}", where=host, rows=[str(row)], look=f"on {host}: ip -4 route")
