"""cilium-health in an agent's container: what it finds of the other nodes."""

import json
from datetime import timedelta

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.model.host import Link
from rke2_acceptance.lab.subjects.cilium.cilium import serves
from rke2_acceptance.lab.tools.call import Call, UsageError


async def in_pod(call: Call, _pod: Object) -> int:
    """`cilium-health status -o json`."""
    if call.arguments != ("status", "-o", "json"):
        raise UsageError("cilium-health: the lab knows `status -o json` only")
    world, host = call.world, call.host
    if host.name in world.cilium.no_health:
        why = "dial unix /var/run/cilium/health.sock: connect: no such file or directory\n"
        return call.fail(f'Error: Cannot get status: Get "http://localhost/v1beta/status": {why}')
    items = world.objects.each("CiliumNode")
    nodes = [_node(call, item) for item in items if item["metadata"]["name"] in world.hosts]
    document = {"local": {"name": host.name}, "nodes": nodes, "probeInterval": "1m36.566274746s"}
    call.say(json.dumps({**document, "timestamp": stamp(world.now(host))}, indent=2))
    return 0


def _node(call: Call, item: Object) -> Object:
    cilium, source, target = (
        call.world.cilium,
        call.host,
        call.world.hosts[item["metadata"]["name"]],
    )
    alive = target is source or (target.link is Link.UP and serves(call.world, target))
    row = {"host": _probed(call, target.machine.address, alive=alive), "name": target.name}
    address = item["spec"].get("health", {}).get("ipv4")
    if cilium.no_endpoint_health or not address:
        return row
    tunnel = source.link is Link.UP and not cilium.no_tunnel & {source.name, target.name}
    endpoint = _probed(call, address, alive=target is source or (alive and tunnel))
    return {"endpoint": endpoint["primary-address"], "health-endpoint": endpoint, **row}


def _probed(call: Call, address: str, *, alive: bool) -> Object:
    at: Object = {"lastProbed": stamp(call.world.now(call.host) - timedelta(seconds=len(address)))}
    http, icmp = at | {"latency": 511_428}, at | {"latency": 203_847}
    if not alive:
        why = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        http = at | {"status": f'Get "http://{address}:4240/hello": {why}'}
        icmp = at | {"status": "Connection timed out"}
    path = {"http": http, "icmp": icmp, "ip": address}
    return {"primary-address": path, "secondary-addresses": []}
