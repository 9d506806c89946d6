"""A simulation of `cilium hubble port-forward` from the bastion to hubble-relay."""

import asyncio
from collections.abc import Sequence

from rke2_acceptance.lab.components.cilium.cilium import SYSTEM_NAMESPACE, is_pod_running
from rke2_acceptance.lab.components.cilium.cli.command import connect_to_object_store
from rke2_acceptance.lab.components.program_helpers import parse_go_flags
from rke2_acceptance.lab.tools.call import Invocation

_FIRST_FREE_PORT = 32_768


async def run(call: Invocation, arguments: Sequence[str]) -> int:
    """Simulate `cilium hubble port-forward [--port-forward PORT]` until it is cancelled.

    Port 0 selects any free port.
    """
    options = parse_go_flags("cilium", arguments, value_options="--port-forward")
    flows = call.world.flows
    error = flows.port_forward_error or await _get_port_forward_error(call)
    requested_port = int(options.get("--port-forward") or 4245)
    if not error and requested_port in flows.forwarded_ports:
        error = f"unable to listen on any of the requested ports: [{{{requested_port} 4245}}]"
    if error:
        return call.fail(f"\nError: Unable to port forward: failed to port forward: {error}")
    port = requested_port or max(flows.forwarded_ports, default=_FIRST_FREE_PORT) + 1
    flows.forwarded_ports.add(port)
    try:
        call.print_lines(
            f"\N{INFORMATION SOURCE}\ufe0f  Hubble Relay is available at 127.0.0.1:{port}"
        )
        call.streams.flush()
        await asyncio.get_running_loop().create_future()
    finally:
        flows.forwarded_ports.discard(port)
    return 0


async def _get_port_forward_error(call: Invocation) -> str:
    """Return the reason why hubble-relay cannot be forwarded to, or an empty string."""
    store = await connect_to_object_store(
        call, f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/services/hubble-relay"
    )
    if isinstance(store, str):
        return f'failed to get service "hubble-relay": {store}'
    if not (service := store.peek("Service", SYSTEM_NAMESPACE, "hubble-relay")):
        return 'failed to get service "hubble-relay": services "hubble-relay" not found'
    pods = store.select("Pod", SYSTEM_NAMESPACE, service["spec"]["selector"])
    no_pods = 'failed to get service "hubble-relay": no pods found for service: hubble-relay'
    return "" if any(map(is_pod_running, pods)) else no_pods
