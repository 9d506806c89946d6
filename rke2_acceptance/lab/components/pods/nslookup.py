"""nslookup in containers: BIND's of jessie-dnsutils (9.9), and busybox' (captures: dns2.out)."""

from collections.abc import Iterable

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import dns
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def run_bind_nslookup(call: Invocation, pod: KubeObject) -> int:
    """`nslookup NAME`: the search list comes first, and only IPv4 is asked for."""
    if not _contact_dns_server(call, "#"):
        return 1
    (name,) = call.arguments
    found = dns.resolve_name_in_pod(call.world.objects, pod, name)
    return _print_addresses(call, *found) if found else _print_addresses(call, name, None)


async def run_busybox_nslookup(call: Invocation, pod: KubeObject) -> int:
    """`nslookup NAME`: a name with a dot is asked for as it is, whatever the search list."""
    if not _contact_dns_server(call, ":"):
        return 1
    (name,) = call.arguments
    wanted = (
        [name] if "." in name else [f"{name}.{each}" for each in dns.get_dns_search_domains(pod)]
    )
    ipv4 = [(each, dns.find_service_addresses(call.world.objects, each)) for each in wanted]
    ipv6 = [(each, None if found is None else found[:0]) for each, found in ipv4]
    return max(_print_addresses(call, *answer) for answer in ipv4 + ipv6)


def _contact_dns_server(call: Invocation, port_separator: str) -> bool:
    if len(call.arguments) != 1 or call.arguments[0].startswith("-"):
        raise UsageError(f"nslookup: the lab knows one name and no option, not {call.arguments}")
    answered = dns.is_coredns_available(call.world.objects)
    server = (
        f"Server:\t\t{layout.CLUSTER_DNS_IP}\nAddress:\t{layout.CLUSTER_DNS_IP}{port_separator}53\n"
    )
    call.print_lines(
        server if answered else ";; connection timed out; no servers could be reached\n"
    )
    return answered


def _print_addresses(call: Invocation, name: str, addresses: Iterable[str] | None) -> int:
    if addresses is None:
        call.print_lines(f"** server can't find {name}: NXDOMAIN\n")
        return 1
    call.print_lines("".join(f"Name:\t{name}\nAddress: {address}\n" for address in addresses))
    return 0
