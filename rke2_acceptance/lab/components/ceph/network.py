"""The network beyond the gateway: its leg there, its rules, and the monitors (runbook, F1)."""

from __future__ import annotations

from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.phase import Phase

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.model.world import World


CEPH_NETWORK = IPv4Network("192.168.96.0/20")
MONITOR_ADDRESS = "192.168.96.10"
CEPH_INTERFACE = "eth2"
WAN_INTERFACE = "eth1"
GATEWAY_CEPH_ADDRESS = "192.168.96.31"
MONITOR_PORTS = (3300, 6789)


@dataclass(slots=True)
class CephLan:
    """What is true of it."""

    routing_enabled: bool = False  # the reviewed line switches the gateway's Ceph routing on
    has_interface: bool = False  # the gateway has its third NIC, with its address
    unplugged: bool = False  # that NIC is up, and has no link
    gateway_address: str = GATEWAY_CEPH_ADDRESS  # the gateway's address on it
    monitor_ports: dict[str, set[int]] = field(
        default_factory=lambda: {MONITOR_ADDRESS: set(MONITOR_PORTS)}
    )  # ports
    powered_off_monitors: set[str] = field(default_factory=set)  # monitors that are switched off
    has_return_route: bool = True  # the Ceph side has a route back to the nodes
    forward_out: bool = True  # the gateway's accept rule for the way there
    forward_back: bool = True  # and for the way back
    nft_set_elements: list[str] = field(
        default_factory=lambda: [str(CEPH_NETWORK)]
    )  # of the set `ceph_net`
    nat_everywhere: bool = False  # there is a masquerade rule for every interface
    rp_filter_drops: int = 0  # packets that the gateway's reverse-path filter has dropped
    rp_filter_blocks_monitors: bool = False  # every packet from the monitors is dropped so
    unrelated_drops_per_read: int = 0  # how many others it drops between two looks at that count
    conflicting_mac: str = ""  # hardware address of another machine that has the gateway's address

    @classmethod
    def from_phase(cls, phase: Phase) -> CephLan:
        """What the runbook has made of it by that phase."""
        made = phase.has_reached(Phase.F)
        return cls(routing_enabled=made, has_interface=made)

    def is_monitor_powered_off(self, target: str) -> bool:
        """Whether nobody is at that address, as the gateway finds on its leg."""
        return self.has_link and self.forward_out and target in self.powered_off_monitors

    @property
    def has_link(self) -> bool:
        """Whether anything passes the leg."""
        return self.has_interface and not self.unplugged

    def can_reach_monitor(self, world: World, source: Host, target: str) -> bool:
        """Whether packets reach the monitor at that address, and its answers come back."""
        if target not in self.monitor_ports or target in self.powered_off_monitors:
            return False
        # What comes back is accepted as established, whatever the rules say of the way back.
        if not (self.has_link and self.has_return_route and self.forward_out):
            return False
        gateway = world.hosts[world.layout.gateway.name]
        if self.rp_filter_blocks_monitors:
            self.rp_filter_drops += 1
            return False
        return source is gateway or gateway.link is LinkState.UP


def is_ceph_address(address: str) -> bool:
    """Whether an address is one of the Ceph network."""
    return IPv4Address(address) in CEPH_NETWORK


def is_gateway(host: Host) -> bool:
    """Whether that machine is the gateway."""
    return host.machine.role is MachineRole.GATEWAY


def list_routes(world: World, host: Host) -> list[dict[str, object]]:
    """The main table as `ip -j -4 route` lists it."""
    lan, link = world.ceph_lan, {"protocol": "kernel", "scope": "link"}
    via, device = (
        ("203.0.113.1", WAN_INTERFACE)
        if is_gateway(host)
        else (world.layout.gateway.address, "eth0")
    )
    own = host.machine.address
    rows: list[dict[str, object]] = [
        {"dst": "default", "gateway": via, "dev": device, "protocol": "static", "flags": []},
        {"dst": layout.NODE_LAN_CIDR, "dev": "eth0", **link, "prefsrc": own, "flags": []},
    ]
    if is_gateway(host) and lan.has_interface:
        down = [] if lan.has_link else ["linkdown"]
        rows.append(
            {
                "dst": str(CEPH_NETWORK),
                "dev": CEPH_INTERFACE,
                **link,
                "prefsrc": lan.gateway_address,
                "flags": down,
            }
        )
    return rows


def get_route(world: World, host: Host, target: str, uid: int) -> dict[str, object]:
    """The way to an address as `ip -j route get` tells it."""
    default, *connected = list_routes(world, host)
    default["prefsrc"] = "203.0.113.31" if is_gateway(host) else host.machine.address
    route = next((r for r in connected if IPv4Address(target) in IPv4Network(r["dst"])), default)
    hop: KubeObject = {key: route[key] for key in ("gateway", "dev", "prefsrc") if key in route}
    return {"dst": target, **hop, "flags": [], "uid": uid, "cache": []}
