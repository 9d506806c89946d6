"""The nslookup of jessie-dnsutils (BIND 9.9) and of busybox (captures: dns2.out)."""

from collections.abc import Iterable

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import dns
from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def run_bind_nslookup(call: Invocation, pod: KubeObject) -> int:
    """Simulate BIND's `nslookup NAME`, which uses the search list and queries only IPv4."""
    if not _contact_dns_server(call, "#"):
        return 1
    (name,) = call.arguments
    resolved = dns.resolve_name_in_pod(call.world, pod, name)
    return _print_addresses(call, *resolved) if resolved else _print_addresses(call, name, None)


async def run_busybox_nslookup(call: Invocation, pod: KubeObject) -> int:
    """Simulate busybox's `nslookup NAME`, which ignores the search list for dotted names."""
    if not _contact_dns_server(call, ":"):
        return 1
    (name,) = call.arguments
    candidates = (
        [name]
        if "." in name
        else [f"{name}.{domain}" for domain in dns.get_dns_search_domains(call.world, pod)]
    )
    return max(
        _print_addresses(
            call, candidate, dns.find_service_addresses(call.world, candidate, ipv6=ipv6)
        )
        for ipv6 in (False, True)
        for candidate in candidates
    )


def _contact_dns_server(call: Invocation, port_separator: str) -> bool:
    """Print the DNS server's address or a timeout, and return whether CoreDNS is available."""
    if len(call.arguments) != 1 or call.arguments[0].startswith("-"):
        raise UsageError(
            f"nslookup: the lab supports only one name without options, not {call.arguments}"
        )
    is_available = dns.is_coredns_available(call.world)
    address = call.world.layout.cluster_dns_ip
    server = f"Server:\t\t{address}\nAddress:\t{address}{port_separator}53\n"
    call.print_lines(
        server if is_available else ";; connection timed out; no servers could be reached\n"
    )
    return is_available


def _print_addresses(call: Invocation, name: str, addresses: Iterable[str] | None) -> int:
    """Print the addresses, or NXDOMAIN for None, and return the exit status."""
    if addresses is None:
        call.print_lines(f"** server can't find {name}: NXDOMAIN\n")
        return 1
    call.print_lines("".join(f"Name:\t{name}\nAddress: {address}\n" for address in addresses))
    return 0
