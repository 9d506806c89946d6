"""The API's exec endpoint, which sends stdout, stderr and the status over a WebSocket."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.responses import (
    StatusError,
    bad_request_error,
    build_failure_response,
    require_existing_object,
)
from rke2_acceptance.lab.cluster.kubelet import logs
from rke2_acceptance.lab.components.pods.in_container import (
    ExecStartError,
    require_container_host,
    run_in_pod,
)
from rke2_acceptance.lab.shell.streams import Streams

if TYPE_CHECKING:
    from aiohttp import web

    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.api.paths import RequestTarget
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World
    from rke2_acceptance.lab.shell.interpreter import Shell

EXEC_SUBPROTOCOLS = ("v5.channel.k8s.io", "v4.channel.k8s.io")
_STDOUT_CHANNEL, _STDERR_CHANNEL, _STATUS_CHANNEL = b"\1", b"\2", b"\3"
_MAX_FRAME_BYTES = 32 * 1024


def require_exec_pod(
    world: World, host: Host, target: RequestTarget, upgrade_header: str
) -> KubeObject:
    """Return the pod of an exec request, or raise `StatusError` if the API rejects it."""
    pod = require_existing_object(world.get_host_store(host), "Pod", target.namespace, target.name)
    if not target.get_parameter("command"):
        raise bad_request_error("you must specify at least one command for the container")
    container = logs.resolve_container_name(pod, target.get_parameter("container"))
    if upgrade_header.lower() != "websocket":
        raise bad_request_error("unable to upgrade: missing upgrade headers in request")
    try:
        require_container_host(world, pod, container)
    except ExecStartError as error:
        raise StatusError(error.code or 500, error.reason, str(error)) from None
    return pod


async def serve_exec_session(
    socket: web.WebSocketResponse,
    shell: Shell,
    pod: KubeObject,
    target: RequestTarget,
    *,
    send_status: bool,
) -> int | None:
    """Run the command in the pod and send its output to the client.

    Return the exit status, or None if the command did not run to completion. The client receives
    the status only if `send_status` is true.
    """
    streams, container = Streams(), target.get_parameter("container")
    command_task = asyncio.create_task(
        run_in_pod(shell, streams, pod, container, target.query["command"])
    )
    disconnect_task = asyncio.create_task(_wait_until_closed(socket))
    try:
        await asyncio.wait({command_task, disconnect_task}, return_when=asyncio.FIRST_COMPLETED)
        if not command_task.done():
            return None
        try:
            rc, status_json = (
                command_task.result(),
                json.dumps(_build_exit_status(command_task.result())),
            )
        except ExecStartError as error:
            rc, status_json = None, build_failure_response(500, error.reason, str(error)).body
        for channel, data in ((_STDOUT_CHANNEL, streams.out), (_STDERR_CHANNEL, streams.err)):
            for start in range(0, len(data), _MAX_FRAME_BYTES):
                await socket.send_bytes(channel + data[start : start + _MAX_FRAME_BYTES])
        if send_status:
            await socket.send_bytes(_STATUS_CHANNEL + status_json.encode())
        return rc
    finally:
        command_task.cancel()
        disconnect_task.cancel()
        await asyncio.gather(command_task, disconnect_task, return_exceptions=True)


def _build_exit_status(rc: int) -> KubeObject:
    """Build the Kubernetes Status object that reports a pod command's exit code."""
    failed = {
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {rc}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(rc)}]},
    }
    return {"metadata": {}, **(failed if rc else {"status": "Success"})}


async def _wait_until_closed(socket: web.WebSocketResponse) -> None:
    """Discard incoming messages until the WebSocket is closed."""
    while not socket.closed:
        await socket.receive()
