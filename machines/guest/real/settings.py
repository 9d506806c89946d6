"""The settings with which containerd and the kubelet work inside a systemd-nspawn machine."""

from __future__ import annotations

import json
import socket
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ..paths import AGENT, IP_FORWARD, MANIFESTS, RUN
from . import registry

if TYPE_CHECKING:
    from ..config import Config

SOCKET: Final = "/run/k3s/containerd/containerd.sock"
PAUSE_IMAGE: Final = "rancher/mirrored-pause:3.6"
MIRRORED_REGISTRIES: Final = ("docker.io", "registry.k8s.io", "quay.io")
_DISABLED_PLUGINS: Final = (
    "io.containerd.internal.v1.opt",
    *(f"io.containerd.snapshotter.v1.{name}" for name in ("aufs", "btrfs", "devmapper", "zfs")),
)
CONTAINERD_CONFIG: Final = f"""version = 2
root = "{AGENT}/containerd"
state = "{Path(SOCKET).parent}"
disabled_plugins = {json.dumps(_DISABLED_PLUGINS)}

[grpc]
address = "{SOCKET}"

[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE_IMAGE}"
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
stats_collect_period = 60
cni.bin_dir = "/usr/lib/cni"
registry.config_path = "{AGENT}/etc/containerd/certs.d"
"""
KUBELET_SETTINGS: Final = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupDriver": "cgroupfs",
    "failCgroupV1": False,
    "oomScoreAdj": 0,
    # The machines share the host's disk, so only a disk that is really full is a problem.
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {"imagefs.available": "50Mi", "nodefs.available": "50Mi"},
    "volumeStatsAggPeriod": "15s",
}
HOUSEKEEPING_ARGUMENT: Final = "housekeeping-interval=30s"
# The kubelet writes these if they differ, but they belong to the host's kernel.
_SHADOWED_SYSCTLS: Final = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def prepare_machine() -> None:
    """Once in each boot, give the kubelet writable cgroups, its sysctls and shared mounts."""
    done = RUN / "prepared"
    if done.exists():
        return
    cgroups = Path("/sys/fs/cgroup")
    for hierarchy in cgroups.iterdir():
        if not hierarchy.is_symlink() and hierarchy.is_mount():
            _mount("-o", "remount,bind,rw", str(hierarchy))
    for name, value in _SHADOWED_SYSCTLS.items():
        shadow = RUN / name.replace("/", ".")
        shadow.write_text(f"{value}\n")
        _mount("--bind", str(shadow), f"/proc/sys/{name}")
    Path("/dev/kmsg").unlink(missing_ok=True)
    Path("/dev/kmsg").symlink_to("/dev/null")
    IP_FORWARD.write_text("1\n")
    _mount("--make-rshared", "/")
    done.touch()


def write_containerd_config() -> Path:
    """Write containerd's configuration, which names the lab's registry, and return its path."""
    directory = AGENT / "etc/containerd"
    mirror = f"http://{socket.gethostbyname(registry.HOST_NAME)}:{registry.PORT}"
    for name in MIRRORED_REGISTRIES:
        hosts = directory / "certs.d" / name / "hosts.toml"
        hosts.parent.mkdir(parents=True, exist_ok=True)
        hosts.write_text(f'server = "{mirror}"\n[host."{mirror}"]\n')
    path = directory / "config.toml"
    path.write_text(CONTAINERD_CONFIG)
    return path


def write_crictl_config() -> None:
    """Write the file that RKE2's manual tells operators to name in `CRI_CONFIG_FILE`."""
    (AGENT / "etc/crictl.yaml").write_text(f"runtime-endpoint: unix://{SOCKET}\n")


def write_kubelet_config(config: Config) -> Path:
    """Write the kubelet's configuration and return its path."""
    values = {
        **KUBELET_SETTINGS,
        "staticPodPath": str(MANIFESTS),
        "containerRuntimeEndpoint": f"unix://{SOCKET}",
        "failSwapOn": False,
        "resolvConf": "",
        "clusterDNS": [config.cluster_dns],
        "clusterDomain": "cluster.local",
        "fileCheckFrequency": "2s",
        "serializeImagePulls": False,
        "authentication": {"x509": {"clientCAFile": f"{AGENT}/client-ca.crt"}},
        "tlsCertFile": f"{AGENT}/serving-kubelet.crt",
        "tlsPrivateKeyFile": f"{AGENT}/serving-kubelet.key",
    }
    path = AGENT / "etc/kubelet.conf"
    path.write_text(json.dumps(values, indent=2) + "\n")
    return path


def _mount(*arguments: str) -> None:
    """Run `mount` with these arguments."""
    subprocess.run(["mount", *arguments], check=True)
