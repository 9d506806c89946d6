"""Starts containerd, the kubelet and helm-controller as children of `rke2`, as RKE2 does."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import subprocess
import threading
import time
from typing import TYPE_CHECKING, Final

from .. import certificates, containers, journal, unit
from ..node import Node
from ..paths import (
    AGENT,
    CONFIG,
    DATA,
    KUBELET_KUBECONFIG,
    LIBRARY,
    LOGS,
    PROGRAMS,
    RELEASE,
    VERSION,
)
from . import manifests, settings

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from ..api import Api
    from ..config import Config
    from ..containers import StaticPod

HELM_JOB_IMAGE: Final = "rancher/klipper-helm:machines-lab"
_CHARTS_URL_PATH: Final = "/apis/helm.cattle.io/v1/namespaces/kube-system/helmcharts"
_REFRESH_INTERVAL_SECONDS: Final = 30.0
_POLL_INTERVAL_SECONDS: Final = 0.25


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
        _start_child("containerd", ["containerd", f"--config={settings.write_containerd_config()}"])
        while not _is_cri_ready():
            time.sleep(_POLL_INTERVAL_SECONDS)
        _start_child(
            "kubelet",
            [
                str(RELEASE / "kubelet"),
                f"--version={VERSION}",
                f"--config={settings.write_kubelet_config(self._config)}",
                f"--kubeconfig={KUBELET_KUBECONFIG}",
                f"--hostname-override={self._config.node_name}",
                f"--node-ip={self._config.node_ip}",
                "--housekeeping-interval=30s",
            ],
        )
        yield

    def wait_until_replaced(self, component: str) -> None:
        """Wait until the container of the current manifest has started, and so has a log."""
        pod = f"kube-system_{component}-{self._config.node_name}_{self._uids[component]}"
        while not any((LOGS / pod / component).glob("*.log")):
            time.sleep(_POLL_INTERVAL_SECONDS)

    @contextlib.contextmanager
    def start_node(
        self, api: Api, labels: Mapping[str, str], annotations: Mapping[str, str]
    ) -> Iterator[None]:
        """Add RKE2's metadata to the Node that the kubelet registers, and deploy the charts."""
        node = Node(api, self._config)
        unit.retry_until_success("label the node", lambda: node.patch_metadata(labels, annotations))
        if self._is_server:
            _start_child(
                "helm-controller",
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
                    "valuesContent": json.dumps({"global": values}),
                },
            }
            path = f"{_CHARTS_URL_PATH}/{archive.stem}?fieldManager=deploy&force=true"
            api.request("PATCH", path, chart, patch="apply")


def _start_child(name: str, argv: Sequence[str]) -> None:
    """Start a child with its log below `agent/logs`. If either process ends, so does the other."""
    log = AGENT / "logs" / f"{name}.log"
    log.parent.mkdir(exist_ok=True)
    with log.open("ab") as stream:
        child = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", "--", *argv], stdout=stream, stderr=subprocess.STDOUT
        )

    def exit_with_child() -> None:
        journal.fatal(f"{name} exited with status {child.wait()}")
        # The main thread may be waiting for a pod that will now never start.
        os._exit(1)

    threading.Thread(target=exit_with_child, daemon=True).start()


def _is_cri_ready() -> bool:
    """Return whether containerd serves the CRI. Its socket accepts connections earlier."""
    argv = [str(DATA / "bin/crictl"), f"--runtime-endpoint=unix://{settings.SOCKET}", "version"]
    return subprocess.run(argv, capture_output=True, check=False).returncode == 0
