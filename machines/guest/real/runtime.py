"""Starts containerd, the kubelet and helm-controller as children of `rke2`, as RKE2 does."""

from __future__ import annotations

import base64
import contextlib
import json
import subprocess
import time
from typing import TYPE_CHECKING, Final

from .. import certificates, containers, journal, unit
from ..node import Node
from ..paths import (
    CONFIG,
    DATA,
    KUBELET_KUBECONFIG,
    LIBRARY,
    LOGS,
    PROGRAMS,
    RELEASE,
    VERSION,
)
from . import children, manifests, settings

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from ..api import Api
    from ..config import Config
    from ..containers import StaticPod

HELM_JOB_IMAGE: Final = "rancher/klipper-helm:machines-lab"
_CHARTS_URL_PATH: Final = "/apis/helm.cattle.io/v1/namespaces/kube-system/helmcharts"
_REFRESH_INTERVAL_SECONDS: Final = 30.0


class RealRuntime:
    """Runs every pod under containerd. The pods outlive `rke2`, but its children do not."""

    def __init__(self, config: Config, *, is_server: bool) -> None:
        self._config = config
        self._is_server = is_server
        self._uids: dict[str, str] = {}

    def write_manifest(self, pod: StaticPod) -> None:
        """Put the pod's manifest where the kubelet looks for it."""
        manifest = manifests.build_manifest(pod)
        self._uids[pod.component] = manifest["metadata"]["uid"]
        containers.write_manifest_file(pod.component, manifest)

    @contextlib.contextmanager
    def run_static_pods(self) -> Iterator[None]:
        """Start containerd and the kubelet, which end when this process does."""
        if not self._is_server:
            certificates.fetch_client_ca(self._config)
        settings.prepare_machine()
        children.start_containerd(settings.write_containerd_config())
        settings.write_crictl_config()
        unit.wait_until(_is_cri_ready, "Waiting for containerd startup")
        journal.info("containerd is now running")
        children.start_kubelet(
            [
                str(RELEASE / "kubelet"),
                f"--version={VERSION}",
                f"--config={settings.write_kubelet_config(self._config)}",
                f"--kubeconfig={KUBELET_KUBECONFIG}",
                f"--hostname-override={self._config.node_name}",
                f"--node-ip={self._config.node_ip}",
                f"--{settings.HOUSEKEEPING_ARGUMENT}",
                *self._config.list_extra_flags("kubelet"),
            ]
        )
        yield

    def wait_until_replaced(self, component: str) -> None:
        """Wait until the container of the current manifest has a log, and no older one runs."""
        uid = self._uids[component]
        pod = f"kube-system_{component}-{self._config.node_name}_{uid}"
        unit.wait_until(
            lambda: any((LOGS / pod / component).glob("*.log")),
            f"Pod for {component} not synced (pod sandbox not found), retrying",
        )
        unit.wait_until(
            lambda: _has_old_pod_stopped(component, uid),
            f"Pod for {component} not synced (waiting for termination of old pod sandbox), "
            "retrying",
        )
        journal.info(f"Pod for {component} is synced")

    @contextlib.contextmanager
    def start_node(
        self, api: Api, labels: Mapping[str, str], annotations: Mapping[str, str]
    ) -> Iterator[None]:
        """Add RKE2's metadata to the Node that the kubelet registers, and deploy the charts."""
        node = Node(api, self._config)
        unit.retry_until_success("label the node", lambda: node.patch_metadata(labels, annotations))
        if self._is_server:
            children.start_helm_controller(
                [
                    str(PROGRAMS / "helm-controller"),
                    f"--kubeconfig={CONFIG.with_name('rke2.yaml')}",
                    f"--default-job-image={HELM_JOB_IMAGE}",
                    f"--node-name={self._config.node_name}",
                ],
            )
            unit.retry_until_success("deploy the charts", lambda: self._deploy_charts(api))
        yield

    def supervise(self, api: Api, refresh: Callable[[], None]) -> int:
        """Call `refresh` now and then, until a child's exit or a signal ends this process."""
        del api
        while True:
            refresh()
            time.sleep(_REFRESH_INTERVAL_SECONDS)

    def _deploy_charts(self, api: Api) -> None:
        """Apply a HelmChart for each bundled chart. A new version of RKE2 runs its job again."""
        values = {
            "rke2Version": VERSION,
            "clusterCIDR": self._config.cluster_cidr,
            "clusterDNS": self._config.cluster_dns,
        }
        for archive in sorted((LIBRARY / "charts").glob("*.tgz")):
            chart = {
                "apiVersion": "helm.cattle.io/v1",
                "kind": "HelmChart",
                "metadata": {"name": archive.stem},
                "spec": {
                    "bootstrap": True,
                    "chartContent": base64.b64encode(archive.read_bytes()).decode(),
                    "failurePolicy": "retry",
                    "valuesContent": json.dumps({"global": values}),
                },
            }
            path = f"{_CHARTS_URL_PATH}/{archive.stem}?fieldManager=deploy&force=true"
            api.request("PATCH", path, chart, patch="apply")


def _is_cri_ready() -> bool:
    """Return whether containerd serves the CRI. Its socket accepts connections earlier."""
    return _run_crictl("version").returncode == 0


def _has_old_pod_stopped(component: str, uid: str) -> bool:
    """Return whether every running container of the component belongs to the pod with this UID."""
    in_namespace = "--label=io.kubernetes.pod.namespace=kube-system"
    result = _run_crictl("ps", f"--name=^{component}$", in_namespace, "--output=json")
    return result.returncode == 0 and all(
        container["labels"]["io.kubernetes.pod.uid"] == uid
        for container in json.loads(result.stdout).get("containers", [])
    )


def _run_crictl(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    """Run crictl against this node's containerd, and return the result."""
    argv = [str(DATA / "bin/crictl"), f"--runtime-endpoint=unix://{settings.SOCKET}", *arguments]
    return subprocess.run(argv, capture_output=True, check=False)
