"""A simulation of runc, which knows a node's containers even while containerd is stopped."""

import json
from collections.abc import Iterator
from itertools import count

from rke2_acceptance.lab.components.nodes.servers import STATIC_POD_PROCESSES
from rke2_acceptance.lab.components.pods.objects import MIRROR_ANNOTATION
from rke2_acceptance.lab.tools.call import Invocation, UsageError

BUNDLES_DIR = "/run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io"


async def runc(call: Invocation) -> int:
    """Simulate `runc --root DIR list` and `kill ID SIGNAL`. A kubelet restarts what is killed."""
    containers = {_create_bundle(call, *names): names for names in _iterate_containers(call)}
    match call.parse_options("", "--root").positional:
        case ["list"]:
            call.print_lines("ID   PID   STATUS   BUNDLE   CREATED   OWNER")
            created = f"{call.world.seed.created_at:%Y-%m-%dT%H:%M:%SZ}"
            for pid, name in enumerate(containers, 5000):
                call.print_lines(
                    f"{name}   {pid}   running   {BUNDLES_DIR}/{name}   {created}   root"
                )
        case ["kill", name, _] if name in containers:
            _, pod, container = containers[name]
            call.files.add_file(f"{BUNDLES_DIR}/{name}/exited", pod.encode())
            if pod == f"{container}-{call.host.name}" and "kubelet" not in call.host.processes:
                call.host.processes.discard(container)
                call.world.timeline.notify_watchers()
        case ["kill", _, _]:
            return call.fail("container does not exist")
        case _:
            raise UsageError("runc: the lab supports only `list` and `kill`")
    return 0


def _iterate_containers(call: Invocation) -> Iterator[tuple[str, str, str]]:
    """Yield the namespace, the pod and the name of each container that runs on the host."""
    host = call.host
    for process in sorted(host.processes & STATIC_POD_PROCESSES):
        yield "kube-system", f"{process}-{host.name}", process
    if not host.processes:
        return
    for pod in call.world.get_host_store(host).select("Pod", node_name=host.name):
        metadata = pod["metadata"]
        is_static = MIRROR_ANNOTATION in metadata.get("annotations", {})
        if pod["status"].get("phase") == "Running" and not is_static:
            for container in pod["spec"]["containers"]:
                yield metadata["namespace"], metadata["name"], container["name"]


def _create_bundle(call: Invocation, namespace: str, pod: str, container: str) -> str:
    """Write the bundle of the container's present attempt, and return its id."""
    ids = (
        call.world.seed.derive_hex("container", namespace, pod, container, str(attempt), digits=64)
        for attempt in count()
    )
    name = next(name for name in ids if not call.files.exists(f"{BUNDLES_DIR}/{name}/exited"))
    annotations = {
        "io.kubernetes.cri.container-name": container,
        "io.kubernetes.cri.container-type": "container",
        "io.kubernetes.cri.sandbox-name": pod,
        "io.kubernetes.cri.sandbox-namespace": namespace,
    }
    call.files.add_file(
        f"{BUNDLES_DIR}/{name}/config.json", json.dumps({"annotations": annotations}).encode()
    )
    return name
