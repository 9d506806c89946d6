"""The manifests from which a real kubelet starts the static pods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ..containers import get_pod_uid
from ..kubelet import ETCD_MOUNTED_FILES
from ..paths import AGENT, DATA, ETCD, RELEASE, TLS

if TYPE_CHECKING:
    from pathlib import Path

    from ..containers import StaticPod


def build_manifest(pod: StaticPod) -> dict[str, Any]:
    """Return the pod's manifest. The kubelet appends the node's name to the pod's."""
    paths = _list_host_paths(pod.component)
    container: dict[str, Any] = {
        "name": pod.component,
        "image": pod.image,
        "imagePullPolicy": "IfNotPresent",
        "command": _build_command(pod),
        "resources": pod.resources,
        "securityContext": {"privileged": pod.component == "kube-proxy"},
        "volumeMounts": [
            {"name": f"path{number}", "mountPath": str(path), "readOnly": path != ETCD}
            for number, path in enumerate(paths)
        ],
    }
    manifest: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": pod.component,
            "namespace": "kube-system",
            "labels": {"component": pod.component, "tier": "control-plane"},
        },
        "spec": {
            "hostNetwork": True,
            "priorityClassName": "system-cluster-critical",
            "terminationGracePeriodSeconds": 10,
            "containers": [container],
            "volumes": [
                {"name": f"path{number}", "hostPath": {"path": str(path)}}
                for number, path in enumerate(paths)
            ],
        },
    }
    manifest["metadata"]["uid"] = get_pod_uid(manifest)
    return manifest


def _build_command(pod: StaticPod) -> list[str]:
    """Return the container's command, in which kube-proxy uses iptables as it does in RKE2."""
    if pod.component == "etcd":
        return ["etcd", *pod.argv[1:]]
    return [argument.replace("proxy-mode=nftables", "proxy-mode=iptables") for argument in pod.argv]


def _list_host_paths(component: str) -> list[Path]:
    """Return what the component's container mounts from the node.

    Kubernetes' programs are mounted instead of being in the image, so that all nodes share one
    copy on the disk and in memory.
    """
    if component == "etcd":
        return [ETCD, *(TLS / "etcd" / name for name in ETCD_MOUNTED_FILES)]
    if component == "kube-proxy":
        return [RELEASE, AGENT / "kubeproxy.kubeconfig", *_list_agent_files("client-kube-proxy")]
    return [RELEASE, DATA / "server/tls", DATA / "server/cred", AGENT / "server-ca.crt"]


def _list_agent_files(client: str) -> list[Path]:
    """Return the CA, the certificate and the key that a client on this node needs."""
    return [AGENT / name for name in ("server-ca.crt", f"{client}.crt", f"{client}.key")]
