"""nslookup and wget as the test pods' images have them (captures: dns2.out)."""

import asyncio
import ipaddress
from collections.abc import Iterable
from urllib.parse import urlsplit

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import networking
from rke2_acceptance.lab.cluster.networking import PodConnectionOutcome
from rke2_acceptance.lab.tools.call import UNRECOGNIZED_OPTION_TEMPLATE, Invocation, UsageError

_TIME_SCALE = 0.1
_DEFAULT_TIMEOUT_SECONDS = 900.0


async def run_bind_nslookup(call: Invocation, pod: KubeObject) -> int:
    """Simulate BIND's `nslookup NAME`, which uses the search list and queries only IPv4."""
    if not _contact_dns_server(call, "#"):
        return 1
    (name,) = call.arguments
    resolved = networking.resolve_name_in_pod(call.world, pod, name)
    return _print_addresses(call, *resolved) if resolved else _print_addresses(call, name, None)


async def run_busybox_nslookup(call: Invocation, pod: KubeObject) -> int:
    """Simulate busybox's `nslookup NAME`, which ignores the search list for dotted names."""
    if not _contact_dns_server(call, ":"):
        return 1
    (name,) = call.arguments
    candidates = (
        [name]
        if "." in name
        else [f"{name}.{domain}" for domain in networking.get_dns_search_domains(call.world, pod)]
    )
    return max(
        _print_addresses(
            call, candidate, networking.find_service_addresses(call.world, candidate, ipv6=ipv6)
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
    is_available = networking.is_coredns_available(call.world)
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


async def run_busybox_wget(call: Invocation, pod: KubeObject) -> int:
    """Simulate `wget -qO- [-T SECONDS] URL`, printing the page or an error."""
    options = call.parse_options(
        "-q|--quiet --spider", "-O|--output-document -T|--timeout", UNRECOGNIZED_OPTION_TEMPLATE
    )
    downloads = "--spider" not in options
    url, store = (
        urlsplit(options.positional[0] if len(options.positional) == 1 else ""),
        call.world.objects,
    )
    to_file = downloads and options.get("-O") != "-"
    if url.scheme != "http" or not url.hostname or url.path[1:] or to_file:
        raise UsageError(f"wget: the lab supports only `-O- http://HOST`, not {call.arguments}")
    try:
        address = str(ipaddress.ip_address(url.hostname))
    except ValueError:
        if not networking.is_coredns_available(call.world) or not (
            resolved := networking.resolve_name_in_pod(call.world, pod, url.hostname)
        ):
            return call.fail(f"wget: bad address '{url.netloc}'")
        address = resolved[1][0]
    connection = networking.connect_from_pod(call.world, store, pod, address, url.port or 80)
    if connection.outcome is PodConnectionOutcome.SERVED:
        call.write(connection.content if downloads else "")
        return 0
    if connection.outcome is PodConnectionOutcome.REFUSED:
        return call.fail(f"wget: can't connect to remote host ({address}): Connection refused")
    await asyncio.sleep(float(options.get("-T") or _DEFAULT_TIMEOUT_SECONDS) * _TIME_SCALE)
    return call.fail("wget: download timed out")
