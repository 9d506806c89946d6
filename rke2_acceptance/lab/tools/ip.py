"""iproute2's `ip addr` and `ip route`, text and JSON (captures: net.out, ka.out)."""

from ipaddress import ip_interface
from typing import Any

from rke2_acceptance.lab.components.ceph import network as ceph_lan
from rke2_acceptance.lab.components.program_helpers import format_compact_json
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host, InterfaceAddress
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError

_INFINITE_LIFETIMES = {"valid_life_time": 4294967295, "preferred_life_time": 4294967295}
_ETHERNET_PROPERTIES = ("BROADCAST,MULTICAST,UP,LOWER_UP", 1500, "fq_codel", "UP")
_INTERFACES = {
    "lo": (1, "LOOPBACK,UP,LOWER_UP", 65536, "noqueue", "UNKNOWN"),
    "eth0": (2, *_ETHERNET_PROPERTIES),
    ceph_lan.WAN_INTERFACE: (3, *_ETHERNET_PROPERTIES),
    ceph_lan.CEPH_INTERFACE: (4, *_ETHERNET_PROPERTIES),
    "cilium_host": (4, "BROADCAST,MULTICAST,NOARP,UP,LOWER_UP", 1500, "noqueue", "UP"),
}


def list_host_addresses(world: World, host: Host) -> list[InterfaceAddress]:
    """Every IPv4 address on the host, loopback and its own first, the VIP among the others."""
    found = [
        InterfaceAddress("127.0.0.1", 8, "lo"),
        InterfaceAddress(host.machine.address, layout.VIP_PREFIX_LENGTH),
    ]
    if world.has_vip(host):
        found.append(InterfaceAddress(layout.VIP, layout.VIP_PREFIX_LENGTH))
    found += host.addresses
    if ceph_lan.is_gateway(host):
        found.append(InterfaceAddress("203.0.113.31", 24, ceph_lan.WAN_INTERFACE))
        if world.ceph_lan.has_interface:
            found.append(
                InterfaceAddress(world.ceph_lan.gateway_address, 20, ceph_lan.CEPH_INTERFACE)
            )
    if world.phase.has_reached(Phase.E) and host.processes:
        node = world.objects.get("Node", "", host.name)
        if node:
            network = node["spec"]["podCIDR"].partition("/")[0]
            found.append(InterfaceAddress(network.rpartition(".")[0] + ".117", 32, "cilium_host"))
    return found


async def ip(call: Invocation) -> None:
    """`ip [-4] [-j] [-o] [-br] addr [show] [[dev] NAME]`, `ip route [show|get] [ADDRESS]`."""
    refuse = 'Option "{flag}" is unknown, try "ip -help".'
    options = call.parse_options("-4 -j|-json -o|-oneline -br|-brief -d -s -p", "", refuse, 255)
    family, *words = options.positional or [""]
    if family and "address".startswith(family):
        found, lines = _list_interfaces(call, words), _format_interface
    elif family and "route".startswith(family):
        found, lines = _list_routes(call, words), _format_route
    else:
        raise UsageError(f'Object "{family}" is unknown, try "ip help".')
    if "-j" in options and not call.rc:
        call.print_lines(format_compact_json(found))
    else:
        call.print_lines(*(line for each in found for line in lines(each, options)))


def _list_interfaces(call: Invocation, arguments: list[str]) -> list[dict[str, Any]]:
    wanted = next(
        (word for word in arguments if word not in ("show", "list", "ls", "s", "dev")), None
    )
    found, addresses = [], list_host_addresses(call.world, call.host)
    for name, row in _INTERFACES.items():
        index, flags, mtu, qdisc, state = row
        if name == ceph_lan.CEPH_INTERFACE and call.world.ceph_lan.unplugged:
            flags, state = "NO-CARRIER,BROADCAST,MULTICAST,UP", "DOWN"
        own = [each for each in addresses if each.interface == name]
        if own and wanted in (None, name):
            link = {"ifindex": index, "ifname": name, "flags": flags.split(","), "mtu": mtu}
            link |= {"qdisc": qdisc, "operstate": state, "group": "default", "txqlen": 1000}
            found.append(link | {"addr_info": _build_address_info(own)})
    if not found:
        call.fail(f'Device "{wanted}" does not exist.')
    return found


def _build_address_info(addresses: list[InterfaceAddress]) -> list[dict[str, Any]]:
    """A later address in a network that is already there is secondary."""
    found, networks = [], set()
    for each in addresses:
        network = ip_interface(f"{each.address}/{each.prefix}").network
        info = {"family": "inet", "local": each.address, "prefixlen": each.prefix}
        if each.prefix < 32 and network not in networks and each.interface == "eth0":
            info["broadcast"] = layout.LAN_BROADCAST
        info["scope"] = "host" if each.interface == "lo" else "global"
        if each.prefix < 32 and network in networks:
            info["secondary"] = True
        networks.add(network)
        found.append({**info, "label": each.interface, **_INFINITE_LIFETIMES})
    return found


def _format_interface(link: dict[str, Any], options: ParsedOptions, /) -> list[str]:
    name, state = link["ifname"], link["operstate"]
    if "-br" in options:
        listed = "".join(f"{each['local']}/{each['prefixlen']} " for each in link["addr_info"])
        return [f"{name:<17}{state:<15}{listed}"]
    lines = []
    for each in link["addr_info"]:
        broadcast = f" brd {each['broadcast']}" if "broadcast" in each else ""
        scope = each["scope"] + (" secondary" if "secondary" in each else "")
        lines.append(
            f"    inet {each['local']}/{each['prefixlen']}{broadcast} scope {scope} {name}\n"
            "       valid_lft forever preferred_lft forever"
        )
    head = f"{link['ifindex']}: {name}"
    if "-o" in options:
        return [head + line.replace("\n", "\\") for line in lines]
    head += f": <{','.join(link['flags'])}> mtu {link['mtu']} qdisc {link['qdisc']}"
    return [f"{head} state {state} group default qlen 1000", *lines]


def _list_routes(call: Invocation, arguments: list[str]) -> list[dict[str, Any]]:
    verb, *wanted = arguments or ["show"]
    if verb == "get" and wanted:
        return [
            ceph_lan.get_route(call.world, call.host, wanted[0], 0 if call.user == "root" else 1000)
        ]
    if verb not in ("show", "list", "ls") or wanted[1:]:
        raise UsageError(f'Command "{" ".join(arguments)}" is unknown, try "ip route help".', 255)
    routes = ceph_lan.list_routes(call.world, call.host)
    return [each for each in routes if not wanted or each["dst"] == wanted[0]]


def _format_route(route: dict[str, Any], _options: ParsedOptions, /) -> list[str]:
    names = {"gateway": "via", "dev": "dev", "protocol": "proto", "scope": "scope"}
    names |= {"prefsrc": "src", "uid": "uid"}
    words = [f"{word} {route[key]}" for key, word in names.items() if key in route]
    return [" ".join([route["dst"], *words, ""]), *(["    cache "] if "cache" in route else [])]
