"""ping and nc, answered by the model's network (captures: net.out)."""

import asyncio
import re

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Link
from rke2_acceptance.lab.model.world import Door
from rke2_acceptance.lab.subjects.ceph.network import inside
from rke2_acceptance.lab.tools.call import INVALID, Call, UsageError

SYN_PATIENCE = 127.0
"""Seconds for which the kernel repeats a lost SYN."""
REASONS = {
    Door.REFUSED: "Connection refused",
    Door.NO_ROUTE: "No route to host",
    Door.DROPPED: "Connection timed out",
}


async def ping(call: Call) -> int:
    """`ping -c N [-W S] [-i S] [-s SIZE] [-M do] ADDRESS`, without waiting between packets."""
    usage = INVALID + "\nUsage\n  ping [options] <destination>\n"
    options = call.options("-n -q -4 -O", "-c -W -w -i -s -M -I", usage, 2)
    if len(options.rest) != 1:
        raise UsageError("ping: usage error: Destination address required")
    world, target = call.world, options.rest[0]
    if not re.fullmatch(r"[0-9.]+", target):
        return call.fail(f"ping: {target}: Name or service not known", 2)
    count, size = int(options.get("-c") or 1), int(options.get("-s") or 56)

    def statistics(received: int, last: str = "", *, errors: bool = False) -> int:
        call.say("", f"--- {target} ping statistics ---")
        call.write(f"{count} packets transmitted, {received} received, ")
        call.write(f"+{count} errors, " if errors else "")
        share = 100 * (count - received) / count
        call.say(f"{share:.6g}% packet loss, time {1001 * (count - 1)}ms", last)
        return 0 if received else 1

    call.say(f"PING {target} ({target}) {size}({size + 28}) bytes of data.")
    if options.get("-M") == "do" and size > 1472:
        call.complain("\n".join(["ping: local error: message too long, mtu=1500"] * count))
        return statistics(0, errors=True)
    host = call.host if target.startswith("127.") else world.owner_of(target, call.host)
    alive = host is not None and (host is call.host or host.link is Link.UP)
    # Who finds that nobody is there: the host itself on its own link, the gateway behind it.
    finder, absent, ttl = call.host.machine, host is None, 64
    if inside(target):
        alive = world.ceph_lan.passes(world, call.host, target)
        finder, absent, ttl = world.layout.gateway, world.ceph_lan.off(target), 63
    if absent and "-q" not in options:
        for index in range(1, count + 1):
            call.say(f"From {finder.address} icmp_seq={index} Destination Host Unreachable")
        return statistics(0, "pipe 3", errors=True)
    lost = world.ping_lost if target == layout.VIP else 0
    if not alive or lost >= count:
        return statistics(0)
    times = [0.31 + 0.05 * (index % 3) for index in range(count - lost)]
    for index, time in enumerate([] if "-q" in options else times, 1 + lost):
        call.say(f"{size + 8} bytes from {target}: icmp_seq={index} ttl={ttl} time={time:.3f} ms")
    spread = f"{min(times):.3f}/{sum(times) / len(times):.3f}/{max(times):.3f}"
    return statistics(len(times), f"rtt min/avg/max/mdev = {spread}/0.041 ms")


async def nc(call: Call) -> int:
    """OpenBSD's `nc -z [-v] [-w S] ADDRESS PORT`; every text is on stderr."""
    options = call.options("-z -v -n -4", "-w", INVALID)
    if len(options.rest) != 2 or "-z" not in options:
        raise UsageError("usage: nc [-46CDdFhklNnrStUuvZz] [destination] [port]")
    address, port = options.rest
    door = call.world.connect(call.host, address, int(port)).door
    text = f"{call.name}: connect to {address} port {port} (tcp) "
    if door is Door.OPEN:
        text = f"Connection to {address} {port} port [tcp/*] succeeded!"
    elif door is Door.DROPPED:
        await asyncio.sleep(float(options.get("-w") or SYN_PATIENCE))
        text += "timed out: Operation now in progress"
    else:
        text += f"failed: {REASONS[door]}"
    if "-v" in options:
        call.complain(text)
    return 0 if door is Door.OPEN else 1
