"""Configures the gateway as the `nat_gateway` role does, with or without Ceph routing (F1)."""

import json
from typing import Final

from machines import network, topology
from machines.container import Container

NFTABLES_CONF_PATH: Final = "/etc/nftables.conf"
_SYSCTL_CONF_PATH: Final = "/etc/sysctl.d/60-natgw.conf"
_GATEWAY: Final = Container(topology.GATEWAY)


def write_gateway_boot_files() -> None:
    """Write the gateway's forwarding, filter and NAT configuration, without Ceph routing."""
    _GATEWAY.write_file(NFTABLES_CONF_PATH, render_ruleset(route_to_ceph=False), mode=0o755)
    _GATEWAY.write_file(_SYSCTL_CONF_PATH, render_sysctls())


def attach_ceph_interface() -> None:
    """Add the third network interface to the running gateway, as `tofu apply` does in F0.

    Raises:
        LabError: The gateway is not running, or already has the interface.
    """
    network.attach_interface(_GATEWAY.init_pid, topology.CEPH_INTERFACE, network.CEPH_BRIDGE)


def configure_ceph_routing() -> None:
    """Configure the Ceph interface and its rules, as bootstrap.yml does once routing is on.

    Raises:
        LabError: A command failed on the gateway.
    """
    _GATEWAY.check_output(
        "ip",
        "addr",
        "replace",
        str(topology.CEPH_GATEWAY),
        "brd",
        "+",
        "dev",
        topology.CEPH_INTERFACE,
    )
    _GATEWAY.check_output("ip", "link", "set", topology.CEPH_INTERFACE, "mtu", "1500", "up")
    apply_ceph_ruleset()


def apply_ceph_ruleset() -> None:
    """Write and load the nftables rules that include Ceph routing.

    Raises:
        LabError: nft rejected the rules.
    """
    _GATEWAY.write_file(NFTABLES_CONF_PATH, render_ruleset(route_to_ceph=True), mode=0o755)
    _GATEWAY.check_output("nft", "-f", NFTABLES_CONF_PATH)


def check_ceph_interface_address() -> list[str]:
    """Return a problem unless the Ceph interface is up and has only its allocated address."""
    result = _GATEWAY.run(["ip", "-j", "-4", "addr", "show", "dev", topology.CEPH_INTERFACE, "up"])
    addresses = [
        f"{address['local']}/{address['prefixlen']}"
        for link in json.loads(result.stdout or "[]")
        for address in link.get("addr_info", [])
    ]
    if addresses != [str(topology.CEPH_GATEWAY)]:
        return [
            (
                f"{topology.GATEWAY.name}: {topology.CEPH_INTERFACE} has "
                f"{', '.join(addresses) or 'no address'}"
            )
        ]
    return []


def render_sysctls() -> str:
    """Return the sysctl settings for forwarding and strict reverse-path filtering (F1.d)."""
    return (
        "net.ipv4.ip_forward = 1\n"
        "net.ipv4.conf.all.rp_filter = 1\n"
        "net.ipv4.conf.default.rp_filter = 1\n"
    )


def render_ruleset(*, route_to_ceph: bool) -> str:
    """Return nftables.conf, which masquerades the nodes and optionally routes them to Ceph."""
    networks, rules = "", ""
    if route_to_ceph:
        networks = f"""
    set ceph_net {{
        type ipv4_addr
        flags interval
        elements = {{ {topology.CEPH_LAN} }}
    }}
"""
        rules = f"""
        iifname "eth0" oifname "{topology.CEPH_INTERFACE}" ip saddr {topology.NODE_LAN} ip daddr @ceph_net accept
        iifname "{topology.CEPH_INTERFACE}" oifname "eth0" ip saddr @ceph_net ip daddr {topology.NODE_LAN} accept\
"""  # noqa: E501 each nftables rule is one line
    return f"""flush ruleset

table inet wetopi_filter {{{networks}
    chain forward {{
        type filter hook forward priority filter; policy drop;
        ct state established,related accept
        iifname "eth0" oifname "eth1" ip saddr {topology.NODE_LAN} accept{rules}
    }}
}}

table ip wetopi_nat {{
    chain postrouting {{
        type nat hook postrouting priority srcnat; policy accept;
        ip saddr {topology.NODE_LAN} oifname "eth1" masquerade
    }}
}}
"""
