"""The containers that really run, with a manifest for each pod and a systemd unit for it.

The unit replaces containerd. It outlives `rke2-server`, and only the kubelet (the server's loop) or
`rke2-killall.sh` starts and stops it.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import subprocess
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from . import journal
from .paths import BOUND, MANIFESTS, STARTED

if TYPE_CHECKING:
    from pathlib import Path

_UNIT_NAME_TEMPLATE: Final = "rke2-container@{}.service"
# These are RKE2's default requests.
_REQUESTS: Final = {
    "etcd": {"cpu": "200m", "memory": "512Mi"},
    "kube-apiserver": {"cpu": "250m", "memory": "1Gi"},
    "kube-controller-manager": {"cpu": "200m", "memory": "256Mi"},
    "kube-proxy": {"cpu": "250m", "memory": "128Mi"},
    "kube-scheduler": {"cpu": "100m", "memory": "128Mi"},
}


@dataclass(frozen=True, slots=True)
class StaticPod:
    """The static pod of one component."""

    component: str
    image: str
    argv: tuple[str, ...]

    @property
    def resources(self) -> dict[str, dict[str, str]]:
        """Return the `resources` of the pod's container."""
        return {"requests": _REQUESTS[self.component]}

    def build_manifest(self, node: str) -> dict[str, Any]:
        """Return the pod's manifest as it is stored in `agent/pod-manifests`."""
        labels = {"component": self.component, "tier": "control-plane"}
        manifest: dict[str, Any] = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": f"{self.component}-{node}",
                "namespace": "kube-system",
                "labels": labels,
            },
            "spec": {
                "hostNetwork": True,
                "priorityClassName": "system-cluster-critical",
                "containers": [
                    {
                        "name": self.component,
                        "image": self.image,
                        "command": list(self.argv),
                        "resources": self.resources,
                    }
                ],
            },
        }
        manifest["metadata"]["uid"] = get_pod_uid(manifest)
        return manifest


def write_static_manifest(pod: StaticPod, node: str) -> None:
    """Put the pod's manifest where the kubelet looks for it."""
    write_manifest_file(pod.component, pod.build_manifest(node))


def write_manifest_file(component: str, manifest: dict[str, Any]) -> None:
    """Write the manifest of a component's static pod."""
    _write_atomically(MANIFESTS / f"{component}.yaml", json.dumps(manifest, indent=2) + "\n")


def remove_stale_manifests() -> None:
    """Delete the two manifests that RKE2 deletes at every start. Their containers keep running."""
    for component in ("kube-apiserver", "kube-proxy"):
        (MANIFESTS / f"{component}.yaml").unlink(missing_ok=True)


def read_static_manifests() -> dict[str, dict[str, Any]]:
    """Return the static pod manifests by component. The `.yaml` files contain JSON."""
    return _read_manifests(MANIFESTS, "*.yaml")


def record_static_pod_start(component: str, manifest: dict[str, Any]) -> None:
    """Record the manifest from which a static pod's container is being started."""
    _write_atomically(STARTED / f"{component}.json", json.dumps(manifest))


def read_static_sandboxes() -> dict[str, dict[str, Any]]:
    """Return the manifest that each static pod was started from, or else its current one."""
    return read_static_manifests() | _read_manifests(STARTED, "*.json")


def list_outdated_pods() -> list[str]:
    """Return the components whose container was started from an earlier manifest."""
    manifests, sandboxes = read_static_manifests(), read_static_sandboxes()
    return [name for name, manifest in manifests.items() if sandboxes.get(name) != manifest]


def stop_outdated_containers() -> None:
    """Stop the containers whose manifest has changed, so that they are started from the new one."""
    for component in list_outdated_pods():
        journal.info(f"Removing the outdated pod of {component}")
        _run_systemctl("stop", component)
        (STARTED / f"{component}.json").unlink(missing_ok=True)


def read_scheduled_manifests() -> dict[str, dict[str, Any]]:
    """Return the manifests of the scheduled pods that really run on this node, by component."""
    return _read_manifests(BOUND, "*.json")


def _read_manifests(directory: Path, pattern: str) -> dict[str, dict[str, Any]]:
    """Return the manifests in the directory's matching files, by component."""
    manifests = {}
    for path in sorted(directory.glob(pattern)):
        with contextlib.suppress(FileNotFoundError):  # It was removed in the meantime.
            manifests[path.stem] = json.loads(path.read_text())
    return manifests


def add_scheduled_pod(component: str, manifest: dict[str, Any]) -> None:
    """Store a scheduled pod's manifest and stop any old container, so that it restarts."""
    _write_atomically(BOUND / f"{component}.json", json.dumps(manifest))
    _run_systemctl("stop", component)


def remove_scheduled_pod(component: str) -> None:
    """Remove a scheduled pod's manifest and stop its container."""
    (BOUND / f"{component}.json").unlink(missing_ok=True)
    _run_systemctl("stop", component)


def get_pod_uid(manifest: dict[str, Any]) -> str:
    """Return the pod's UID, which for a static pod is the hash of its manifest."""
    if uid := manifest.get("metadata", {}).get("uid"):
        return str(uid)
    return hashlib.md5(json.dumps(manifest).encode(), usedforsecurity=False).hexdigest()


def start_stopped_containers() -> list[str]:
    """Start each stopped container that has a manifest, and return their component names."""
    wanted = read_static_manifests() | read_scheduled_manifests()
    dead = [
        component
        for component, state in get_container_states().items()
        if component in wanted and state in {"inactive", "failed"}
    ]
    for component in dead:
        _run_systemctl("reset-failed", component)
        started = _run_systemctl("start", component, "--no-block")
        if started.returncode != 0:
            journal.warning(f"Failed to start container {component}: {started.stderr.strip()}")
    return dead


def get_container_states() -> dict[str, str]:
    """Return the ActiveState of the unit of each static or scheduled component."""
    components = [*read_static_sandboxes(), *read_scheduled_manifests()]
    result = subprocess.run(
        [
            "systemctl",
            "show",
            "--value",
            "-p",
            "ActiveState",
            *map(_UNIT_NAME_TEMPLATE.format, components),
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    return dict(zip(components, result.stdout.split(), strict=False))


def _write_atomically(path: Path, content: str) -> None:
    """Write a file through a rename, so that no reader sees it half written."""
    # The thread that restarts containers may read the directory at any time.
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_name(f".{path.name}.new")
    partial.write_text(content)
    partial.chmod(0o600)
    partial.rename(path)


def _run_systemctl(verb: str, component: str, *options: str) -> subprocess.CompletedProcess[str]:
    """Run `systemctl <verb>` on the unit of a component's container, and return the result."""
    argv = ["systemctl", verb, *options, _UNIT_NAME_TEMPLATE.format(component)]
    return subprocess.run(argv, capture_output=True, text=True, check=False)
