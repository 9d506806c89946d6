"""Containers, each simulated as a separate host with the files of its image."""

import asyncio
import shlex
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from rke2_acceptance.lab.api.objects import KubeObject, get_object_key
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster.images import Image, find_image
from rke2_acceptance.lab.cluster.networking import get_dns_search_domains
from rke2_acceptance.lab.model.filesystem import FileSystem
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import Machine, MachineRole
lazy from rke2_acceptance.lab.model.world import World

_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# The program that dispatches to the functions in an image's `container_programs`.
CONTAINER_PROGRAM_DISPATCHER = "in-pod"


@dataclass(slots=True)
class Container:
    """The simulated host, process and log of one container."""

    # The host that processes in the container see.
    host: Host
    node: str  # the name of the node it runs on
    # The output of the main process since its last restart.
    log: bytearray = field(default_factory=bytearray)
    # The output of the main process before its last restart.
    previous_log: bytearray = field(default_factory=bytearray)
    task: asyncio.Task[int] | None = None
    # Offsets into the log, each with the time at which the text from there on was written.
    log_timestamps: list[tuple[int, datetime]] = field(default_factory=list)

    def append_log_line(self, line: str, timestamp: datetime) -> None:
        """Append a line to the container's log and record its timestamp."""
        self.log_timestamps.append((len(self.log), timestamp))
        self.log += f"{line}\n".encode()


@dataclass(slots=True)
class ContainerRuntime:
    """All containers, keyed by pod UID and container name."""

    _containers: dict[tuple[str, str], Container] = field(default_factory=dict)

    def get_or_create(self, world: World, pod: KubeObject, name: str) -> Container:
        """Return the pod's container with this name, creating it if it is new or its IP changed."""
        key = (pod["metadata"]["uid"], name)
        address = pod["status"].get("podIP", "")
        container = self._containers.get(key)
        if container is None or container.host.machine.address != address:
            log = container.log if container else bytearray()
            node = pod["spec"].get("nodeName", "")
            self._containers[key] = container = Container(
                _build_container_host(world, pod, name), node, log
            )
        return container

    def stop_all_on_host(self, host: Host) -> None:
        """Stop the processes of all containers on the node."""
        for container in self._containers.values():
            if container.node == host.name and container.task is not None:
                container.task.cancel()

    def remove_pod(self, uid: str) -> None:
        """Stop the pod's containers and discard their logs."""
        for key in [key for key in self._containers if key[0] == uid]:
            container = self._containers.pop(key)
            if container.task is not None:
                container.task.cancel()


def get_container_command(pod: KubeObject, name: str) -> tuple[str, ...]:
    """Return the container's command, which is empty for a server that runs forever."""
    spec = get_container_spec(pod, name)
    image = find_image(spec["image"]) or Image()
    if command := (*(spec.get("command") or ()), *(spec.get("args") or ())):
        return command
    # /var/run is a symbolic link to /run.
    mounts = {
        mount["mountPath"].replace("/var/run", "/run") for mount in spec.get("volumeMounts", ())
    }
    for directory, error in image.errors_by_directory.items():
        if directory not in mounts and get_container_user_id(pod, name):
            return ("sh", "-c", f"echo {shlex.quote(error)} >&2; exit 1")
    return image.default_command


def get_security_setting(pod_spec: KubeObject, container: KubeObject, key: str) -> Any:
    """Return a field of the container's security context, or of the pod's, or an empty string."""
    own = get_nested_field(container, f"securityContext.{key}")
    return get_nested_field(pod_spec, f"securityContext.{key}") if own in ("", None) else own


def get_container_user_id(pod: KubeObject, name: str) -> int:
    """Return the ID of the user that the container runs as."""
    spec = get_container_spec(pod, name)
    user_id = get_security_setting(pod["spec"], spec, "runAsUser")
    return user_id if isinstance(user_id, int) else (find_image(spec["image"]) or Image()).user_id


def find_non_root_violation(pod: KubeObject) -> str:
    """Return the kubelet's error if a container with runAsNonRoot would run as root."""
    _, namespace, name = get_object_key(pod)
    for spec in pod["spec"]["containers"]:
        must_not_be_root = get_security_setting(pod["spec"], spec, "runAsNonRoot") is True
        if must_not_be_root and not get_container_user_id(pod, spec["name"]):
            reason = (
                "container's runAsUser breaks non-root policy"
                if get_security_setting(pod["spec"], spec, "runAsUser") == 0
                else "container has runAsNonRoot and image will run as root"
            )
            identity = f"{name}_{namespace}({pod['metadata']['uid']})"
            return f'{reason} (pod: "{identity}", container: {spec["name"]})'
    return ""


def get_container_spec(pod: KubeObject, name: str) -> KubeObject:
    """Return the spec of the named container; raise KeyError if the pod has none."""
    containers = (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"])
    specs: dict[str, KubeObject] = {container["name"]: container for container in containers}
    return specs[name]


def build_pod_environment(world: World, pod: KubeObject) -> dict[str, str]:
    """Return the environment variables of processes in the pod."""
    return {
        "PATH": _DEFAULT_PATH,
        "HOSTNAME": pod["metadata"]["name"],
        "HOME": "/root",
        "KUBERNETES_SERVICE_HOST": world.layout.kubernetes_service_ip,
        "KUBERNETES_SERVICE_PORT": "443",
    }


def _build_container_host(world: World, pod: KubeObject, name: str) -> Host:
    """Build a simulated host with the files and programs visible inside a container."""
    metadata, spec = pod["metadata"], pod["spec"]
    node = world.hosts.get(spec.get("nodeName", ""))
    address = pod["status"].get("podIP", "")
    files = FileSystem()
    image = find_image(get_container_spec(pod, name)["image"]) or Image()
    for path, program in image.programs.items():
        files.add_binary(path, program)
    for program in image.container_programs:
        files.add_binary(f"/usr/bin/{program}", CONTAINER_PROGRAM_DISPATCHER)
    files.add_directory("/root", 0o700)
    files.add_directory("/tmp", 0o1777)  # noqa: S108 a path in a container of the lab
    host_name = node.name if node and spec.get("hostNetwork") else metadata["name"]
    files.add_file("/etc/hostname", f"{host_name}\n".encode())
    files.add_file("/etc/hosts", f"127.0.0.1\tlocalhost\n{address}\t{host_name}\n".encode())
    resolver = (
        f"search {' '.join(get_dns_search_domains(world, pod))}\nnameserver "
        f"{world.layout.cluster_dns_ip}\noptions ndots:5\n"
    )
    files.add_file("/etc/resolv.conf", resolver.encode())
    machine = Machine(
        host_name, address, MachineRole.WORKER, node.machine.proxmox_node if node else "", 0
    )
    return Host(machine, files, "", node.boot_id if node else "", pod=get_object_key(pod)[1:])
