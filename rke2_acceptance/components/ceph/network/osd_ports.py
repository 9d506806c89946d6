"""Checks that the gateway forwards the ports of Ceph's OSDs (F1.c).

A client only logs in at the monitors. It reads and writes at the OSDs, and waits without a timeout
for one that it cannot reach.
"""

import re
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from rke2_acceptance.cluster.queries.findings import NO_HINT, Finding, Fix, Level
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.ceph.inventory_keys import (
    list_storage_nodes,
    require_ceph,
    require_ceph_network,
    require_gateway,
    require_ipv4_address,
)
from rke2_acceptance.components.ceph.network.firewall import (
    OSD_PORTS,
    PacketVerdict,
    evaluate_connection,
)
from rke2_acceptance.components.ceph.network.nftables import Packet
from rke2_acceptance.components.ceph.network.routes import find_lan_interface
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.components.ceph.network.nftables import Ruleset
lazy from rke2_acceptance.components.ceph.network.routes import Interface

_PORTS_TEXT: Final = f"{OSD_PORTS[0]} to {OSD_PORTS[-1]}"


def check_osd_ports_forwarded(
    ruleset: Ruleset, interfaces: Sequence[Interface], cluster: Cluster
) -> tuple[Finding, ...]:
    """Return a failure if a worker can reach no OSD port, and a warning if only some are open."""
    gateway = require_gateway(cluster)
    network = require_ceph_network(cluster)
    lan_device = find_lan_interface(interfaces, gateway)
    ceph_device = require_ceph(cluster).gateway_interface
    ports, hosts = _choose_samples(ruleset, cluster)
    nodes_by_problem: dict[tuple[Level, str], list[str]] = defaultdict(list)
    for node in list_storage_nodes(cluster):
        source = IPv4Network(require_ipv4_address(node, cluster))
        packets = [Packet(source, network, lan_device, ceph_device, port) for port in ports]
        if problem := _find_problem(ruleset, packets, hosts):
            nodes_by_problem[problem].append(node.name)
    repair = Fix(
        f"in the role nat_gateway, accept TCP ports {_PORTS_TEXT} from the nodes to {network}, "
        "and the replies; then run bootstrap.yml"
    )
    return tuple(
        Finding(
            message,
            where=gateway.name,
            details=[f"ports {_PORTS_TEXT}, from {join_abbreviated(names)} to {network}"],
            identity=[f"{message}, from {name} to {network}" for name in names],
            level=level,
            hint=repair if level is Level.FAIL else NO_HINT,
        )
        for (level, message), names in nodes_by_problem.items()
    )


def _find_problem(
    ruleset: Ruleset, packets: Sequence[Packet], hosts: Sequence[IPv4Network]
) -> tuple[Level, str] | None:
    """Return the level and the message for one node, or None if all of its packets pass."""
    verdicts = {evaluate_connection(ruleset, packet) for packet in packets}
    if verdicts == {PacketVerdict.ACCEPTED}:
        return None
    # A rule for only the OSDs' own addresses is enough, although it does not cover the network.
    to_hosts = (packet._replace(destination=host) for packet in packets for host in hosts)
    # A drop rule that cannot be evaluated never opens a port that the other rules close.
    if all(
        evaluate_connection(ruleset, packet, skips_unclear_drops=True) is PacketVerdict.DROPPED
        for packet in to_hosts
    ):
        return Level.FAIL, "the gateway forwards no OSD port, so every volume would hang"
    if PacketVerdict.UNKNOWN in verdicts:
        return Level.WARN, "the OSD ports were not checked, because a rule cannot be evaluated"
    return Level.WARN, "the gateway forwards only some OSD ports, or only to some addresses"


def _choose_samples(ruleset: Ruleset, cluster: Cluster) -> tuple[list[int], list[IPv4Network]]:
    """Return the ports and the addresses to evaluate, which are those that the rules mention.

    A verdict can change only at such a port or just after it, so the others need no evaluation.
    """
    text = repr([(table.rules, table.sets, table.maps) for table in ruleset.tables.values()])
    numbers = {int(number) for number in re.findall(r"\b\d{4}\b", text)}
    ports = {OSD_PORTS[0], *numbers, *(number + 1 for number in numbers)}
    network = require_ceph_network(cluster)
    addresses = {network[0], network[-1], *require_ceph(cluster).monitors}
    for address in re.findall(r"\b\d+\.\d+\.\d+\.\d+\b", text):
        with suppress(ValueError):
            addresses.add(IPv4Address(address))
    hosts = [IPv4Network(address) for address in sorted(addresses) if address in network]
    return sorted(ports.intersection(OSD_PORTS)), hosts
