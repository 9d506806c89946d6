"""Exactly the right control plane holds the VIP: the best whose own API is ready (B.3, C.3)."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Annotated, Any, Literal

from msgspec import Meta

from rke2_acceptance.components.nodes.api import (
    Readyz,
    build_local_readyz_command,
    read_local_readyz,
)
from rke2_acceptance.components.nodes.rke2 import AppliedServers, Rke2
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding, Findings, Wait, combine_findings
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.queries.host.units import format_unit_hint
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.queries.settling import WaitPolicy, check_consistently

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.inventory.cluster import Cluster


class _Address(JsonModel, frozen=True):
    family: Literal["inet"]
    local: IPv4Address
    prefixlen: Annotated[int, Meta(ge=0, le=32)]


class _Link(JsonModel, frozen=True, rename=None):
    ifname: str
    addr_info: list[_Address]


@dataclass(frozen=True, slots=True)
class InterfaceAddress:
    """One IPv4 address on one interface."""

    interface: str
    address: IPv4Address
    prefix: int

    def __str__(self) -> str:
        return f"{self.address}/{self.prefix} on {sanitize(self.interface, 80)}"


@dataclass(frozen=True, slots=True)
class NodeVipStatus:
    """Where a control plane has the VIP's address, with any prefix; and its own API."""

    node: str
    vip: tuple[InterfaceAddress, ...] | Unknown
    readyz: Readyz | Unknown


@dataclass(frozen=True, slots=True)
class VipStatus:
    """Every control plane's part, in inventory order, and where RKE2 is applied."""

    nodes: tuple[NodeVipStatus, ...]
    applied: AppliedServers

    @property
    def holders(self) -> tuple[str, ...]:
        """The control planes known to have the address."""
        return tuple(e.node for e in self.nodes if isinstance(e.vip, tuple) and e.vip)


class Vip(Observer):
    """The VIP."""

    @query
    def status(self) -> Query[VipStatus]:
        """Addresses and own API of every control plane; a silent one is `Unknown`, never empty."""
        each = tuple(self._query_node_status(node.name) for node in self.cluster.control_planes)
        applied, standings = yield self.observer_for(Rke2).applied_servers.subquery(), each
        return VipStatus(standings, applied)

    @query
    def worker_addresses(self) -> Query[dict[str, tuple[InterfaceAddress, ...] | Unknown]]:
        """Where each worker has it; none may."""
        return dict(
            (
                yield {
                    n.name: or_unknown(self._query_vip_addresses(n.name))
                    for n in self.cluster.workers
                }
            )
        )

    def _query_node_status(self, node: str) -> Query[NodeVipStatus]:
        held, readyz = yield (
            or_unknown(self._query_vip_addresses(node)),
            build_local_readyz_command(self.cluster, node),
        )
        return NodeVipStatus(node, held, value_or_unknown(lambda: read_local_readyz(readyz)))

    def _query_vip_addresses(self, node: str) -> Query[tuple[InterfaceAddress, ...]]:
        answer = yield self.command_on(node, "ip -j -4 addr show")
        held = parse_stdout(require_success(answer), parse_interface_addresses)
        return tuple(each for each in held if each.address == self.cluster.network.vip)


def parse_interface_addresses(text: str) -> tuple[InterfaceAddress, ...]:
    """`ip -j -4 addr show`: filtered-out links are empty, and a running host has an address."""
    links = [convert_json(each, _Link) for each in as_json(list[dict[str, Any]])(text) if each]
    held = [InterfaceAddress(e.ifname, a.local, a.prefixlen) for e in links for a in e.addr_info]
    if not held:
        raise ParseError("not one address")
    return tuple(held)


def format_vip_locations(status: VipStatus) -> list[str]:
    """Where the VIP was seen, with prefix and interface, and who could not be asked."""
    return [
        f"{each.node}: {where}"
        for each in status.nodes
        for where in (("unknown",) if isinstance(each.vip, Unknown) else each.vip)
    ]


def check_vip_on_preferred_server(status: VipStatus, cluster: Cluster) -> Findings:
    """One control plane has the VIP, and it is the highest-priority one whose API is ready."""
    vip, unknown = cluster.network.vip, list_unknown_reasons(*(each.vip for each in status.nodes))
    priority = {node.name: node.vip_priority or 0 for node in cluster.control_planes}
    unready = {each.node: _get_unready_reason(each, status.applied) for each in status.nodes}
    best = max(
        (name for name in unready if not unready[name]), key=priority.__getitem__, default=""
    )
    if len(status.holders) > 1:
        return (_build_multiple_holders_finding(status, best, cluster),)
    if not status.holders:
        look = format_unit_hint(best or "each control plane", "keepalived")
        nobody = Finding(f"no control plane holds the VIP {vip}", expected="1 must", hint=look)
        return combine_findings([] if unknown else [nobody], unknown)
    (holder,), found = status.holders, []
    holds = f"{holder} holds the VIP {vip}"
    if isinstance(why := unready[holder], str) and why:
        seen, look = (
            f"{holds} while its own API is not ready",
            format_unit_hint(holder, "keepalived"),
        )
        found.append(Finding(seen, where=holder, details=[why], hint=look))
    better = [name for name in unready if priority[name] > priority[holder]]
    if best in better:
        rows = [
            f"{holder}  priority {priority[holder]}",
            f"{best}  priority {priority[best]}, API ready",
        ]
        look = format_unit_hint(best, "keepalived")
        found.append(
            Finding(holds, where=holder, expected=f"must be {best}", details=rows, hint=look)
        )
    return combine_findings(
        found, unknown + list_unknown_reasons(*(unready[name] for name in (*better, holder)))
    )


def _build_multiple_holders_finding(
    status: VipStatus, preferred_node: str, cluster: Cluster
) -> Finding:
    rows = []
    for each in status.nodes:
        priority = cluster.node(each.node).vip_priority
        place = "must not be here"
        if each.node == preferred_node:
            place = f"belongs here (priority {priority}, API ready)"
        elif isinstance(each.readyz, Unknown):
            place = f"priority {priority}, API not known"
        if isinstance(each.vip, Unknown):
            rows.append(f"{each.node}  not known")
        else:
            rows += [f"{each.node}  {held}   {place}" for held in each.vip]
    seen = f"{len(status.holders)} nodes hold the VIP {cluster.network.vip}"
    look = format_unit_hint(
        ", ".join(name for name in status.holders if name != preferred_node), "keepalived"
    )
    return Finding(
        seen, where=", ".join(status.holders), expected="must be 1", details=rows, hint=look
    )


def _get_unready_reason(node_status: NodeVipStatus, applied: AppliedServers) -> str | Unknown:
    """Empty if its API is ready; where RKE2 is not applied none can be."""
    if not isinstance(node_status.readyz, Unknown):
        return "" if node_status.readyz.ready else str(node_status.readyz)
    if node_status.node in applied:
        return node_status.readyz
    reason = applied.get_unknown_reason(node_status.node)
    return Unknown(reason) if reason else "RKE2 is not applied there"


def check_no_worker_has_vip(
    addresses_by_worker: Mapping[str, tuple[InterfaceAddress, ...] | Unknown],
) -> Findings:
    """None of those that answered has the address."""
    return tuple(
        Finding(f"{name}, a worker, has the VIP {held[0]}", where=name, hint=f"on {name}: ip addr")
        for name, held in addresses_by_worker.items()
        if not isinstance(held, Unknown) and held
    )


def check_vip_stable(vip: Vip, wait: Wait, record: Callable[[str, object], None]) -> Findings:
    """No worker has the address as well, and its holder keeps it for as long as it is watched."""
    cluster, first, workers = vip.cluster, ", ".join(vip.status().holders), vip.worker_addresses()
    # Before phase D a worker may be switched off; then it holds nothing.
    if silent := [name for name, held in workers.items() if isinstance(held, Unknown)]:
        record("workers not asked for the VIP", silent)

    def changed() -> Findings:
        holding = vip.status.refresh()
        now, look = ", ".join(holding.holders), format_unit_hint(first, "keepalived")
        moved = Finding(f"the VIP moved from {first} to {now}", where=first, hint=look)
        return check_vip_on_preferred_server(holding, cluster) or (() if now == first else (moved,))

    lag = WaitPolicy("vip", cluster.limits.vip_holds, cluster.limits.vip_poll)
    return check_no_worker_has_vip(workers) or check_consistently(
        changed, wait, lag, "the VIP has stayed where it is"
    )
