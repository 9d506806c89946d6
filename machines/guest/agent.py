"""The fake `rke2 agent`, which joins this worker with its token and runs until it is stopped."""

from __future__ import annotations

import http.client
import time
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from . import certificates, components, containers, journal, kubelet, supervisor, unit
from .api import ApiClient
from .bound import ScheduledPods
from .node import Node
from .paths import AGENT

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
    journal.info(f"Starting rke2 agent on {config.node_name} ({config.node_ip})")
    host = str(urlsplit(config.server).hostname)
    containers.remove_stale_manifests()
    config = _join_cluster(config, config.server)
    kubelet.write_kubelet_config(host, config.cluster_dns)
    containers.write_static_manifest(components.build_kube_proxy_pod(config), config.node_name)
    api = ApiClient(host, folder=AGENT, client="client-kubelet")
    node, scheduled_pods = Node(api, config), ScheduledPods(api, config)
    with unit.keep_containers_running():
        unit.retry_until_success(
            "register the node", lambda: node.register(dict(config.node_labels), {})
        )
        process = kubelet.start_kubelet(config)
        try:
            journal.notify_ready()
            journal.info("rke2 agent is up and running")
            return unit.run_sync_loop(
                process, scheduled_pods.reconcile, lambda: _sync_mirror_pods(node)
            )
        finally:
            kubelet.stop_kubelet()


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


def _sync_mirror_pods(node: Node) -> None:
    """Update the node's mirror pods in the API, and log a warning if that fails."""
    try:
        node.sync_mirror_pods()
    except unit.API_ERRORS as error:
        journal.warning(f"Failed to update the node's state: {error}")
