"""A simulation of busybox's wget for `http://HOST[:PORT]/`, with shortened timeouts."""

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
        if not dns.is_coredns_available(call.world) or not (
            resolved := dns.resolve_name_in_pod(call.world, pod, url.hostname)
        ):
            return call.fail(f"wget: bad address '{url.netloc}'")
        address = resolved[1][0]
    connection = connections.connect_from_pod(call.world, store, pod, address, url.port or 80)
    if connection.outcome is PodConnectionOutcome.SERVED:
        call.write(connection.content if downloads else "")
        return 0
    if connection.outcome is PodConnectionOutcome.REFUSED:
        return call.fail(f"wget: can't connect to remote host ({address}): Connection refused")
    await asyncio.sleep(float(options.get("-T") or _DEFAULT_TIMEOUT_SECONDS) * _TIME_SCALE)
    return call.fail("wget: download timed out")
