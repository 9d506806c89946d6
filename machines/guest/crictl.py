"""A fake `crictl` that lists static pods and containers, and runs etcdctl in the etcd one."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import time
from typing import TYPE_CHECKING, Any, Final

from . import containers
from .paths import PROGRAMS

if TYPE_CHECKING:
    from collections.abc import Sequence

_CONTAINERD_SOCKET: Final = "unix:///run/k3s/containerd/containerd.sock"


def run_crictl(arguments: Sequence[str]) -> int:
    """Run one command and return its exit status."""
    endpoint, argv = list(arguments[:2]), list(arguments[2:])
    if endpoint != ["--runtime-endpoint", _CONTAINERD_SOCKET]:
        return _print_usage_error()
    if argv[-1:] == ["version"] and argv[0] == "--timeout" and _is_rke2_running():
        sys.stdout.write("Version:  0.1.0\nRuntimeName:  containerd\n")
        return 0
    return _run_container_command(argv)


def _run_container_command(argv: Sequence[str]) -> int:
    """Run a command that is about containers. Without any container, containerd is down."""
    states = containers.get_container_states()
    if "active" not in states.values():
        path = _CONTAINERD_SOCKET.removeprefix("unix://")
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        sys.stderr.write(
            f'time="{now}" level=fatal msg="validate service connection: validate CRI v1 runtime '
            f'API for endpoint \\"{_CONTAINERD_SOCKET}\\": rpc error: code = Unavailable '
            f"desc = connection "
            f'error: desc = \\"transport: Error while dialing: dial unix {path}: connect: '
            'connection refused\\""\n'
        )
        return 1
    running = {
        _get_container_id(manifest): manifest
        for component, manifest in containers.read_static_sandboxes().items()
        if states.get(component) == "active"
    }
    match argv:
        case ["pods", "-o", "json"]:
            return _list_pods(states)
        case ["ps", "-q", "--name", pattern, "--label", label]:
            return _list_containers(running, pattern, label)
        case ["exec", container, program, *options]:
            return _exec_in_container(running, container, program, options)
    return _print_usage_error()


def _is_rke2_running() -> bool:
    """Return whether one of RKE2's units is active, in which case its containerd would be."""
    command = ["systemctl", "is-active", "--quiet", "rke2-server", "rke2-agent"]
    return subprocess.run(command, check=False).returncode == 0


def _print_usage_error() -> int:
    """Print which commands the fake `crictl` supports, and return exit status 1."""
    sys.stderr.write(
        f"crictl: this stand-in needs `--runtime-endpoint {_CONTAINERD_SOCKET}` and knows only "
        "`--timeout TIME version`, "
        "`pods -o json`, `ps -q --name PATTERN --label KEY=VALUE` and `exec ID etcdctl`\n"
    )
    return 1


def _get_container_id(manifest: dict[str, Any]) -> str:
    """Return a stable container ID that is derived from the pod's manifest."""
    return containers.get_pod_uid({"container": containers.get_pod_uid(manifest)}) * 2


def _list_containers(running: dict[str, dict[str, Any]], pattern: str, label: str) -> int:
    """Print the IDs of the containers that match the name pattern and label, and return 0."""
    key, _, value = label.partition("=")
    for container, manifest in running.items():
        name, labels = manifest["spec"]["containers"][0]["name"], _get_labels(manifest)
        if re.search(pattern, name) and labels.get(key) == value:
            sys.stdout.write(f"{container}\n")
    return 0


def _exec_in_container(
    running: dict[str, dict[str, Any]], container: str, program: str, options: Sequence[str]
) -> int:
    """Run etcdctl on the node itself. Like RKE2's etcd image, the container has no shell."""
    if container not in running:
        sys.stderr.write(f'crictl: container "{container}" was not found\n')
        return 1
    if (running[container]["spec"]["containers"][0]["name"], program) != ("etcd", "etcdctl"):
        sys.stderr.write(f'exec: "{program}": executable file not found in $PATH\n')
        return 1
    return subprocess.run([PROGRAMS / program, *options], check=False).returncode


def _list_pods(states: dict[str, str]) -> int:
    """Print the static pods as `crictl pods -o json` does, and return 0."""
    sandboxes = [
        _build_pod_sandbox(manifest, running=states.get(component) == "active")
        for component, manifest in containers.read_static_sandboxes().items()
    ]
    sys.stdout.write(json.dumps({"items": sandboxes}, indent=2) + "\n")
    return 0


def _build_pod_sandbox(manifest: dict[str, Any], *, running: bool) -> dict[str, Any]:
    """Return the entry that `crictl pods -o json` prints for a pod."""
    metadata, uid = manifest["metadata"], containers.get_pod_uid(manifest)
    name, namespace = metadata["name"], metadata["namespace"]
    return {
        "id": containers.get_pod_uid({"sandbox": uid}) * 2,
        "metadata": {"name": name, "uid": uid, "namespace": namespace, "attempt": 0},
        "state": "SANDBOX_READY" if running else "SANDBOX_NOTREADY",
        "createdAt": str(time.time_ns()),
        "labels": {**metadata["labels"], **_get_labels(manifest)},
        "annotations": {"kubernetes.io/config.hash": uid, "kubernetes.io/config.source": "file"},
        "runtimeHandler": "",
    }


def _get_labels(manifest: dict[str, Any]) -> dict[str, str]:
    """Return the `io.kubernetes.pod.*` labels with the pod's name, namespace and UID."""
    return {
        "io.kubernetes.pod.name": manifest["metadata"]["name"],
        "io.kubernetes.pod.namespace": manifest["metadata"]["namespace"],
        "io.kubernetes.pod.uid": containers.get_pod_uid(manifest),
    }
