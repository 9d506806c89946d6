"""busybox' wget in containers, for `http://HOST[:PORT]/`; its seconds are scaled down."""

import asyncio
import ipaddress
from urllib.parse import urlsplit

from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.cluster import connections, names
from rke2_acceptance.lab.cluster.connections import End
from rke2_acceptance.lab.tools.call import UNRECOGNIZED, Call, UsageError

_SCALE = 0.1
_FOR_EVER = 900.0


async def busybox(call: Call, pod: Object) -> int:
    """`wget -qO- [-T SECONDS] URL`: the page, or why not."""
    options = call.options("-q|--quiet --spider", "-O|--output-document -T|--timeout", UNRECOGNIZED)
    shown = "--spider" not in options
    url, store = urlsplit(options.rest[0] if len(options.rest) == 1 else ""), call.world.objects
    to_file = shown and options.get("-O") != "-"
    if url.scheme != "http" or not url.hostname or url.path[1:] or to_file:
        raise UsageError(f"wget: the lab knows `-O- http://HOST` only, not {call.arguments}")
    try:
        address = str(ipaddress.IPv4Address(url.hostname))
    except ValueError:
        if not names.answered(store) or not (found := names.resolved(store, pod, url.hostname)):
            return call.fail(f"wget: bad address '{url.netloc}'")
        address = found[1][0]
    way = connections.connect(call.world, store, pod, address, url.port or 80)
    if way.end is End.SERVED:
        call.write(way.content if shown else "")
        return 0
    if way.end is End.REFUSED:
        return call.fail(f"wget: can't connect to remote host ({address}): Connection refused")
    await asyncio.sleep(float(options.get("-T") or _FOR_EVER) * _SCALE)
    return call.fail("wget: download timed out")
