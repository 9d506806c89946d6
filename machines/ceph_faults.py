"""Faults in the routing to Ceph: on the gateway, on the monitor and in the diagnostic tools."""

from typing import Final

from machines import gateway, network, topology
from machines.container import Container
from machines.fault import Fault

_GATEWAY, _MONITOR = Container(topology.GATEWAY), Container(topology.MONITOR)
_NODES: Final = tuple(Container(machine) for machine in topology.NODES)
_NODE_WITH_OVERLAP: Final = Container(topology.CONTROL_PLANES[2])
_NODE_WITHOUT_TOOLS: Final = Container(topology.WORKERS[1])
_NETWORK_SCRIPT: Final = "/usr/local/lib/machines-lab/network"
_OVERLAPPING_NETWORK: Final = "192.168.104.0/21"
_MONITOR_LAN_INTERFACE: Final = ("eth1", "10.72.0.110/23")
_TOOLS_TO_HIDE: Final = (
    (_NODE_WITHOUT_TOOLS, "/usr/bin/traceroute"),
    (_NODE_WITHOUT_TOOLS, "/usr/bin/nc"),
    (_GATEWAY, "/usr/bin/arping"),
)
_BLOCK_PORTS_RULESET: Final = """
table inet shut {
    chain input {
        type filter hook input priority filter; policy accept;
        tcp dport 3300 reject with tcp reset
        tcp dport 6789 drop
    }
}
"""


def _remove_forward_rule() -> None:
    """Remove the gateway's nftables rules for traffic that leaves toward Ceph."""
    rules = gateway.render_ruleset(route_to_ceph=True).splitlines(keepends=True)
    remaining = [line for line in rules if f'oifname "{topology.CEPH_INTERFACE}"' not in line]
    _GATEWAY.check_output("nft", "-f", "-", stdin="".join(remaining))


def _masquerade_everywhere() -> None:
    """Make the gateway masquerade node traffic on every interface, including the Ceph one."""
    rule = ("ip", "wetopi_nat", "postrouting", "ip", "saddr", str(topology.NODE_LAN), "masquerade")
    _GATEWAY.check_output("nft", "add", "rule", *rule)


def _restore_ruleset(_: str) -> None:
    """Reload the gateway's complete nftables ruleset, which forwards traffic to Ceph."""
    gateway.apply_ceph_ruleset()


def _lower_mtu() -> None:
    """Lower the MTU of the gateway's Ceph interface to 1400."""
    _GATEWAY.check_output("ip", "link", "set", topology.CEPH_INTERFACE, "mtu", "1400")


def _restore_mtu(_: str) -> None:
    """Reset the MTU of the gateway's Ceph interface to 1500, and flush the route caches."""
    _GATEWAY.check_output("ip", "link", "set", topology.CEPH_INTERFACE, "mtu", "1500")
    for node in _NODES:
        # A node caches the path MTU for ten minutes.
        node.check_output("ip", "route", "flush", "cache")


def _remove_gateway_address() -> None:
    """Remove all IP addresses from the gateway's Ceph interface."""
    _GATEWAY.check_output("ip", "addr", "flush", "dev", topology.CEPH_INTERFACE)


def _reconfigure_gateway(_: str) -> None:
    """Configure the gateway's routing to the Ceph network again."""
    gateway.configure_ceph_routing()


def _add_duplicate_address() -> None:
    """Give the monitor the gateway's address in the Ceph network."""
    _MONITOR.check_output("ip", "addr", "add", str(topology.CEPH_GATEWAY), "dev", "eth0")


def _remove_duplicate_address(_: str) -> None:
    """Remove the gateway's IP address from the Ceph monitor, and restore its network."""
    _MONITOR.check_output("ip", "addr", "del", str(topology.CEPH_GATEWAY), "dev", "eth0")
    _MONITOR.check_output(_NETWORK_SCRIPT)


def _block_monitor_ports() -> None:
    """Load nftables rules on the Ceph monitor that block its ports."""
    _MONITOR.check_output("nft", "-f", "-", stdin=_BLOCK_PORTS_RULESET)


def _unblock_monitor_ports(_: str) -> None:
    """Remove all nftables rules from the Ceph monitor."""
    _MONITOR.check_output("nft", "flush", "ruleset")


def _remove_return_route() -> None:
    """Delete the Ceph monitor's route back to the nodes' network."""
    _MONITOR.check_output("ip", "route", "del", str(topology.NODE_LAN))


def _restore_routes(_: str) -> None:
    """Restore the Ceph monitor's routes by running its network setup script again."""
    _MONITOR.check_output(_NETWORK_SCRIPT)


def _add_asymmetric_route() -> None:
    """Route the monitor's replies to the gateway's interface in the node LAN."""
    interface, address = _MONITOR_LAN_INTERFACE
    network.attach_interface(_MONITOR.init_pid, interface, network.LAN_BRIDGE)
    # Otherwise its ARP requests would carry its address in the Ceph network as the source, and the
    # gateway would not even reply to those.
    _MONITOR.check_output("sysctl", "-q", "-w", f"net.ipv4.conf.{interface}.arp_announce=2")
    _MONITOR.check_output("ip", "addr", "add", address, "dev", interface, "noprefixroute")
    _MONITOR.check_output("ip", "link", "set", interface, "up")
    next_hop = ("via", str(topology.GATEWAY.address), "dev", interface, "onlink")
    source = ("src", str(topology.MONITOR.address))
    _MONITOR.check_output("ip", "route", "replace", str(topology.NODE_LAN), *next_hop, *source)


def _remove_asymmetric_route(_: str) -> None:
    """Delete the Ceph monitor's direct link to the nodes' network, and restore its routes."""
    _MONITOR.run(["ip", "link", "del", _MONITOR_LAN_INTERFACE[0]])
    _MONITOR.check_output(_NETWORK_SCRIPT)


def _add_overlapping_route() -> None:
    """Add a route on one node that overlaps the Ceph network."""
    _NODE_WITH_OVERLAP.check_output("ip", "route", "add", _OVERLAPPING_NETWORK, "dev", "eth0")


def _remove_overlapping_route(_: str) -> None:
    """Delete the node's route that overlaps the Ceph network."""
    _NODE_WITH_OVERLAP.check_output("ip", "route", "del", _OVERLAPPING_NETWORK)


def _hide_tools() -> None:
    """Rename traceroute and nc on one worker, and arping on the gateway."""
    for container, path in _TOOLS_TO_HIDE:
        container.check_output("mv", path, f"{path}.away")


def _restore_tools(_: str) -> None:
    """Move the diagnostic programs that were hidden back to their original paths."""
    for container, path in _TOOLS_TO_HIDE:
        container.check_output("sh", "-c", f"[ ! -e {path}.away ] || mv {path}.away {path}")


FAULTS: Final = (
    Fault(
        "ceph-rule-missing",
        "the gateway has no rule that forwards node traffic to the Ceph network",
        _remove_forward_rule,
        _restore_ruleset,
        phase=topology.Phase.F,
    ),
    Fault(
        "nat-everywhere",
        "the gateway also masquerades node traffic to the Ceph network",
        _masquerade_everywhere,
        _restore_ruleset,
        phase=topology.Phase.F,
    ),
    Fault(
        "ceph-mtu-lowered",
        "the MTU towards the Ceph network is only 1400 bytes",
        _lower_mtu,
        _restore_mtu,
        phase=topology.Phase.F,
    ),
    Fault(
        "ceph-leg-bare",
        "the gateway's Ceph interface has lost its address",
        _remove_gateway_address,
        _reconfigure_gateway,
        phase=topology.Phase.F,
    ),
    Fault(
        "ceph-address-claimed",
        "another machine has the gateway's address in the Ceph network",
        _add_duplicate_address,
        _remove_duplicate_address,
        phase=topology.Phase.F,
    ),
    Fault(
        "monitor-ports-shut",
        "the monitor refuses connections to 3300 and drops those to 6789",
        _block_monitor_ports,
        _unblock_monitor_ports,
        phase=topology.Phase.F,
    ),
    Fault(
        "return-route-missing",
        "the monitor has no route back to the nodes",
        _remove_return_route,
        _restore_routes,
        phase=topology.Phase.F,
    ),
    Fault(
        "answers-another-way",
        "the monitor's replies reach the gateway through the node LAN",
        _add_asymmetric_route,
        _remove_asymmetric_route,
        phase=topology.Phase.F,
    ),
    Fault(
        "ceph-route-overlaps",
        f"{_NODE_WITH_OVERLAP.machine.name} has a route that overlaps the Ceph network",
        _add_overlapping_route,
        _remove_overlapping_route,
        phase=topology.Phase.F,
    ),
    Fault(
        "tools-missing",
        f"{_NODE_WITHOUT_TOOLS.machine.name} has neither traceroute nor nc, and the gateway has no "
        f"arping, so the suite must use other tools",
        _hide_tools,
        _restore_tools,
        phase=topology.Phase.F,
    ),
)
