"""A simulation of traceroute and tracepath to the Ceph network (captures: ceph-way.out)."""

from rke2_acceptance.lab.components.ceph.network import (
    get_router_address,
    is_ceph_address,
    is_gateway,
)
from rke2_acceptance.lab.tools.call import UNRECOGNIZED_OPTION_TEMPLATE, Invocation, UsageError


async def traceroute(call: Invocation) -> int:
    """Simulate Linux's `traceroute -n [-N PARALLEL] [-w S] [-q N] [-m HOPS] ADDRESS`."""
    options = call.parse_options("-n", "-N -w -q -m", UNRECOGNIZED_OPTION_TEMPLATE)
    target = _parse_target(call, options.positional)
    max_hops, probes = int(options.get("-m") or 30), int(options.get("-q") or 3)
    call.print_lines(f"traceroute to {target} ({target}), {max_hops} hops max, 60 byte packets")
    times = "  ".join(f"0.{203 + 11 * number} ms" for number in range(probes))
    unreachable = "  ".join(f"1047.{894 - 26 * number} ms !H" for number in range(probes))
    silent = " ".join("*" for _ in range(probes))
    rows, unreachable_index = _trace_hops(call, target, max_hops)
    for number, address in enumerate(rows, 1):
        timings = unreachable if number - 1 == unreachable_index else times
        call.print_lines(
            f"{number:2}  {address}  {timings}" if address else f"{number:2}  {silent}"
        )
    return 0


async def tracepath(call: Invocation) -> int:
    """Simulate `tracepath -n [-m HOPS] ADDRESS` from iputils."""
    options = call.parse_options("-n", "-m", UNRECOGNIZED_OPTION_TEMPLATE)
    target, max_hops = _parse_target(call, options.positional), int(options.get("-m") or 30)
    rows, unreachable_index = _trace_hops(call, target, max_hops)
    call.print_lines(f" 1?: [LOCALHOST]{'':22}pmtu 1500")
    # The first hop is probed again once the path MTU is known.
    for number, address in [(1, rows[0]), *enumerate(rows, 1)]:
        if number - 1 == unreachable_index:
            # The "host unreachable" reply arrives late, while the previous hop is still awaited.
            call.print_lines(f"{number - 1:2}:  {address:<52}3061.868ms !H")
        elif address:
            reached = "reached" if address == target else ""
            call.print_lines(f"{number:2}:  {address:<52}  0.{99 + 24 * number:03}ms {reached}")
        else:
            call.print_lines(f"{number:2}:  no reply")
    if rows[-1] == target:
        call.print_lines(f"     Resume: pmtu 1500 hops {len(rows)} back {len(rows)} ")
    else:
        if unreachable_index is None:
            call.print_lines("     Too many hops: pmtu 1500")
        call.print_lines("     Resume: pmtu 1500 ")
    return 0


def _parse_target(call: Invocation, arguments: list[str]) -> str:
    """Return the only argument, which must be an address in the Ceph network."""
    (target,) = arguments
    if not is_ceph_address(target):
        raise UsageError(f"{call.name}: the lab traces only Ceph addresses: {target}")
    return target


def _trace_hops(call: Invocation, target: str, max_hops: int) -> tuple[list[str], int | None]:
    """Return the address that replies at each hop, and the index of an "unreachable" reply.

    The address is empty for a hop that does not reply. The index is None if no router reports the
    target as unreachable.
    """
    lan, gateway = call.world.ceph_lan, get_router_address(call.world, call.host)
    hops = [] if is_gateway(call.host) else [gateway]
    if lan.can_reach_monitor(call.world, call.host, target):
        return [*hops, target], None
    if lan.is_monitor_powered_off(target) and hops:
        # The gateway's ARP request gets no reply, so it reports "host unreachable" after a second.
        return [gateway, "", gateway], 2
    return [*hops, *[""] * (max_hops - len(hops))], None
