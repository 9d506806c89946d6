"""Runs kwok in place of the kubelet.

kwok runs each exec through `in-container`, in a mount namespace with the same content as RKE2's
etcd container: etcdctl and the mounted certificates, but no `env`, shell or `client.crt`.
"""

from __future__ import annotations

import http.client
import json
import shutil
import subprocess
from typing import TYPE_CHECKING, Final

from .api import ApiError
from .paths import (
    AGENT,
    CLUSTER_DNS,
    KUBE_PROXY_KUBECONFIG,
    KUBELET_KUBECONFIG,
    LIBRARY,
    PROGRAMS,
    RUN,
    TLS,
)

if TYPE_CHECKING:
    from pathlib import Path

    from .api import Api
    from .config import Config

_ETCD_ROOT: Final = RUN / "etcd"
ETCD_MOUNTED_FILES: Final = (
    "server-ca.crt",
    "server-client.crt",
    "server-client.key",
    "peer-ca.crt",
    "peer-server-client.crt",
    "peer-server-client.key",
)
_STOP_GRACE_SECONDS: Final = 5.0
_CLUSTER_ROLE_NAME: Final = "machines-lab:kwok"
_RBAC_URL_PATH: Final = "/apis/rbac.authorization.k8s.io/v1"


def write_kubelet_config(server: str, cluster_dns: str) -> None:
    """Write the private kubeconfigs of the kubelet and kube-proxy, and the DNS address.

    Args:
        server: The host of the API server.
        cluster_dns: The address of the DNS Service that pods use.
    """
    CLUSTER_DNS.write_text(f"{cluster_dns}\n")
    for path, client in (
        (KUBELET_KUBECONFIG, "client-kubelet"),
        (KUBE_PROXY_KUBECONFIG, "client-kube-proxy"),
    ):
        files = {
            "client-certificate": f"{AGENT}/{client}.crt",
            "client-key": f"{AGENT}/{client}.key",
        }
        cluster = {
            "server": f"https://{server}:6443",
            "certificate-authority": f"{AGENT}/server-ca.crt",
        }
        path.touch(mode=0o600)
        path.write_text(render_kubeconfig(cluster, files))


def render_kubeconfig(cluster: dict[str, str], user: dict[str, str]) -> str:
    """Return a kubeconfig for one user and one cluster as JSON, which is valid YAML."""
    content = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "local", "cluster": cluster}],
        "users": [{"name": "user", "user": user}],
        "contexts": [{"name": "Default", "context": {"cluster": "local", "user": "user"}}],
        "current-context": "Default",
    }
    return json.dumps(content, indent=2) + "\n"


def grant_kwok_permissions(api: Api) -> None:
    """Allow every node to list all nodes and leases, which kwok needs but a kubelet does not.

    Raises:
        ApiError, OSError, http.client.HTTPException: The API request failed.
    """
    group = "rbac.authorization.k8s.io"
    verbs = ["get", "list", "watch"]
    role = {
        "metadata": {"name": _CLUSTER_ROLE_NAME},
        "rules": [
            {"apiGroups": [""], "resources": ["nodes"], "verbs": verbs},
            {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": verbs},
        ],
    }
    binding = {
        "metadata": {"name": _CLUSTER_ROLE_NAME},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": _CLUSTER_ROLE_NAME},
        "subjects": [{"apiGroup": group, "kind": "Group", "name": "system:nodes"}],
    }
    for kind, body in (("clusterroles", role), ("clusterrolebindings", binding)):
        try:
            api.request("POST", f"{_RBAC_URL_PATH}/{kind}", body)
        except ApiError as error:
            if error.status != http.client.CONFLICT:
                raise


def start_kubelet(config: Config) -> subprocess.Popen[bytes]:
    """Start kwok for this node. It is killed when this process ends.

    Raises:
        OSError: A file is missing.
    """
    mounts = " && ".join(_prepare_etcd_root()) or "true"
    return subprocess.Popen(
        [
            *("setpriv", "--pdeathsig", "KILL", "--"),
            *("unshare", "--mount", "--propagation", "private"),
            *("sh", "-c", f'{mounts} && exec {PROGRAMS}/kwok "$@"', "kwok"),
            f"--config={LIBRARY}/kwok.yaml",
            f"--kubeconfig={KUBELET_KUBECONFIG}",
            f"--manage-single-node={config.node_name}",
            "--manage-all-nodes=false",
            f"--node-ip={config.node_ip}",
            "--node-port=10250",
            "--node-lease-duration-seconds=40",
            f"--tls-cert-file={AGENT}/serving-kubelet.crt",
            f"--tls-private-key-file={AGENT}/serving-kubelet.key",
        ],
        env={"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": str(RUN)},
        stdout=(RUN / "kubelet.log").open("ab"),
        stderr=subprocess.STDOUT,
    )


def stop_kubelet(process: subprocess.Popen[bytes]) -> None:
    """Stop the kwok process that `start_kubelet` started, and wait for it."""
    process.terminate()
    try:
        process.wait(_STOP_GRACE_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _prepare_etcd_root() -> list[str]:
    """Create the etcd container's root on a control plane and return its mount commands."""
    shutil.rmtree(_ETCD_ROOT, ignore_errors=True)
    if not (TLS / "etcd").is_dir():
        return []
    certificates = _ETCD_ROOT / TLS.relative_to("/") / "etcd"
    for directory in (certificates, _ETCD_ROOT / "tmp"):
        directory.mkdir(parents=True)
    for name in ETCD_MOUNTED_FILES:
        _copy_private_file(TLS / "etcd" / name, certificates)
    binds = {
        str(PROGRAMS / "etcdctl"): _ETCD_ROOT / "usr/local/bin/etcdctl",
        "/dev/null": _ETCD_ROOT / "dev/null",
    }
    for target in binds.values():
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch()
    return [f"mount --bind {source} {target}" for source, target in binds.items()]


def _copy_private_file(path: Path, folder: Path) -> None:
    """Copy a file into the directory, and make the copy readable only by its owner."""
    shutil.copyfile(path, folder / path.name)
    (folder / path.name).chmod(0o600)
