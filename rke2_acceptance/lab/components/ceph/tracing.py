"""traceroute and tracepath into the Ceph network (captures: ceph-way.out)."""

from rke2_acceptance.lab.components.ceph.network import is_ceph_address, is_gateway
from rke2_acceptance.lab.tools.call import UNRECOGNIZED_OPTION_TEMPLATE, Invocation, UsageError


async def traceroute(call: Invocation) -> int:
    """`traceroute -n [-N AT_ONCE] [-w S] [-q N] [-m HOPS] ADDRESS`, of Linux."""
    options = call.parse_options("-n", "-N -w -q -m", UNRECOGNIZED_OPTION_TEMPLATE)
    target = _parse_target(call, options.positional)
    most, probes = int(options.get("-m") or 30), int(options.get("-q") or 3)
    call.print_lines(f"traceroute to {target} ({target}), {most} hops max, 60 byte packets")
    times = "  ".join(f"0.{203 + 11 * number} ms" for number in range(probes))
    refused = "  ".join(f"1047.{894 - 26 * number} ms !H" for number in range(probes))
    silent = " ".join("*" for _ in range(probes))
    rows, refusal = _trace_hops(call, target, most)
    for number, address in enumerate(rows, 1):
        told = refused if number - 1 == refusal else times
        call.print_lines(f"{number:2}  {address}  {told}" if address else f"{number:2}  {silent}")
    return 0


async def tracepath(call: Invocation) -> int:
    """`tracepath -n [-m HOPS] ADDRESS`, of iputils."""
    options = call.parse_options("-n", "-m", UNRECOGNIZED_OPTION_TEMPLATE)
    target, most = _parse_target(call, options.positional), int(options.get("-m") or 30)
    rows, refusal = _trace_hops(call, target, most)
    call.print_lines(f" 1?: [LOCALHOST]{'':22}pmtu 1500")
    # The first hop is asked once more, when the MTU of the way is known.
    for number, address in [(1, rows[0]), *enumerate(rows, 1)]:
        if number - 1 == refusal:
            # Its refusal comes late, while the hop before is still waited for.
            call.print_lines(f"{number - 1:2}:  {address:<52}3061.868ms !H")
        elif address:
            reached = "reached" if address == target else ""
            call.print_lines(f"{number:2}:  {address:<52}  0.{99 + 24 * number:03}ms {reached}")
        else:
            call.print_lines(f"{number:2}:  no reply")
    if rows[-1] == target:
        call.print_lines(f"     Resume: pmtu 1500 hops {len(rows)} back {len(rows)} ")
    else:
        if refusal is None:
            call.print_lines("     Too many hops: pmtu 1500")
        call.print_lines("     Resume: pmtu 1500 ")
    return 0


def _parse_target(call: Invocation, arguments: list[str]) -> str:
    (target,) = arguments
    if not is_ceph_address(target):
        raise UsageError(f"{call.name}: the lab knows ways into the Ceph network only: {target}")
    return target


def _trace_hops(call: Invocation, target: str, max_hops: int) -> tuple[list[str], int | None]:
    """Who answers at each hop, nobody where it is empty, and which row is a router's refusal."""
    lan, gateway = call.world.ceph_lan, call.world.layout.gateway.address
    hops = [] if is_gateway(call.host) else [gateway]
    if lan.can_reach_monitor(call.world, call.host, target):
        return [*hops, target], None
    if lan.is_monitor_powered_off(target) and hops:
        # Nobody answers the gateway's ARP: it says so, after a second.
        return [gateway, "", gateway], 2
    return [*hops, *[""] * (max_hops - len(hops))], None
