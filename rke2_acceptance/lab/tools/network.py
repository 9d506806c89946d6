"""ping and nc on the simulated network (captures: net.out)."""

import asyncio

from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.world import TcpOutcome
from rke2_acceptance.lab.tools.call import INVALID_OPTION_TEMPLATE, Invocation, UsageError

SYN_TIMEOUT_SECONDS = 127.0
"""How long the kernel retransmits a lost SYN, in seconds."""
CONNECT_ERROR_MESSAGES = {
    TcpOutcome.REFUSED: "Connection refused",
    TcpOutcome.NO_ROUTE: "No route to host",
    TcpOutcome.DROPPED: "Connection timed out",
}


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
