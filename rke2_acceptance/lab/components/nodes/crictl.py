"""A simulation of crictl, which lists the pods in a node's container runtime."""

import json
from collections.abc import Iterator
from typing import Any

from rke2_acceptance.lab.components.pods.objects import MIRROR_ANNOTATION
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_CONTAINERD_SOCKET = "unix:///run/k3s/containerd/containerd.sock"


async def crictl(call: Invocation) -> int:
    """Simulate `crictl --runtime-endpoint SOCKET pods -o json`."""
    error_template = "Incorrect Usage: flag provided but not defined: {flag}"
    options = call.parse_options(
        "", "-r|--runtime-endpoint -o|--output -c|--config", error_template
    )
    if options.positional != ["pods"] or options.get("-o") != "json":
        raise UsageError("crictl: the lab supports only `pods -o json`")
    endpoint = options.get("-r") or _CONTAINERD_SOCKET
    if (
        call.user == "root"
        and endpoint == _CONTAINERD_SOCKET
        and "containerd" in call.host.processes
    ):
        call.print_lines(json.dumps({"items": list(_iterate_pod_sandboxes(call))}, indent=2))
        return 0
    reason = "connection refused" if endpoint == _CONTAINERD_SOCKET else "no such file or directory"
    reason = reason if call.user == "root" else "permission denied"
    path = endpoint.removeprefix("unix://")
    return call.fail(
        f'time="{call.world.now(call.host):%Y-%m-%dT%H:%M:%SZ}" level=fatal msg="validate '
        f'service connection: validate CRI v1 runtime API for endpoint \\"{endpoint}\\": rpc '
        'error: code = Unavailable desc = connection error: desc = \\"transport: Error while '
        f'dialing: dial unix {path}: connect: {reason}\\""'
    )


def _iterate_pod_sandboxes(call: Invocation) -> Iterator[dict[str, Any]]:
    """Yield the pod sandboxes that `crictl pods` lists on the host."""
    for pod in call.world.get_host_store(call.host).select("Pod", node_name=call.host.name):
        metadata, phase = pod["metadata"], pod["status"].get("phase")
        # The kubelet knows a static pod by the hash of its manifest, not by its mirror's UID.
        manifest_hash = metadata.get("annotations", {}).get(MIRROR_ANNOTATION)
        is_stopped = (
            manifest_hash and pod["spec"]["containers"][0]["name"] not in call.host.processes
        )
        if phase != "Pending" or "startTime" in pod["status"]:
            uid, ready = manifest_hash or metadata["uid"], phase == "Running" and not is_stopped
            yield _build_pod_sandbox(
                call, metadata["namespace"], metadata["name"], uid, ready=ready
            )
    if orphan := call.world.faults.orphaned_pods.get(call.host.name):
        yield _build_pod_sandbox(
            call, "default", orphan, call.world.seed.derive_uuid("stray", orphan), ready=True
        )


def _build_pod_sandbox(
    call: Invocation, namespace: str, name: str, uid: str, *, ready: bool
) -> dict[str, Any]:
    """Build one pod sandbox entry for the JSON output of `crictl pods`."""
    return {
        "id": call.world.seed.derive_hex("sandbox", call.host.name, uid, digits=64),
        "metadata": {"name": name, "uid": uid, "namespace": namespace, "attempt": 0},
        "state": "SANDBOX_READY" if ready else "SANDBOX_NOTREADY",
        "createdAt": str(int(call.world.seed.created_at.timestamp()) * 10**9),
        "labels": {
            "io.kubernetes.pod.name": name,
            "io.kubernetes.pod.namespace": namespace,
            "io.kubernetes.pod.uid": uid,
        },
        "annotations": {},
        "runtimeHandler": "",
    }
