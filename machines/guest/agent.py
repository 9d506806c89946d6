"""The fake `rke2 agent`, which joins this worker with its token and runs until it is stopped."""

from __future__ import annotations

import http.client
import time
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from . import certificates, components, containers, journal, kubelet, supervisor, unit
from .api import ApiClient
from .paths import AGENT, VERSION
from .runtime import select_runtime

if TYPE_CHECKING:
    from .config import Config


def run_agent(config: Config) -> int:
    """Run the agent until SIGTERM and return the exit status.

    The kubelet stops with the agent, but the containers keep running.
    """
    unit.install_exit_handlers()
    if config.server is None:
        journal.fatal("Error: --server is required")
        return 1
    journal.info(f"Starting rke2 agent {VERSION} (machines-lab)")
    host = str(urlsplit(config.server).hostname)
    containers.remove_stale_manifests()
    config = _join_cluster(config, config.server)
    kubelet.write_kubelet_config(host, config.cluster_dns)
    runtime = select_runtime(config, is_server=False)
    runtime.write_manifest(components.build_kube_proxy_pod(config))
    api = ApiClient(host, folder=AGENT, client="client-kubelet")
    with runtime.run_static_pods(), runtime.start_node(api, dict(config.node_labels), {}):
        journal.notify_ready()
        journal.info("rke2 agent is up and running")
        return runtime.supervise(api, lambda: None)


def _join_cluster(config: Config, server: str) -> Config:
    """Fetch the node's certificates and return the configuration with the cluster's networks.

    Like the real agent, this retries forever while its unit stays `activating`.
    """
    while True:
        try:
            return certificates.fetch_node_certificates(config, server)
        except supervisor.SupervisorError as error:
            reason = str(error)
            if error.status == http.client.UNAUTHORIZED:
                reason = f"token is not valid: {error}"
        except (OSError, http.client.HTTPException) as error:
            reason = f"failed to get CA certs: {error}"
        journal.error(f"Failed to validate connection to cluster at {server}: {reason}")
        time.sleep(unit.SYNC_INTERVAL_SECONDS)
