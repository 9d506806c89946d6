"""The parts of sysctl and arping that phase F uses (captures: net.out, ceph-way.out)."""

import re

from rke2_acceptance.lab.components.ceph.network import (
    CEPH_INTERFACE,
    WAN_INTERFACE,
    get_lan_interface,
    is_gateway,
)
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import UNRECOGNIZED_OPTION_TEMPLATE, Invocation, UsageError

_NETSTAT_HEADER = "TcpExt: SyncookiesSent SyncookiesRecv IPReversePathFilter TCPOrigDataSent"


async def sysctl(call: Invocation) -> int:
    """Simulate `sysctl [-n] net.ipv4.conf.NAME.rp_filter …`."""
    options = call.parse_options("-n", "", UNRECOGNIZED_OPTION_TEMPLATE)
    interface = get_lan_interface(call.world, call.host).replace(".", "/")
    rc, values = 0, {"all": 1, "default": 1, "lo": 0, interface: 1}
    if is_gateway(call.host):
        values |= {WAN_INTERFACE: 1} | (
            {CEPH_INTERFACE: 1} if call.world.ceph_lan.has_interface else {}
        )
    for key in options.positional:
        if not (name := re.fullmatch(r"net\.ipv4\.conf\.(.*)\.rp_filter", key)):
            raise UsageError(f"sysctl: the lab does not support {key}")
        if (value := values.get(name[1])) is not None:
            call.print_lines(str(value) if "-n" in options else f"{key} = {value}")
        else:
            path = f"/proc/sys/net/ipv4/conf/{name[1]}/rp_filter"
            rc = call.fail(f"sysctl: cannot stat {path}: No such file or directory")
    return rc


def render_proc_netstat(world: World, host: Host) -> bytes:
    """Return an excerpt of `/proc/net/netstat` with the reverse-path filter's drop count."""
    if is_gateway(host):
        world.ceph_lan.rp_filter_drops += world.ceph_lan.unrelated_drops_per_read
    dropped = world.ceph_lan.rp_filter_drops if is_gateway(host) else 0
    return f"{_NETSTAT_HEADER}\nTcpExt: 0 0 {dropped} 81230\nIpExt: InNoRoutes\nIpExt: 0\n".encode()


async def arping(call: Invocation) -> int:
    """Simulate `arping -D -c N -w S -I INTERFACE ADDRESS` from iputils or busybox.

    The exit status is 1 if another machine has the address.
    """
    options = call.parse_options("-D", "-c -w -I", "arping: unrecognized option '{flag}'", 2)
    lan, address, device = call.world.ceph_lan, options.positional[-1], options.get("-I")
    applet = call.name == "busybox"
    if call.user != "root":
        return call.fail("arping: socket: Operation not permitted", 1 if applet else 2)
    if device != CEPH_INTERFACE or not is_gateway(call.host) or not lan.has_interface:
        message = "interface {} not found: No such device" if applet else "Device {} not available."
        return call.fail(f"arping: {message.format(device)}", 2)
    monitors = dict.fromkeys(
        lan.monitor_ports.keys() - lan.powered_off_monitors, "bc:24:11:00:00:10"
    )
    owner = lan.has_link and {lan.gateway_address: lan.conflicting_mac, **monitors}.get(address)
    sent, received = (1, 1) if owner else (options.get("-c") or 1, 0)
    call.print_lines(f"ARPING {address} from 0.0.0.0 {CEPH_INTERFACE}")
    if owner:
        mac_text = f"[{owner}]" if applet else f"[{owner.upper()}] "
        call.print_lines(f"Unicast reply from {address} {mac_text} 0.731ms")
    if applet:
        call.print_lines(f"Sent {sent} probe(s) (0 broadcast(s))")
        call.print_lines(f"Received {received} response(s) (0 request(s), 0 broadcast(s))")
    else:
        call.print_lines(
            f"Sent {sent} probes ({sent} broadcast(s))\nReceived {received} response(s)"
        )
    return received
