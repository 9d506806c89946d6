"""`cilium hubble port-forward`: a port of the bastion that leads to hubble-relay."""

import asyncio
from collections.abc import Sequence

from rke2_acceptance.lab.subjects.cilium.cilium import SYSTEM, runs
from rke2_acceptance.lab.subjects.cilium.cli.command import objects
from rke2_acceptance.lab.subjects.imitation import go_flags
from rke2_acceptance.lab.tools.call import Call

_FIRST_FREE_PORT = 32_768


async def run(call: Call, arguments: Sequence[str]) -> int:
    """`cilium hubble port-forward [--port-forward PORT]`; 0 is any free port. It never ends."""
    options = go_flags("cilium", arguments, valued="--port-forward")
    flows = call.world.flows
    trouble = flows.refused or await _trouble(call)
    wanted = int(options.get("--port-forward") or 4245)
    if not trouble and wanted in flows.forwards:
        trouble = f"unable to listen on any of the requested ports: [{{{wanted} 4245}}]"
    if trouble:
        return call.fail(f"\nError: Unable to port forward: failed to port forward: {trouble}")
    port = wanted or max(flows.forwards, default=_FIRST_FREE_PORT) + 1
    flows.forwards.add(port)
    try:
        call.say(f"\N{INFORMATION SOURCE}\ufe0f  Hubble Relay is available at 127.0.0.1:{port}")
        call.streams.flush()
        await asyncio.get_running_loop().create_future()
    finally:
        flows.forwards.discard(port)
    return 0


async def _trouble(call: Call) -> str:
    store = await objects(call, f"/api/v1/namespaces/{SYSTEM}/services/hubble-relay")
    if isinstance(store, str):
        return f'failed to get service "hubble-relay": {store}'
    if not (service := store.peek("Service", SYSTEM, "hubble-relay")):
        return 'failed to get service "hubble-relay": services "hubble-relay" not found'
    pods = store.select("Pod", SYSTEM, service["spec"]["selector"])
    no_pods = 'failed to get service "hubble-relay": no pods found for service: hubble-relay'
    return "" if any(map(runs, pods)) else no_pods
