"""The network beyond the gateway: its leg there, its rules, and the monitors (runbook, F1)."""

from __future__ import annotations

from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host, Link
from rke2_acceptance.lab.model.layout import Part
from rke2_acceptance.lab.model.phase import Phase

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import Object
    from rke2_acceptance.lab.model.world import World


NETWORK = IPv4Network("192.168.96.0/20")
MONITOR = "192.168.96.10"
LEG = "eth2"
WAN = "eth1"
ADDRESS = "192.168.96.31"
PORTS = (3300, 6789)


@dataclass(slots=True)
class CephLan:
    """What is true of it."""

    flipped: bool = False  # the reviewed line switches the gateway's Ceph routing on
    leg: bool = False  # the gateway has its third NIC, with its address
    unplugged: bool = False  # that NIC is up, and has no link
    source: str = ADDRESS  # the gateway's address on it
    monitors: dict[str, set[int]] = field(default_factory=lambda: {MONITOR: set(PORTS)})  # ports
    silent: set[str] = field(default_factory=set)  # monitors that are switched off
    returns: bool = True  # the Ceph side has a route back to the nodes
    forward_out: bool = True  # the gateway's accept rule for the way there
    forward_back: bool = True  # and for the way back
    elements: list[str] = field(default_factory=lambda: [str(NETWORK)])  # of the set `ceph_net`
    nat_everywhere: bool = False  # there is a masquerade rule for every interface
    filtered: int = 0  # packets that the gateway's reverse-path filter has dropped
    filters: bool = False  # every packet from the monitors is dropped so
    strangers: int = 0  # how many others it drops between two looks at that count
    claimed: str = ""  # hardware address of another machine that has the gateway's address

    @classmethod
    def at(cls, phase: Phase) -> CephLan:
        """What the runbook has made of it by that phase."""
        made = phase.reached(Phase.F)
        return cls(flipped=made, leg=made)

    def off(self, target: str) -> bool:
        """Whether nobody is at that address, as the gateway finds on its leg."""
        return self.linked and self.forward_out and target in self.silent

    @property
    def linked(self) -> bool:
        """Whether anything passes the leg."""
        return self.leg and not self.unplugged

    def passes(self, world: World, source: Host, target: str) -> bool:
        """Whether packets reach the monitor at that address, and its answers come back."""
        if target not in self.monitors or target in self.silent:
            return False
        # What comes back is accepted as established, whatever the rules say of the way back.
        if not (self.linked and self.returns and self.forward_out):
            return False
        gateway = world.hosts[world.layout.gateway.name]
        if self.filters:
            self.filtered += 1
            return False
        return source is gateway or gateway.link is Link.UP


def inside(address: str) -> bool:
    """Whether an address is one of the Ceph network."""
    return IPv4Address(address) in NETWORK


def is_gateway(host: Host) -> bool:
    """Whether that machine is the gateway."""
    return host.machine.part is Part.GATEWAY


def routes(world: World, host: Host) -> list[dict[str, object]]:
    """The main table as `ip -j -4 route` lists it."""
    lan, link = world.ceph_lan, {"protocol": "kernel", "scope": "link"}
    via, device = (
        ("203.0.113.1", WAN) if is_gateway(host) else (world.layout.gateway.address, "eth0")
    )
    own = host.machine.address
    rows: list[dict[str, object]] = [
        {"dst": "default", "gateway": via, "dev": device, "protocol": "static", "flags": []},
        {"dst": layout.NODE_LAN, "dev": "eth0", **link, "prefsrc": own, "flags": []},
    ]
    if is_gateway(host) and lan.leg:
        down = [] if lan.linked else ["linkdown"]
        rows.append({"dst": str(NETWORK), "dev": LEG, **link, "prefsrc": lan.source, "flags": down})
    return rows


def way(world: World, host: Host, target: str, uid: int) -> dict[str, object]:
    """The way to an address as `ip -j route get` tells it."""
    default, *connected = routes(world, host)
    default["prefsrc"] = "203.0.113.31" if is_gateway(host) else host.machine.address
    route = next((r for r in connected if IPv4Address(target) in IPv4Network(r["dst"])), default)
    hop: Object = {key: route[key] for key in ("gateway", "dev", "prefsrc") if key in route}
    return {"dst": target, **hop, "flags": [], "uid": uid, "cache": []}
