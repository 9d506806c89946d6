"""What runs inside the lab's containers, for `kubectl exec` and the API's own exec.

Which programs are in which image: `rke2_acceptance/lab/cluster/kubelet/images.py`.
"""

from importlib import import_module

from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.cluster.kubelet import containers
from rke2_acceptance.lab.cluster.kubelet.images import image_of
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Exit, Streams
from rke2_acceptance.lab.tools.call import Call


class NotStartedError(Exception):
    """The API's refusal to start a program; without an HTTP `code` it had agreed to run it."""

    def __init__(self, text: str, code: int | None = None, reason: str = "InternalError") -> None:
        super().__init__(text)
        self.code, self.reason = code, reason


def not_found_container(name: str) -> NotStartedError:
    """The kubelet runs no such container now."""
    return NotStartedError(
        f'Internal error occurred: unable to upgrade connection: container not found ("{name}")'
    )


def find_host(world: World, pod: Object) -> Host | None:
    """Return the pod's host. A node that the inventory lacks is a copy of the first server."""
    name = pod["spec"].get("nodeName", "")
    if name not in world.hosts and world.objects.peek("Node", "", name):
        return world.first_control_plane
    return world.hosts.get(name)


def located(world: World, pod: Object, container: str) -> Host:
    """The host whose kubelet runs the container; a NotStartedError if the API finds none."""
    name = pod["metadata"]["name"]
    host = find_host(world, pod)
    if container not in [each["name"] for each in pod["spec"]["containers"]]:
        text = f"container {container} is not valid for pod {name}"
        raise NotStartedError(text, 400, "BadRequest")
    if host is None:
        raise NotStartedError(f"pod {name} does not have a host assigned", 400, "BadRequest")
    if not host.posts:
        text = (
            f"127.0.0.1:9345 while dialing {host.machine.address}:10250, code 502: 502 Bad Gateway"
        )
        raise NotStartedError(f"error dialing backend: proxy error from {text}", 500, "")
    return host


async def run_in_pod(
    shell: Shell, streams: Streams, pod: Object, container: str, command: list[str]
) -> int:
    """Run a command in that container, or in the first; its exit status, or a NotStartedError."""
    namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
    container = container or pod["spec"]["containers"][0]["name"]
    host = located(shell.world, pod, container)
    if pod.get("status", {}).get("phase") in ("Succeeded", "Failed"):
        raise not_found_container(container)
    line = " ".join(command)
    place = f"{namespace}/{name}"
    for reply in shell.world.replies:
        if reply.answers_pod(place, line):
            await reply.take()
            streams.out += reply.stdout * reply.repeat
            streams.err += reply.stderr * reply.repeat
            return reply.rc
    image = image_of(containers.container_spec(pod, container)["image"])
    if image is None:
        shell.journal.mysteries.append(f"exec in {place}: {line}")
        raise _absent(command[0])
    inside = shell.child(user="root", variables=containers.variables(pod), name="sh")
    function = image.plays.get(command[0].rpartition("/")[2])
    if function is not None:
        inside.host = host
        return await _play(Call(inside, tuple(command), streams), pod, function)
    inside.host = shell.world.containers.of(shell.world, pod, container).host
    inside.cwd = "/"
    path = inside.find(command[0])
    if path is None:
        raise _absent(command[0])
    try:
        return await inside.execute_path(path, command, streams)
    except Exit as leave:
        return leave.rc


async def in_pod(call: Call) -> int:
    """What only containers have, run by a shell in one."""
    world, place = call.world, call.host.pod
    assert place is not None
    pod = world.objects.get("Pod", *place)
    if pod is None:
        return 137  # killed with its pod
    images = (image_of(each["image"]) for each in pod["spec"]["containers"])
    image = next(image for image in images if image and call.name in image.plays)
    inside = call.shell.child()
    inside.host = find_host(world, pod) or inside.host
    return await _play(Call(inside, call.argv, call.streams), pod, image.plays[call.name])


async def _play(call: Call, pod: Object, function: str) -> int:
    family, _, attribute = function.rpartition(".")
    program = getattr(import_module(f"rke2_acceptance.lab.subjects.{family}"), attribute)
    return await call.run(lambda it: program(it, pod))


async def execute_in_pod(call: Call, pod: Object, container: str, command: list[str]) -> int:
    """`kubectl exec`, once it has found the pod."""
    try:
        rc = await run_in_pod(call.shell, call.streams, pod, container, command)
    except NotStartedError as refusal:
        server = "Error from server" + (f" ({refusal.reason})" if refusal.reason else "")
        return call.fail(f"{'error' if refusal.code is None else server}: {refusal}")
    if rc:
        call.complain(f"command terminated with exit code {rc}")
    return rc


def _absent(program: str) -> NotStartedError:
    return NotStartedError(
        "Internal error occurred: Internal error occurred: error executing command in "
        "container: failed to exec in container: failed to start exec: OCI runtime exec failed: "
        f'exec failed: unable to start container process: exec: "{program}": executable file not '
        "found in $PATH"
    )
