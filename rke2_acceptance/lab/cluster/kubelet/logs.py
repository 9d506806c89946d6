"""The logs of containers, as the API gives them out."""

from collections.abc import Callable, Iterator
from datetime import datetime

from rke2_acceptance.lab.api.kinds import precise
from rke2_acceptance.lab.api.objects import Object, key_of
from rke2_acceptance.lab.api.statuses import StatusError, bad_request
from rke2_acceptance.lab.cluster.kubelet import podstatus
from rke2_acceptance.lab.cluster.kubelet.containers import Container
from rke2_acceptance.lab.model.world import World


def container_meant(pod: Object, given: str) -> str:
    """The container that a request names, or the pod's only one."""
    name, names = pod["metadata"]["name"], [each["name"] for each in pod["spec"]["containers"]]
    if not given and len(names) > 1:
        choice = f"choose one of: [{' '.join(names)}]"
        raise bad_request(f"a container name must be specified for pod {name}, {choice}")
    if given and given not in names:
        raise bad_request(f"container {given} is not valid for pod {name}")
    return given or str(names[0])


def read(world: World, pod: Object, asked: Callable[[str], str]) -> str:
    """What a container has printed; `asked` gives the request's parameters."""
    _, namespace, name = key_of(pod)
    container, previous = container_meant(pod, asked("container")), asked("previous") == "true"
    status, host = podstatus.named(pod, container), world.hosts.get(pod["spec"].get("nodeName", ""))
    waiting = status["state"].get("waiting", {}) if status else {"reason": "PodInitializing"}
    if host is None or (waiting and not previous and not status.get("restartCount")):
        reason = waiting.get("reason", podstatus.WAITING)
        raise bad_request(f'container "{container}" in pod "{name}" is waiting to start: {reason}')
    if not host.posts:
        kubelet = f"{host.machine.address}:10250"
        url = f"https://{kubelet}/containerLogs/{namespace}/{name}/{container}"
        why = f"proxy error from 127.0.0.1:9345 while dialing {kubelet}, code 502: 502 Bad Gateway"
        raise StatusError(500, "", f'Get "{url}": {why}')
    known = world.containers.of(world, pod, container)
    lines = bytes(known.former if previous else known.log).splitlines(keepends=True)
    since, stamped = asked("sinceTime"), asked("timestamps") == "true"
    if since or stamped:
        rows = _dated(known, lines, world.now())
        lines = [f"{at} ".encode() * stamped + line for at, line in rows if at >= since]
    if (tail := asked("tailLines")).isdigit():
        lines = lines[-int(tail) :] if int(tail) else []
    return b"".join(lines).decode(errors="replace")


def _dated(container: Container, lines: list[bytes], now: datetime) -> Iterator[tuple[str, bytes]]:
    """Each line, and when it was written; of what nobody dated, that is now."""
    place = 0
    for line in lines:
        at = [moment for begin, moment in container.marks if begin <= place]
        yield precise(at[-1] if at else now), line
        place += len(line)
