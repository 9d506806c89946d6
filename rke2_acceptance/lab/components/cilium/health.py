"""Cilium's health checking: the probes that `cilium-health` reports."""

import json
from datetime import datetime, timedelta

from rke2_acceptance.lab.api.objects import KubeObject, format_timestamp
from rke2_acceptance.lab.components.cilium.cilium import is_agent_serving, reaches_health_endpoint
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_FIRST_REPORT = timedelta(minutes=1)
# An agent of six nodes probes each one every 154 s.
_PROBE_AGE = timedelta(seconds=77)


async def run_cilium_health(call: Invocation, pod: KubeObject) -> int:
    """Simulate `cilium-health status -o json`. A new agent lists no nodes at first."""
    if call.arguments != ("status", "-o", "json"):
        raise UsageError("cilium-health: the lab supports only `status -o json`")
    world, host = call.world, call.host
    if host.name in world.cilium.hosts_without_health_check:
        reason = "dial unix /var/run/cilium/health.sock: connect: no such file or directory\n"
        return call.fail(
            f'Error: Cannot get status: Get "http://localhost/v1beta/status": {reason}'
        )
    ready = next(row for row in pod["status"]["conditions"] if row["type"] == "Ready")
    age = world.now(host) - datetime.fromisoformat(ready["lastTransitionTime"])
    document: KubeObject = {"local": {"name": host.name}, "nodes": None, "probeInterval": "0s"}
    if age >= _FIRST_REPORT:
        items = world.objects.iterate("CiliumNode")
        document["probeInterval"] = "2m33.896961447s"
        document["nodes"] = [
            _build_node_health(call, item)
            for item in items
            if item["metadata"]["name"] in world.hosts
        ]
    document["timestamp"] = format_timestamp(world.now(host))
    call.print_lines(json.dumps(document, indent=2))
    return 0


def _build_node_health(call: Invocation, cilium_node: KubeObject) -> KubeObject:
    """Return the results of probing one node's host address and health endpoint."""
    world, source = call.world, call.host
    target = world.hosts[cilium_node["metadata"]["name"]]
    alive = target is source or (target.link is LinkState.UP and is_agent_serving(world, target))
    row = {
        "host": _build_probe_result(call, target.machine.address, reachable=alive),
        "name": target.name,
    }
    if not (address := cilium_node["spec"].get("health", {}).get("ipv4")):
        return row
    reachable = reaches_health_endpoint(world, source, target)
    endpoint = _build_probe_result(call, address, reachable=reachable)
    return {"endpoint": endpoint["primary-address"], "health-endpoint": endpoint, **row}


def _build_probe_result(call: Invocation, address: str, *, reachable: bool) -> KubeObject:
    """Build the HTTP and ICMP probe results that cilium-health reports for an address."""
    probed: KubeObject = {"lastProbed": format_timestamp(call.world.now(call.host) - _PROBE_AGE)}
    http, icmp = probed | {"latency": 511_428}, probed | {"latency": 203_847}
    if not reachable:
        reason = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        http = probed | {"status": f'Get "http://{address}:4240/hello": {reason}'}
        icmp = probed | {"status": "Connection timed out"}
    path = {"http": http, "icmp": icmp, "ip": address}
    return {"primary-address": path, "secondary-addresses": []}
