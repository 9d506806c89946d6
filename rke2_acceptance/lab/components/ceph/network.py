"""The gateway's Ceph interface, its forwarding rules and the monitors (runbook, F1)."""

from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network

from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.phase import Phase
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.model.world import World

CEPH_NETWORK = IPv4Network("192.168.96.0/20")
MONITOR_ADDRESS = "192.168.96.10"
CEPH_INTERFACE = "eth2"
WAN_INTERFACE = "eth1"
GATEWAY_CEPH_ADDRESS = "192.168.96.31"
MONITOR_PORTS = (3300, 6789)
OSD_PORTS = (6800, 6801)


@dataclass(slots=True)
class CephLan:
    """The state of the Ceph network and of the gateway's connection to it."""

    # A second address of the gateway in the node LAN, through which the nodes route.
    second_lan_address: str = ""
    # Whether the gateway has its third NIC, with an address.
    has_interface: bool = False
    # Whether that NIC is up but has no link.
    unplugged: bool = False
    # The gateway's address on the Ceph network.
    gateway_address: str = GATEWAY_CEPH_ADDRESS
    # The network of the nodes, whose traffic the gateway forwards.
    node_network: str = "10.72.0.0/23"
    # The open ports of each monitor, by address.
    monitor_ports: dict[str, set[int]] = field(
        default_factory=lambda: {MONITOR_ADDRESS: set(MONITOR_PORTS)}
    )
    powered_off_monitors: set[str] = field(default_factory=set)
    # The addresses of the hosts that run one OSD each, and of those whose firewall blocks it.
    osd_hosts: tuple[str, ...] = ("192.168.96.21", "192.168.96.22", "192.168.96.23")
    blocked_osd_hosts: set[str] = field(default_factory=set)
    # Whether the Ceph network has a route back to the nodes.
    has_return_route: bool = True
    # Whether the gateway has the accept rule for traffic to Ceph.
    forward_out: bool = True
    # Whether it has the accept rule for traffic from Ceph.
    forward_back: bool = True
    # The elements of the nftables set `ceph_net`.
    nft_set_elements: list[str] = field(default_factory=lambda: [str(CEPH_NETWORK)])
    # Whether a masquerade rule applies to every interface.
    nat_everywhere: bool = False
    # The number of packets that the gateway's reverse-path filter has dropped.
    rp_filter_drops: int = 0
    # Whether that filter drops every packet from the monitors.
    rp_filter_blocks_monitors: bool = False
    # The number of unrelated packets that it drops between two reads of the counter.
    unrelated_drops_per_read: int = 0
    # The MAC address of another machine that uses the gateway's address.
    conflicting_mac: str = ""

    @classmethod
    def from_phase(cls, phase: Phase) -> CephLan:
        """Return the state that the runbook has produced by this phase."""
        return cls(has_interface=phase.has_reached(Phase.F))

    def is_monitor_powered_off(self, target: str) -> bool:
        """Return whether the gateway can tell that the monitor at this address is off."""
        return self.has_link and self.forward_out and target in self.powered_off_monitors

    @property
    def has_link(self) -> bool:
        """Return whether the gateway's Ceph interface can carry traffic."""
        return self.has_interface and not self.unplugged

    def list_open_ports(self, address: str) -> set[int]:
        """Return the ports on which a monitor or an OSD listens at this address."""
        osd_ports = OSD_PORTS if address in self.osd_hosts else ()
        return {*self.monitor_ports.get(address, ()), *osd_ports}

    def can_reach_monitor(self, world: World, source: Host, target: str) -> bool:
        """Return whether packets reach the Ceph host at this address and its replies return."""
        hosts = {*self.monitor_ports, *self.osd_hosts}
        if target not in hosts - self.powered_off_monitors - self.blocked_osd_hosts:
            return False
        gateway = world.hosts[world.layout.gateway.name] if world.layout.gateway else source
        # Replies are accepted as established traffic, even without the rule for traffic from Ceph.
        is_routed = self.has_return_route and self.forward_out
        is_on_link = source.machine == world.layout.gateway
        if not (self.has_link and (is_routed or is_on_link)):
            return False
        if self.rp_filter_blocks_monitors:
            self.rp_filter_drops += 1
            return False
        return source is gateway or gateway.link is LinkState.UP


def is_ceph_address(address: str) -> bool:
    """Return whether the text is an address in the Ceph network."""
    try:
        return IPv4Address(address) in CEPH_NETWORK
    except ValueError:
        return False


def is_gateway(host: Host) -> bool:
    """Return whether the host is the gateway."""
    return host.machine.role is MachineRole.GATEWAY


def get_router_address(world: World, host: Host) -> str:
    """Return the address of the gateway, or else the first address of the host's subnet."""
    if world.layout.gateway:
        return world.layout.gateway.address
    return str(world.layout.get_subnet(host.machine.address).network_address + 1)


def get_lan_interface(world: World, host: Host) -> str:
    """Return the host's interface in the node LAN. The gateway has two more, with fixed names."""
    name = world.layout.interface
    return "eth0" if is_gateway(host) and name in (WAN_INTERFACE, CEPH_INTERFACE) else name


def list_routes(world: World, host: Host) -> list[dict[str, object]]:
    """Return the host's main routing table as `ip -j -4 route` lists it."""
    lan, link = world.ceph_lan, {"protocol": "kernel", "scope": "link"}
    host_address = host.machine.address
    router = lan.second_lan_address or get_router_address(world, host)
    subnet = world.layout.get_subnet(host_address)
    interface = get_lan_interface(world, host)
    via, device = ("203.0.113.1", WAN_INTERFACE) if is_gateway(host) else (router, interface)
    rows: list[dict[str, object]] = [
        {"dst": "default", "gateway": via, "dev": device, "protocol": "static", "flags": []},
        {"dst": str(subnet), "dev": interface, **link, "prefsrc": host_address, "flags": []},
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
    """Return the route to an address as `ip -j route get` reports it."""
    default, *connected = list_routes(world, host)
    default["prefsrc"] = "203.0.113.31" if is_gateway(host) else host.machine.address
    route = next(
        (
            candidate
            for candidate in connected
            if IPv4Address(target) in IPv4Network(candidate["dst"])
        ),
        default,
    )
    hop: KubeObject = {key: route[key] for key in ("gateway", "dev", "prefsrc") if key in route}
    return {"dst": target, **hop, "flags": [], "uid": uid, "cache": []}
