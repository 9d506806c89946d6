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
from .paths import BOUND, MANIFESTS

if TYPE_CHECKING:
    from pathlib import Path

_UNIT_NAME_TEMPLATE: Final = "rke2-container@{}.service"


@dataclass(frozen=True, slots=True)
class StaticPod:
    """The static pod of one component."""

    component: str
    image: str
    argv: tuple[str, ...]

    def build_manifest(self, node: str) -> dict[str, Any]:
        """Return the pod's manifest as it is stored in `agent/pod-manifests`."""
        labels = {"component": self.component, "tier": "control-plane"}
        return {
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
                    {"name": self.component, "image": self.image, "command": list(self.argv)}
                ],
            },
        }


def write_static_manifest(pod: StaticPod, node: str) -> None:
    """Put the pod's manifest where the kubelet looks for it."""
    _write_atomically(
        MANIFESTS / f"{pod.component}.yaml", json.dumps(pod.build_manifest(node), indent=2) + "\n"
    )


def read_static_manifests() -> dict[str, dict[str, Any]]:
    """Return the static pod manifests by component. The `.yaml` files contain JSON."""
    return {path.stem: json.loads(path.read_text()) for path in sorted(MANIFESTS.glob("*.yaml"))}


def read_scheduled_manifests() -> dict[str, dict[str, Any]]:
    """Return the manifests of the scheduled pods that really run on this node, by component."""
    manifests = {}
    for path in sorted(BOUND.glob("*.json")):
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
    dead = [
        component
        for component, state in get_container_states().items()
        if state in {"inactive", "failed"}
    ]
    for component in dead:
        _run_systemctl("reset-failed", component)
        started = _run_systemctl("start", component, "--no-block")
        if started.returncode != 0:
            journal.warning(f"Failed to start container {component}: {started.stderr.strip()}")
    return dead


def get_container_states() -> dict[str, str]:
    """Return the ActiveState of the unit of each static or scheduled component."""
    components = [*read_static_manifests(), *read_scheduled_manifests()]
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
