"""A container's own process: what its image runs by itself."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Journal
from rke2_acceptance.lab.subjects.pods.in_container import NotStartedError, run_in_pod

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.lab.api.objects import Object
    from rke2_acceptance.lab.model.world import World
    from rke2_acceptance.lab.shell.streams import Streams

_NOT_STARTED = 128


async def process(
    world: World, pod: Object, name: str, argv: Sequence[str], streams: Streams
) -> int:
    """Run it on the pod's node; its exit status."""
    node = world.hosts[pod["spec"]["nodeName"]]
    shell = Shell(world, node, "root", {}, Journal())
    try:
        rc = await run_in_pod(shell, streams, pod, name, list(argv))
    except NotStartedError as error:
        streams.out += f"{error}\n".encode()
        rc = _NOT_STARTED
    if shell.journal.mysteries and world.log is not None:
        line = f"container {pod['metadata']['name']}: {' '.join(argv)}"
        world.log.write(node.name, line, rc, shell.journal.mysteries)
    return rc
