"""Cilium's health checking: the probes that `cilium-health` reports."""

import json
from datetime import timedelta

from rke2_acceptance.lab.api.objects import KubeObject, format_timestamp
from rke2_acceptance.lab.components.cilium.cilium import is_agent_serving
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def run_cilium_health(call: Invocation, _pod: KubeObject) -> int:
    """Simulate `cilium-health status -o json`."""
    if call.arguments != ("status", "-o", "json"):
        raise UsageError("cilium-health: the lab supports only `status -o json`")
    world, host = call.world, call.host
    if host.name in world.cilium.hosts_without_health_check:
        reason = "dial unix /var/run/cilium/health.sock: connect: no such file or directory\n"
        return call.fail(
            f'Error: Cannot get status: Get "http://localhost/v1beta/status": {reason}'
        )
    items = world.objects.iterate("CiliumNode")
    nodes = [
        _build_node_health(call, item) for item in items if item["metadata"]["name"] in world.hosts
    ]
    document = {"local": {"name": host.name}, "nodes": nodes, "probeInterval": "1m36.566274746s"}
    call.print_lines(
        json.dumps({**document, "timestamp": format_timestamp(world.now(host))}, indent=2)
    )
    return 0


def _build_node_health(call: Invocation, cilium_node: KubeObject) -> KubeObject:
    """Return the results of probing one node's host address and health endpoint."""
    cilium, source, target = (
        call.world.cilium,
        call.host,
        call.world.hosts[cilium_node["metadata"]["name"]],
    )
    alive = target is source or (
        target.link is LinkState.UP and is_agent_serving(call.world, target)
    )
    row = {
        "host": _build_probe_result(call, target.machine.address, reachable=alive),
        "name": target.name,
    }
    address = cilium_node["spec"].get("health", {}).get("ipv4")
    if cilium.endpoint_health_disabled or not address:
        return row
    tunnel = source.link is LinkState.UP and not cilium.hosts_without_tunnel & {
        source.name,
        target.name,
    }
    endpoint = _build_probe_result(call, address, reachable=target is source or (alive and tunnel))
    return {"endpoint": endpoint["primary-address"], "health-endpoint": endpoint, **row}


def _build_probe_result(call: Invocation, address: str, *, reachable: bool) -> KubeObject:
    """Build the HTTP and ICMP probe results that cilium-health reports for an address."""
    probed: KubeObject = {
        "lastProbed": format_timestamp(call.world.now(call.host) - timedelta(seconds=len(address)))
    }
    http, icmp = probed | {"latency": 511_428}, probed | {"latency": 203_847}
    if not reachable:
        reason = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        http = probed | {"status": f'Get "http://{address}:4240/hello": {reason}'}
        icmp = probed | {"status": "Connection timed out"}
    path = {"http": http, "icmp": icmp, "ip": address}
    return {"primary-address": path, "secondary-addresses": []}
