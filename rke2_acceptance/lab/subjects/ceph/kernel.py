"""sysctl and arping, as far as phase F asks (captures: net.out, ceph-way.out)."""

import re

from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.ceph.network import LEG, WAN, is_gateway
from rke2_acceptance.lab.tools.call import UNRECOGNIZED, Call, UsageError

_NAMES = "TcpExt: SyncookiesSent SyncookiesRecv IPReversePathFilter TCPOrigDataSent"


async def sysctl(call: Call) -> int:
    """`sysctl [-n] net.ipv4.conf.NAME.rp_filter …`."""
    options = call.options("-n", "", UNRECOGNIZED)
    rc, values = 0, {"all": 1, "default": 1, "lo": 0, "eth0": 1}
    if is_gateway(call.host):
        values |= {WAN: 1} | ({LEG: 1} if call.world.ceph_lan.leg else {})
    for key in options.rest:
        if not (name := re.fullmatch(r"net\.ipv4\.conf\.(.*)\.rp_filter", key)):
            raise UsageError(f"sysctl: the lab does not know {key}")
        if (value := values.get(name[1])) is not None:
            call.say(str(value) if "-n" in options else f"{key} = {value}")
        else:
            path = f"/proc/sys/net/ipv4/conf/{name[1]}/rp_filter"
            rc = call.fail(f"sysctl: cannot stat {path}: No such file or directory")
    return rc


def netstat(world: World, host: Host) -> bytes:
    """`/proc/net/netstat` in part."""
    if is_gateway(host):
        world.ceph_lan.filtered += world.ceph_lan.strangers
    dropped = world.ceph_lan.filtered if is_gateway(host) else 0
    return f"{_NAMES}\nTcpExt: 0 0 {dropped} 81230\nIpExt: InNoRoutes\nIpExt: 0\n".encode()


async def arping(call: Call) -> int:
    """`arping -D -c N -w S -I INTERFACE ADDRESS`, of iputils or busybox: does anybody have it?"""
    options = call.options("-D", "-c -w -I", "arping: unrecognized option '{flag}'", 2)
    lan, address, device = call.world.ceph_lan, options.rest[-1], options.get("-I")
    applet = call.name == "busybox"
    if call.user != "root":
        return call.fail("arping: socket: Operation not permitted", 1 if applet else 2)
    if device != LEG or not is_gateway(call.host) or not lan.leg:
        why = "interface {} not found: No such device" if applet else "Device {} not available."
        return call.fail(f"arping: {why.format(device)}", 2)
    monitors = dict.fromkeys(lan.monitors.keys() - lan.silent, "bc:24:11:00:00:10")
    owner = lan.linked and {lan.source: lan.claimed, **monitors}.get(address)
    sent, got = (1, 1) if owner else (options.get("-c") or 1, 0)
    call.say(f"ARPING {address} from 0.0.0.0 {LEG}")
    if owner:
        shown = f"[{owner}]" if applet else f"[{owner.upper()}] "
        call.say(f"Unicast reply from {address} {shown} 0.731ms")
    if applet:
        call.say(f"Sent {sent} probe(s) (0 broadcast(s))")
        call.say(f"Received {got} response(s) (0 request(s), 0 broadcast(s))")
    else:
        call.say(f"Sent {sent} probes ({sent} broadcast(s))\nReceived {got} response(s)")
    return got
