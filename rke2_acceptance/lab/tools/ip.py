"""iproute2's `ip addr` and `ip route`, text and JSON (captures: net.out, ka.out)."""

from ipaddress import ip_interface
from typing import Any

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Address, Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.ceph import network as ceph_lan
from rke2_acceptance.lab.subjects.imitation import compact
from rke2_acceptance.lab.tools.call import Call, Options, UsageError

_FOREVER = {"valid_life_time": 4294967295, "preferred_life_time": 4294967295}
_ETHERNET = ("BROADCAST,MULTICAST,UP,LOWER_UP", 1500, "fq_codel", "UP")
_INTERFACES = {
    "lo": (1, "LOOPBACK,UP,LOWER_UP", 65536, "noqueue", "UNKNOWN"),
    "eth0": (2, *_ETHERNET),
    ceph_lan.WAN: (3, *_ETHERNET),
    ceph_lan.LEG: (4, *_ETHERNET),
    "cilium_host": (4, "BROADCAST,MULTICAST,NOARP,UP,LOWER_UP", 1500, "noqueue", "UP"),
}


def addresses_of(world: World, host: Host) -> list[Address]:
    """Every IPv4 address on the host, loopback and its own first, the VIP among the others."""
    found = [Address("127.0.0.1", 8, "lo"), Address(host.machine.address, layout.VIP_PREFIX)]
    if world.holds_vip(host):
        found.append(Address(layout.VIP, layout.VIP_PREFIX))
    found += host.addresses
    if ceph_lan.is_gateway(host):
        found.append(Address("203.0.113.31", 24, ceph_lan.WAN))
        if world.ceph_lan.leg:
            found.append(Address(world.ceph_lan.source, 20, ceph_lan.LEG))
    if world.phase.reached(Phase.E) and host.processes:
        node = world.objects.get("Node", "", host.name)
        if node:
            network = node["spec"]["podCIDR"].partition("/")[0]
            found.append(Address(network.rpartition(".")[0] + ".117", 32, "cilium_host"))
    return found


async def ip(call: Call) -> None:
    """`ip [-4] [-j] [-o] [-br] addr [show] [[dev] NAME]`, `ip route [show|get] [ADDRESS]`."""
    refuse = 'Option "{flag}" is unknown, try "ip -help".'
    options = call.options("-4 -j|-json -o|-oneline -br|-brief -d -s -p", "", refuse, 255)
    family, *words = options.rest or [""]
    if family and "address".startswith(family):
        found, lines = _interfaces(call, words), _interface_lines
    elif family and "route".startswith(family):
        found, lines = _routes(call, words), _route_lines
    else:
        raise UsageError(f'Object "{family}" is unknown, try "ip help".')
    if "-j" in options and not call.rc:
        call.say(compact(found))
    else:
        call.say(*(line for each in found for line in lines(each, options)))


def _interfaces(call: Call, words: list[str]) -> list[dict[str, Any]]:
    wanted = next((word for word in words if word not in ("show", "list", "ls", "s", "dev")), None)
    found, addresses = [], addresses_of(call.world, call.host)
    for name, row in _INTERFACES.items():
        index, flags, mtu, qdisc, state = row
        if name == ceph_lan.LEG and call.world.ceph_lan.unplugged:
            flags, state = "NO-CARRIER,BROADCAST,MULTICAST,UP", "DOWN"
        own = [each for each in addresses if each.interface == name]
        if own and wanted in (None, name):
            link = {"ifindex": index, "ifname": name, "flags": flags.split(","), "mtu": mtu}
            link |= {"qdisc": qdisc, "operstate": state, "group": "default", "txqlen": 1000}
            found.append(link | {"addr_info": _described(own)})
    if not found:
        call.fail(f'Device "{wanted}" does not exist.')
    return found


def _described(addresses: list[Address]) -> list[dict[str, Any]]:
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
        found.append({**info, "label": each.interface, **_FOREVER})
    return found


def _interface_lines(link: dict[str, Any], options: Options, /) -> list[str]:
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


def _routes(call: Call, words: list[str]) -> list[dict[str, Any]]:
    verb, *wanted = words or ["show"]
    if verb == "get" and wanted:
        return [ceph_lan.way(call.world, call.host, wanted[0], 0 if call.user == "root" else 1000)]
    if verb not in ("show", "list", "ls") or wanted[1:]:
        raise UsageError(f'Command "{" ".join(words)}" is unknown, try "ip route help".', 255)
    routes = ceph_lan.routes(call.world, call.host)
    return [each for each in routes if not wanted or each["dst"] == wanted[0]]


def _route_lines(route: dict[str, Any], _options: Options, /) -> list[str]:
    names = {"gateway": "via", "dev": "dev", "protocol": "proto", "scope": "scope"}
    names |= {"prefsrc": "src", "uid": "uid"}
    words = [f"{word} {route[key]}" for key, word in names.items() if key in route]
    return [" ".join([route["dst"], *words, ""]), *(["    cache "] if "cache" in route else [])]
