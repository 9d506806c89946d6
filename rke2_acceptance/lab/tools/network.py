"""ip, ping and nc on the simulated network (captures: net.out, ka.out)."""

import asyncio
from ipaddress import ip_interface
from typing import Any

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.cluster.networking import find_pod_by_address
from rke2_acceptance.lab.components.ceph import network as ceph_lan
from rke2_acceptance.lab.components.cilium.cilium import (
    find_health_endpoint_host,
    reaches_health_endpoint,
)
from rke2_acceptance.lab.components.network.state import POD_MTU
from rke2_acceptance.lab.model.host import Host, InterfaceAddress, LinkState
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import TcpOutcome, World
from rke2_acceptance.lab.tools.call import (
    INVALID_OPTION_TEMPLATE,
    Invocation,
    ParsedOptions,
    UsageError,
    format_compact_json,
)

_INFINITE_LIFETIMES = {"valid_life_time": 4294967295, "preferred_life_time": 4294967295}
_ETHERNET_PROPERTIES = ("BROADCAST,MULTICAST,UP,LOWER_UP", 1500, "fq_codel", "UP")
_INTERFACES = {
    "lo": (1, "LOOPBACK,UP,LOWER_UP", 65536, "noqueue", "UNKNOWN"),
    "eth0": (2, *_ETHERNET_PROPERTIES),
    ceph_lan.WAN_INTERFACE: (3, *_ETHERNET_PROPERTIES),
    ceph_lan.CEPH_INTERFACE: (4, *_ETHERNET_PROPERTIES),
    "cilium_host": (4, "BROADCAST,MULTICAST,NOARP,UP,LOWER_UP", 1500, "noqueue", "UP"),
}
_VXLAN_DEVICES = {
    Cni.CANAL: ("flannel.1", 8472),
    Cni.CILIUM: ("cilium_vxlan", 8472),
    Cni.CALICO: ("vxlan.calico", 4789),
    Cni.FLANNEL: ("flannel.4096", 4789),
}

SYN_TIMEOUT_SECONDS = 127.0
"""How long the kernel retransmits a lost SYN, in seconds."""
CONNECT_ERROR_MESSAGES = {
    TcpOutcome.REFUSED: "Connection refused",
    TcpOutcome.NO_ROUTE: "No route to host",
    TcpOutcome.DROPPED: "Connection timed out",
}


def list_host_addresses(world: World, host: Host) -> list[InterfaceAddress]:
    """Return all addresses of the host, starting with loopback and its primary address."""
    layout, addresses = world.layout, [InterfaceAddress("127.0.0.1", 8, "lo")]
    addresses += [
        InterfaceAddress(address, layout.get_subnet(address).prefixlen)
        for address in host.machine.ip_addresses
    ]
    if layout.vip and world.has_vip(host):
        # kube-vip adds the VIP as a host address.
        prefix = 32 if layout.has(Part.KUBE_VIP) else layout.vip_prefix_length
        addresses.append(InterfaceAddress(layout.vip, prefix))
    addresses += host.addresses
    if ceph_lan.is_gateway(host):
        addresses.append(InterfaceAddress("203.0.113.31", 24, ceph_lan.WAN_INTERFACE))
        if world.ceph_lan.has_interface:
            addresses.append(
                InterfaceAddress(world.ceph_lan.gateway_address, 20, ceph_lan.CEPH_INTERFACE)
            )
    if layout.has(Part.CILIUM) and world.phase.has_reached(Phase.E) and host.processes:
        node = world.objects.get("Node", "", host.name)
        if node:
            network = node["spec"]["podCIDR"].partition("/")[0]
            addresses.append(
                InterfaceAddress(network.rpartition(".")[0] + ".117", 32, "cilium_host")
            )
    return addresses


async def ip(call: Invocation) -> None:
    """Emulate `ip addr show`, `ip route show` and `ip route get`, and `ip -d -j link show`."""
    error_template = 'Option "{flag}" is unknown, try "ip -help".'
    options = call.parse_options(
        "-4 -6 -j|-json -o|-oneline -br|-brief -d -s -p", "", error_template, 255
    )
    family, *words = options.positional or [""]
    if family and "address".startswith(family):
        entries, format_entry = _list_interfaces(call, words, options), _format_interface
    elif family and "route".startswith(family):
        entries, format_entry = _list_routes(call, words), _format_route
    elif family == "link" and "-d" in options and "-j" in options:
        entries, format_entry = _list_links(call, options), _format_interface
    else:
        raise UsageError(f'Object "{family}" is unknown, try "ip help".')
    if "-j" in options and not call.rc:
        call.print_lines(format_compact_json(entries))
    else:
        call.print_lines(*(line for entry in entries for line in format_entry(entry, options)))


def _list_interfaces(
    call: Invocation, arguments: list[str], options: ParsedOptions
) -> list[dict[str, Any]]:
    """Return the network interfaces that `ip addr` lists for these arguments."""
    requested_name = next(
        (word for word in arguments if word not in ("show", "list", "ls", "s", "dev")), None
    )
    interfaces, addresses = [], list_host_addresses(call.world, call.host)
    addresses = [
        item for item in addresses if ("-4" if ":" in item.address else "-6") not in options
    ]
    for key, row in _INTERFACES.items():
        index, flags, mtu, qdisc, state = row
        name = ceph_lan.get_lan_interface(call.world, call.host) if key == "eth0" else key
        if key == ceph_lan.CEPH_INTERFACE and call.world.ceph_lan.unplugged:
            flags, state = "NO-CARRIER,BROADCAST,MULTICAST,UP", "DOWN"
        if key == "eth0":
            mtu = call.world.pod_network.mtus.get(call.host.name, mtu)
        link_addresses = [address for address in addresses if address.interface == key]
        if link_addresses and requested_name in (None, name):
            link = {"ifindex": index, "ifname": name, "flags": flags.split(","), "mtu": mtu}
            link |= {"qdisc": qdisc, "operstate": state, "group": "default", "txqlen": 1000}
            interfaces.append(link | {"addr_info": _build_address_info(name, link_addresses)})
    if requested_name and not interfaces:
        call.fail(f'Device "{requested_name}" does not exist.')
    return interfaces


def find_vxlan_device(call: Invocation) -> tuple[str, int] | None:
    """Return the name and the port of the network plugin's VXLAN device, if the host has one."""
    is_node = call.world.objects.peek("Node", "", call.host.name) is not None
    if not is_node or call.host.name in call.world.pod_network.nodes_without_tunnel:
        return None
    return _VXLAN_DEVICES.get(call.world.layout.cni)


def _match_pod_route(call: Invocation, address: str) -> dict[str, Any]:
    """Return the entry of the routing table that matches the address of another node's pod."""
    device = find_vxlan_device(call)
    if device is None or find_pod_by_address(call.world.objects, address) is None:
        return ceph_lan.list_routes(call.world, call.host)[0]
    subnet = ip_interface(f"{address}/{64 if ':' in address else 24}").network
    name = "cilium_host" if call.world.layout.cni is Cni.CILIUM else device[0]
    return {"dst": str(subnet), "gateway": str(subnet[0]), "dev": name, "flags": ["onlink"]}


def _list_links(call: Invocation, options: ParsedOptions) -> list[dict[str, Any]]:
    """Return the interfaces that `ip -d link` lists, with the network plugin's VXLAN device."""
    links = _list_interfaces(call, [], options)
    for link in links:
        del link["addr_info"]
    if device := find_vxlan_device(call):
        details = {"info_kind": "vxlan", "info_data": {"port": device[1]}}
        flags = ["BROADCAST", "MULTICAST", "UP", "LOWER_UP"]
        links.append(
            {"ifindex": 5, "ifname": device[0], "flags": flags, "mtu": POD_MTU, "linkinfo": details}
        )
    return links


def _build_address_info(label: str, addresses: list[InterfaceAddress]) -> list[dict[str, Any]]:
    """Return the `addr_info` entries. Later addresses in the same network are secondary."""
    entries, networks = [], set()
    for address in addresses:
        network = ip_interface(f"{address.address}/{address.prefix}").network
        family = "inet" if network.version == 4 else "inet6"
        info = {"family": family, "local": address.address, "prefixlen": address.prefix}
        if address.prefix < 32 and network not in networks and address.interface == "eth0":
            info["broadcast"] = str(network.broadcast_address)
        info["scope"] = "host" if address.interface == "lo" else "global"
        if address.prefix < 32 and network in networks:
            info["secondary"] = True
        networks.add(network)
        entries.append({**info, "label": label, **_INFINITE_LIFETIMES})
    return entries


def _format_interface(link: dict[str, Any], options: ParsedOptions, /) -> list[str]:
    """Return the lines that `ip addr` prints for one network interface."""
    name, state = link["ifname"], link["operstate"]
    if "-br" in options:
        listed = "".join(
            f"{address['local']}/{address['prefixlen']} " for address in link["addr_info"]
        )
        return [f"{name:<17}{state:<15}{listed}"]
    lines = []
    for address in link["addr_info"]:
        broadcast = f" brd {address['broadcast']}" if "broadcast" in address else ""
        scope = address["scope"] + (" secondary" if "secondary" in address else "")
        lines.append(
            f"    {address['family']} {address['local']}/{address['prefixlen']}{broadcast} "
            f"scope {scope} {name}\n"
            "       valid_lft forever preferred_lft forever"
        )
    head = f"{link['ifindex']}: {name}"
    if "-o" in options:
        return [head + line.replace("\n", "\\") for line in lines]
    head += f": <{','.join(link['flags'])}> mtu {link['mtu']} qdisc {link['qdisc']}"
    return [f"{head} state {state} group default qlen 1000", *lines]


def _list_routes(call: Invocation, arguments: list[str]) -> list[dict[str, Any]]:
    """Return the routes that `ip route show` or `ip route get` reports."""
    verb, *destinations = arguments or ["show"]
    if verb == "get" and destinations[:-1] == ["fibmatch"]:
        return [_match_pod_route(call, destinations[-1])]
    if verb == "get" and destinations:
        return [
            ceph_lan.get_route(
                call.world, call.host, destinations[0], 0 if call.user == "root" else 1000
            )
        ]
    if verb not in ("show", "list", "ls") or destinations[1:]:
        raise UsageError(f'Command "{" ".join(arguments)}" is unknown, try "ip route help".', 255)
    routes = ceph_lan.list_routes(call.world, call.host)
    if not call.host.has_default_route:
        routes = [route for route in routes if route["dst"] != "default"]
    return [route for route in routes if not destinations or route["dst"] == destinations[0]]


def _format_route(route: dict[str, Any], _options: ParsedOptions, /) -> list[str]:
    """Return the lines that `ip route` prints for one route."""
    names = {"gateway": "via", "dev": "dev", "protocol": "proto", "scope": "scope"}
    names |= {"prefsrc": "src", "uid": "uid"}
    words = [f"{word} {route[key]}" for key, word in names.items() if key in route]
    return [" ".join([route["dst"], *words, ""]), *(["    cache "] if "cache" in route else [])]


async def ping(call: Invocation) -> int:
    """Emulate `ping -c N [OPTIONS] ADDRESS`, without waiting between packets."""
    usage = INVALID_OPTION_TEMPLATE + "\nUsage\n  ping [options] <destination>\n"
    options = call.parse_options("-n -q -4 -6 -O", "-c -W -w -i -s -M -I", usage, 2)
    if len(options.positional) != 1:
        raise UsageError("ping: usage error: Destination address required")
    world, name = call.world, options.positional[0]
    if (target := world.resolve(name)) is None:
        return call.fail(f"ping: {name}: Name or service not known", 2)
    count, size = int(options.get("-c") or 1), int(options.get("-s") or 56)

    def statistics(received: int, last: str = "", *, errors: bool = False) -> int:
        call.print_lines("", f"--- {name} ping statistics ---")
        call.write(f"{count} packets transmitted, {received} received, ")
        call.write(f"+{count} errors, " if errors else "")
        share = 100 * (count - received) / count
        call.print_lines(f"{share:.6g}% packet loss, time {1001 * (count - 1)}ms", last)
        return 0 if received else 1

    call.print_lines(f"PING {name} ({target}) {size}({size + 28}) bytes of data.")
    if options.get("-M") == "do" and size > 1472:
        call.print_error("\n".join(["ping: local error: message too long, mtu=1500"] * count))
        return statistics(0, errors=True)
    host = world.find_host_by_address(target, call.host)
    alive = host is not None and (host is call.host or host.link is LinkState.UP)
    # The host itself reports an unreachable target on its own link, and the gateway reports one
    # beyond it.
    reporter, absent, ttl = call.host.machine, host is None, 64
    if host is None and world.is_on_ceph_network(target):
        alive = world.ceph_lan.can_reach_monitor(world, call.host, target)
        reporter, absent, ttl = (
            world.layout.gateway or reporter,
            world.ceph_lan.is_monitor_powered_off(target),
            63,
        )
    elif host is None and (node := find_health_endpoint_host(world, target)):
        alive, absent = reaches_health_endpoint(world, call.host, node), False
    if absent and "-q" not in options:
        for index in range(1, count + 1):
            call.print_lines(
                f"From {reporter.address} icmp_seq={index} Destination Host Unreachable"
            )
        return statistics(0, "pipe 3", errors=True)
    lost = world.lost_ping_count if target == world.layout.vip else 0
    if not alive or lost >= count:
        return statistics(0)
    times = [0.31 + 0.05 * (index % 3) for index in range(count - lost)]
    for index, time in enumerate([] if "-q" in options else times, 1 + lost):
        call.print_lines(
            f"{size + 8} bytes from {target}: icmp_seq={index} ttl={ttl} time={time:.3f} ms"
        )
    spread = f"{min(times):.3f}/{sum(times) / len(times):.3f}/{max(times):.3f}"
    return statistics(len(times), f"rtt min/avg/max/mdev = {spread}/0.041 ms")


async def nc(call: Invocation) -> int:
    """Emulate OpenBSD's `nc -z [-v] [-w S] ADDRESS PORT`, which prints only on stderr."""
    options = call.parse_options("-z -v -n -4", "-w", INVALID_OPTION_TEMPLATE)
    if len(options.positional) != 2 or "-z" not in options:
        raise UsageError("usage: nc [-46CDdFhklNnrStUuvZz] [destination] [port]")
    address, port = options.positional
    outcome = call.world.connect(call.host, address, int(port)).outcome
    text = f"{call.name}: connect to {address} port {port} (tcp) "
    if outcome is TcpOutcome.OPEN:
        text = f"Connection to {address} {port} port [tcp/*] succeeded!"
    elif outcome is TcpOutcome.DROPPED:
        await asyncio.sleep(float(options.get("-w") or SYN_TIMEOUT_SECONDS))
        text += "timed out: Operation now in progress"
    else:
        text += f"failed: {CONNECT_ERROR_MESSAGES[outcome]}"
    if "-v" in options:
        call.print_error(text)
    return 0 if outcome is TcpOutcome.OPEN else 1
