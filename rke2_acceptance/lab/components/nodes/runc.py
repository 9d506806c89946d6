"""A simulation of runc, which knows a node's containers even while containerd is stopped."""

import json
from collections.abc import Iterator
from itertools import count

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.cluster import pod_status
from rke2_acceptance.lab.components.nodes.servers import STATIC_POD_PROCESSES
from rke2_acceptance.lab.components.pods.objects import MIRROR_ANNOTATION
from rke2_acceptance.lab.tools.call import Invocation, UsageError

BUNDLES_DIR = "/run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io"
_SANDBOX = ""
"""A pod's sandbox is a container without a name."""


async def runc(call: Invocation) -> int:
    """Simulate `runc --root DIR list` and `kill ID SIGNAL`. A kubelet restarts what is killed."""
    running = list(_iterate_containers(call))
    sandboxes = dict.fromkeys((namespace, pod, _SANDBOX) for namespace, pod, _ in running)
    containers = {_create_bundle(call, *names): names for names in (*running, *sandboxes)}
    match call.parse_options("", "--root").positional:
        case ["list"]:
            call.print_lines("ID   PID   STATUS   BUNDLE   CREATED   OWNER")
            created = f"{call.world.seed.created_at:%Y-%m-%dT%H:%M:%SZ}"
            for pid, name in enumerate(containers, 5000):
                call.print_lines(
                    f"{name}   {pid}   running   {BUNDLES_DIR}/{name}   {created}   root"
                )
        case ["kill", name, _] if name in containers:
            namespace, pod, container = containers[name]
            call.files.add_file(f"{BUNDLES_DIR}/{name}/exited", pod.encode())
            if "kubelet" in call.host.processes:
                _report_new_container(call, namespace, pod, container)
            elif pod == f"{container}-{call.host.name}":
                call.host.processes.discard(container)
                call.world.timeline.notify_watchers()
        case ["kill", _, _]:
            return call.fail("container does not exist")
        case _:
            raise UsageError("runc: the lab supports only `list` and `kill`")
    return 0


def _get_store(call: Invocation) -> ObjectStore:
    """Return the objects that the host's kubelet sees. An agent follows the newest cluster."""
    world = call.world
    if world.etcd and call.host.machine in world.layout.workers:
        return world.get_cluster_store(world.etcd[0])
    return world.get_host_store(call.host)


def _iterate_containers(call: Invocation) -> Iterator[tuple[str, str, str]]:
    """Yield the namespace, the pod and the name of each container that runs on the host."""
    host = call.host
    for process in sorted(host.processes & STATIC_POD_PROCESSES):
        yield "kube-system", f"{process}-{host.name}", process
    if not host.processes:
        return
    for pod in _get_store(call).select("Pod", node_name=host.name):
        metadata = pod["metadata"]
        is_static = MIRROR_ANNOTATION in metadata.get("annotations", {})
        if pod["status"].get("phase") == "Running" and not is_static:
            for container in pod["spec"]["containers"]:
                status = pod_status.get_container_status(pod, container["name"])
                if "running" in status.get("state", {}):
                    yield metadata["namespace"], metadata["name"], container["name"]


def _report_new_container(call: Invocation, namespace: str, pod_name: str, container: str) -> None:
    """Put the ID of a restarted container into its pod's status, and make the pod Ready."""
    store = _get_store(call)
    pod = store.get("Pod", namespace, pod_name)
    if pod and (status := pod_status.get_container_status(pod, container)):
        new_id = _create_bundle(call, namespace, pod_name, container)
        status["containerID"] = f"containerd://{new_id}"
        pod_status.mark_pod_running(pod, call.world.now())
        store.put(pod)


def _create_bundle(call: Invocation, namespace: str, pod: str, container: str) -> str:
    """Write the bundle of the container's present attempt, and return its id."""
    ids = (
        call.world.seed.derive_hex("container", namespace, pod, container, str(attempt), digits=64)
        for attempt in count()
    )
    name = next(name for name in ids if not call.files.exists(f"{BUNDLES_DIR}/{name}/exited"))
    annotations = {
        "io.kubernetes.cri.container-name": container,
        "io.kubernetes.cri.container-type": "sandbox" if container == _SANDBOX else "container",
        "io.kubernetes.cri.sandbox-name": pod,
        "io.kubernetes.cri.sandbox-namespace": namespace,
    }
    call.files.add_file(
        f"{BUNDLES_DIR}/{name}/config.json", json.dumps({"annotations": annotations}).encode()
    )
    return name
