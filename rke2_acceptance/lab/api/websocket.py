"""The API's exec over a WebSocket: both streams and the status as channels of their own."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.statuses import StatusError, bad_request, existing, failure
from rke2_acceptance.lab.cluster.kubelet import logs
from rke2_acceptance.lab.shell.streams import Streams
from rke2_acceptance.lab.subjects.pods.in_container import NotStartedError, located, run_in_pod

if TYPE_CHECKING:
    from aiohttp import web

    from rke2_acceptance.lab.api.objects import Object
    from rke2_acceptance.lab.api.paths import Target
    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World
    from rke2_acceptance.lab.shell.interpreter import Shell

PROTOCOLS = ("v5.channel.k8s.io", "v4.channel.k8s.io")
_STDOUT, _STDERR, _STATUS = b"\1", b"\2", b"\3"
_FRAME = 32 * 1024


def pod_of(world: World, host: Host, target: Target, upgrade: str) -> Object:
    """The pod in which the program runs; `StatusError` if the API does not even begin."""
    pod = existing(world.objects_of(host), "Pod", target.namespace, target.name)
    if not target.asked("command"):
        raise bad_request("you must specify at least one command for the container")
    container = logs.container_meant(pod, target.asked("container"))
    if upgrade.lower() != "websocket":
        raise bad_request("unable to upgrade: missing upgrade headers in request")
    try:
        located(world, pod, container)
    except NotStartedError as error:
        raise StatusError(error.code or 500, error.reason, str(error)) from None
    return pod


async def serve(
    socket: web.WebSocketResponse, shell: Shell, pod: Object, target: Target, *, status: bool
) -> int | None:
    """Run it and tell the client, perhaps without its status; None if it did not run to its end."""
    streams, container = Streams(), target.asked("container")
    work = asyncio.create_task(run_in_pod(shell, streams, pod, container, target.query["command"]))
    gone = asyncio.create_task(_gone(socket))
    try:
        await asyncio.wait({work, gone}, return_when=asyncio.FIRST_COMPLETED)
        if not work.done():
            return None
        try:
            rc, ended = work.result(), json.dumps(_ended(work.result()))
        except NotStartedError as error:
            rc, ended = None, failure(500, error.reason, str(error)).body
        for channel, data in ((_STDOUT, streams.out), (_STDERR, streams.err)):
            for start in range(0, len(data), _FRAME):
                await socket.send_bytes(channel + data[start : start + _FRAME])
        if status:
            await socket.send_bytes(_STATUS + ended.encode())
        return rc
    finally:
        work.cancel()
        gone.cancel()
        await asyncio.gather(work, gone, return_exceptions=True)


def _ended(rc: int) -> Object:
    failed = {
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {rc}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(rc)}]},
    }
    return {"metadata": {}, **(failed if rc else {"status": "Success"})}


async def _gone(socket: web.WebSocketResponse) -> None:
    while not socket.closed:
        await socket.receive()
