"""Container logs as the API serves them."""

from collections.abc import Callable, Iterator
from datetime import datetime, timedelta

from rke2_acceptance.lab.api.objects import KubeObject, format_micro_timestamp, get_object_key
from rke2_acceptance.lab.api.protocol import StatusError, bad_request_error
from rke2_acceptance.lab.cluster import pod_status
from rke2_acceptance.lab.cluster.containers import Container
from rke2_acceptance.lab.model.world import World


def resolve_container_name(pod: KubeObject, requested_name: str) -> str:
    """Return the container that a request names, or the pod's only one."""
    name, names = (
        pod["metadata"]["name"],
        [container["name"] for container in pod["spec"]["containers"]],
    )
    if not requested_name and len(names) > 1:
        choice = f"choose one of: [{' '.join(names)}]"
        raise bad_request_error(f"a container name must be specified for pod {name}, {choice}")
    init_names = [container["name"] for container in pod["spec"].get("initContainers", ())]
    if requested_name and requested_name not in (*init_names, *names):
        raise bad_request_error(f"container {requested_name} is not valid for pod {name}")
    return requested_name or str(names[0])


def read_container_log(world: World, pod: KubeObject, get_parameter: Callable[[str], str]) -> str:
    """Return a container's log. `get_parameter` looks up the request's query parameters."""
    _, namespace, name = get_object_key(pod)
    container, previous = (
        resolve_container_name(pod, get_parameter("container")),
        get_parameter("previous") == "true",
    )
    status, host = (
        pod_status.get_container_status(pod, container),
        world.hosts.get(pod["spec"].get("nodeName", "")),
    )
    waiting = status["state"].get("waiting", {}) if status else {"reason": "PodInitializing"}
    if host is None or (waiting and not previous and not status.get("restartCount")):
        reason = waiting.get("reason", pod_status.CONTAINER_CREATING)
        raise bad_request_error(
            f'container "{container}" in pod "{name}" is waiting to start: {reason}'
        )
    if not host.is_kubelet_reporting:
        kubelet = f"{host.machine.address}:10250"
        url = f"https://{kubelet}/containerLogs/{namespace}/{name}/{container}"
        message = (
            f"proxy error from 127.0.0.1:9345 while dialing {kubelet}, code 502: 502 Bad Gateway"
        )
        raise StatusError(500, "", f'Get "{url}": {message}')
    running_container = world.containers.get_or_create(world, pod, container)
    lines = bytes(running_container.previous_log if previous else running_container.log).splitlines(
        keepends=True
    )
    since, stamped = get_parameter("sinceTime"), get_parameter("timestamps") == "true"
    if (seconds := get_parameter("sinceSeconds")).isdigit():
        since = format_micro_timestamp(world.now() - timedelta(seconds=int(seconds)))
    if since or stamped:
        rows = _add_timestamps(running_container, lines, world.now())
        lines = [
            f"{timestamp} ".encode() * stamped + line
            for timestamp, line in rows
            if timestamp >= since
        ]
    if (tail := get_parameter("tailLines")).isdigit():
        lines = lines[-int(tail) :] if int(tail) else []
    limit = get_parameter("limitBytes")
    return b"".join(lines)[: int(limit) if limit.isdigit() else None].decode(errors="replace")


def _add_timestamps(
    container: Container, lines: list[bytes], now: datetime
) -> Iterator[tuple[str, bytes]]:
    """Yield each log line with its timestamp, using `now` where none was recorded."""
    offset = 0
    for line in lines:
        timestamps = [moment for begin, moment in container.log_timestamps if begin <= offset]
        yield format_micro_timestamp(timestamps[-1] if timestamps else now), line
        offset += len(line)
