"""nslookup in containers: BIND's of jessie-dnsutils (9.9), and busybox' (captures: dns2.out)."""

from collections.abc import Iterable

from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.cluster import names
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.tools.call import Call, UsageError


async def bind(call: Call, pod: Object) -> int:
    """`nslookup NAME`: the search list comes first, and only IPv4 is asked for."""
    if not _reaches_server(call, "#"):
        return 1
    (name,) = call.arguments
    found = names.resolved(call.world.objects, pod, name)
    return _print(call, *found) if found else _print(call, name, None)


async def busybox(call: Call, pod: Object) -> int:
    """`nslookup NAME`: a name with a dot is asked for as it is, whatever the search list."""
    if not _reaches_server(call, ":"):
        return 1
    (name,) = call.arguments
    wanted = [name] if "." in name else [f"{name}.{each}" for each in names.search_list(pod)]
    ipv4 = [(each, names.addresses(call.world.objects, each)) for each in wanted]
    ipv6 = [(each, None if found is None else found[:0]) for each, found in ipv4]
    return max(_print(call, *answer) for answer in ipv4 + ipv6)


def _reaches_server(call: Call, mark: str) -> bool:
    if len(call.arguments) != 1 or call.arguments[0].startswith("-"):
        raise UsageError(f"nslookup: the lab knows one name and no option, not {call.arguments}")
    answered = names.answered(call.world.objects)
    server = f"Server:\t\t{layout.DNS}\nAddress:\t{layout.DNS}{mark}53\n"
    call.say(server if answered else ";; connection timed out; no servers could be reached\n")
    return answered


def _print(call: Call, name: str, addresses: Iterable[str] | None) -> int:
    if addresses is None:
        call.say(f"** server can't find {name}: NXDOMAIN\n")
        return 1
    call.say("".join(f"Name:\t{name}\nAddress: {address}\n" for address in addresses))
    return 0
