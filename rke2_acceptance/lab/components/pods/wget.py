"""busybox' wget in containers, for `http://HOST[:PORT]/`; its seconds are scaled down."""

import asyncio
import ipaddress
from urllib.parse import urlsplit

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import connections, dns
from rke2_acceptance.lab.cluster.connections import PodConnectionOutcome
from rke2_acceptance.lab.tools.call import UNRECOGNIZED_OPTION_TEMPLATE, Invocation, UsageError

_TIME_SCALE = 0.1
_DEFAULT_TIMEOUT_SECONDS = 900.0


async def run_busybox_wget(call: Invocation, pod: KubeObject) -> int:
    """`wget -qO- [-T SECONDS] URL`: the page, or why not."""
    options = call.parse_options(
        "-q|--quiet --spider", "-O|--output-document -T|--timeout", UNRECOGNIZED_OPTION_TEMPLATE
    )
    shown = "--spider" not in options
    url, store = (
        urlsplit(options.positional[0] if len(options.positional) == 1 else ""),
        call.world.objects,
    )
    to_file = shown and options.get("-O") != "-"
    if url.scheme != "http" or not url.hostname or url.path[1:] or to_file:
        raise UsageError(f"wget: the lab knows `-O- http://HOST` only, not {call.arguments}")
    try:
        address = str(ipaddress.IPv4Address(url.hostname))
    except ValueError:
        if not dns.is_coredns_available(store) or not (
            found := dns.resolve_name_in_pod(store, pod, url.hostname)
        ):
            return call.fail(f"wget: bad address '{url.netloc}'")
        address = found[1][0]
    way = connections.connect_from_pod(call.world, store, pod, address, url.port or 80)
    if way.outcome is PodConnectionOutcome.SERVED:
        call.write(way.content if shown else "")
        return 0
    if way.outcome is PodConnectionOutcome.REFUSED:
        return call.fail(f"wget: can't connect to remote host ({address}): Connection refused")
    await asyncio.sleep(float(options.get("-T") or _DEFAULT_TIMEOUT_SECONDS) * _TIME_SCALE)
    return call.fail("wget: download timed out")
