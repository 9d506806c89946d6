"""Phase F, the gateway's leg into the Ceph network (runbook, F0 and F1)."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any, NoReturn

from rke2_acceptance.asking.answers import known
from rke2_acceptance.asking.findings import all_of, require_none
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.ceph.network.address_claims import (
    Claimants,
    allocated_as_said,
    allocation,
    can_hear,
    unclaimed,
)
from rke2_acceptance.subjects.ceph.network.ceph_routing import (
    CephRouting,
    once_flipped,
    order_facts,
)
from rke2_acceptance.subjects.ceph.network.forwarding import accepts_both_ways
from rke2_acceptance.subjects.ceph.network.hops import Hops, through_the_gateway
from rke2_acceptance.subjects.ceph.network.leg import networks_disjoint, way_is_right
from rke2_acceptance.subjects.ceph.network.nat import nat_only_to_the_wan
from rke2_acceptance.subjects.ceph.network.ping import Pings, all_answer, largest_fit
from rke2_acceptance.subjects.ceph.network.rp_filter import (
    Kernels,
    filter_settings,
    nothing_filtered,
)
from rke2_acceptance.subjects.ceph.network.tcp_probe import TcpProbes, ports_open
from rke2_acceptance.subjects.ceph.tofu.changes import names_the_plan, told
from rke2_acceptance.subjects.ceph.tofu.new_nic import adds_one_nic
from rke2_acceptance.subjects.preconditions.checkout import clean_main

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from ipaddress import IPv4Address

    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.inventory.statements import Statement
    from rke2_acceptance.subjects.ceph.network.nftables import Rulesets
    from rke2_acceptance.subjects.ceph.network.routes import Interface, Routes
    from rke2_acceptance.subjects.ceph.tofu.plan import Plans
    from rke2_acceptance.subjects.preconditions.checkouts import Checkouts

    Record = Callable[[str, object], None]
    Fact = Callable[[str, str], Any]
    Held = Callable[[], Sequence[Mapping[str, Any]]]
    Blocked = Callable[[str], NoReturn]


@gate("F0.plan")
def test_the_plan_adds_one_nic(
    tofu: Plans, cluster: Cluster, fact: Fact, record: Record, checkouts: Checkouts
) -> None:
    """Runbook F0: ADD of exactly one NIC on wetopi-natgw01 and ZERO destroys; record the output.

    STOP: plan shows destroys or extra resource churn.
    """
    plan = tofu.saved()
    record("plan", told(plan, cluster))
    findings = adds_one_nic(plan, cluster, fact("F1.a", "allocation"))
    require_none(findings or clean_main(checkouts.of_the_plan(), cluster))


@gate("F0.apply")
def test_the_plan_was_applied(statement: Callable[[], Statement], fact: Fact) -> None:
    """Runbook F0: a human explicitly reviews the plan and runs the apply; evidence in the log.

    STOP: apply fails.
    """
    names_the_plan(statement(), fact("F0.plan", "plan"))


@gate("F1.a")
def test_the_address_is_allocated(
    *,
    statement: Callable[[], Statement],
    claimants: Claimants,
    held: Held,
    ceph_routing: CephRouting,
    cluster: Cluster,
    record: Record,
) -> None:
    """Runbook F1 (a): pick a free address in 192.168.96.0/20, check live allocations.

    STOP: not verified and recorded before the vars are flipped.
    """
    address, leg = allocation(statement(), cluster), claimants.leg()
    record("allocation", str(address))
    record("leg", str(leg) if leg else "none yet")
    findings = all_of(
        lambda: allocated_as_said(address, ceph_routing.seen()),
        lambda: _claimed(address, leg, claimants) if leg and leg.up else (),
    )
    require_none(findings)
    _record_order(ceph_routing, held, record)


def _record_order(ceph_routing: CephRouting, held: Held, record: Record) -> None:
    for name, value in order_facts(known(ceph_routing.seen), held(), int(time.time())).items():
        record(name, value)


def _claimed(address: IPv4Address, leg: Interface, claimants: Claimants) -> Findings:
    can_hear(leg)
    return unclaimed(claimants.of_address(address))


@gate("F1.b")
def test_the_return_route_has_an_owner(
    statement: Callable[[], Statement], ceph_routing: CephRouting, held: Held, record: Record
) -> None:
    """Runbook F1 (b): who installs the return route on the Ceph hosts; record the mechanism.

    STOP: not verified and recorded before the vars are flipped.
    """
    statement()
    _record_order(ceph_routing, held, record)


@gate("F1.nat")
def test_addresses_are_changed_towards_the_wan_only(
    *,
    rulesets: Rulesets,
    routes: Routes,
    cluster: Cluster,
    ceph_routing: CephRouting,
    held: Held,
    record: Record,
) -> None:
    """Runbook F1 (c): `nft list table ip wetopi_nat` still scopes NAT to oifname WAN only.

    STOP: not verified and recorded before the vars are flipped.
    """
    require_none(nat_only_to_the_wan(rulesets.of_gateway(), routes.of_gateway(), cluster))
    _record_order(ceph_routing, held, record)


@gate("F1.f")
def test_no_network_overlaps_cephs(
    routes: Routes, cluster: Cluster, ceph_routing: CephRouting, held: Held, record: Record
) -> None:
    """Runbook F1 (f): no CIDR overlap; `ip route get <ceph-host>` takes the gateway.

    STOP: not verified and recorded before the vars are flipped.
    """
    seen = (routes.of_nodes(), routes.of_gateway(), routes.interfaces())
    require_none(networks_disjoint(*seen, cluster))
    _record_order(ceph_routing, held, record)


@gate("F1.c")
def test_the_gateway_forwards_both_ways(
    *,
    ceph_routing: CephRouting,
    rulesets: Rulesets,
    routes: Routes,
    cluster: Cluster,
    blocked: Blocked,
    record: Record,
) -> None:
    """Runbook F1 (c): the forward chain shows the two ceph_net accept rules.

    STOP: firewall path not open in both directions.
    """
    once_flipped(ceph_routing.seen(), blocked, record)
    require_none(accepts_both_ways(rulesets.of_gateway(), routes.interfaces(), cluster))


@gate("F1.d")
def test_the_reverse_path_filter_drops_nothing(
    ceph_routing: CephRouting, kernels: Kernels, cluster: Cluster, blocked: Blocked, record: Record
) -> None:
    """Runbook F1 (d): rp_filter; asymmetric drops = missing gate b.

    STOP: asymmetric drops.
    """
    once_flipped(ceph_routing.seen(), blocked, record)
    filters, drops = kernels.filters(), kernels.drops()
    record("rp_filter", filter_settings(filters, drops, cluster))
    require_none(nothing_filtered(drops, filters, cluster))


@gate("F1.e")
def test_the_mtu_is_1500(
    ceph_routing: CephRouting, ping: Pings, cluster: Cluster, blocked: Blocked, record: Record
) -> None:
    """Runbook F1 (e): `ping -c 3 -M do -s 1472` passes, `-s 1473` fails.

    STOP: MTU probe failing.
    """
    once_flipped(ceph_routing.seen(), blocked, record)
    require_none(largest_fit(ping.sized(), cluster))


@gate("F1.gw")
def test_the_gateway_is_connected(
    ceph_routing: CephRouting, routes: Routes, cluster: Cluster, blocked: Blocked, record: Record
) -> None:
    """Runbook F1: 192.168.96.0/20 dev eth2 src <natgw_ceph_address>; the ways there and back.

    STOP: missing connected route, wrong next-hop.
    """
    flip = ceph_routing.seen()
    once_flipped(flip, blocked, record)
    require_none(way_is_right(routes.of_gateway(), routes.interfaces(), flip, cluster))


@gate("F1.ping")
def test_every_node_pings_every_monitor(
    ceph_routing: CephRouting, ping: Pings, cluster: Cluster, blocked: Blocked, record: Record
) -> None:
    """Runbook F1: `ping -c 3 192.168.96.10` → 0% loss.

    STOP: ping loss.
    """
    once_flipped(ceph_routing.seen(), blocked, record)
    require_none(all_answer(ping.plain(), cluster))


@gate("F1.trace")
def test_only_the_gateway_is_between(
    *,
    ceph_routing: CephRouting,
    hops: Hops,
    routes: Routes,
    cluster: Cluster,
    blocked: Blocked,
    record: Record,
) -> None:
    """Runbook F1: `traceroute -n 192.168.96.10` → one hop (gateway), then the mon host.

    STOP: wrong next-hop.
    """
    once_flipped(ceph_routing.seen(), blocked, record)
    ways, interfaces = routes.of_nodes(), routes.interfaces()
    require_none(through_the_gateway(hops.traced(), ways, interfaces, cluster))


@gate("F1.3300")
def test_msgr2_is_open(
    ceph_routing: CephRouting,
    tcp_probe: TcpProbes,
    cluster: Cluster,
    blocked: Blocked,
    record: Record,
) -> None:
    """Runbook F1: `nc -vz -w 3 192.168.96.10 3300` → msgr2 open.

    STOP: TCP 3300 closed.
    """
    once_flipped(ceph_routing.seen(), blocked, record)
    require_none(ports_open(tcp_probe.msgr2(), cluster))


@gate("F1.6789")
def test_msgr1_is_open(
    ceph_routing: CephRouting,
    tcp_probe: TcpProbes,
    cluster: Cluster,
    blocked: Blocked,
    record: Record,
) -> None:
    """Runbook F1: `nc -vz -w 3 192.168.96.10 6789` → msgr1 open.

    STOP: TCP 6789 closed.
    """
    once_flipped(ceph_routing.seen(), blocked, record)
    require_none(ports_open(tcp_probe.msgr1(), cluster))
