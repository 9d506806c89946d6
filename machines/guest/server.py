"""The fake `rke2 server`, which starts this control plane and runs until it is stopped."""

from __future__ import annotations

import http.client
import secrets
import threading
import time
from functools import partial
from typing import TYPE_CHECKING, Final

from . import (
    balancer,
    bootstrap,
    certificates,
    components,
    containers,
    encryption,
    etcd,
    journal,
    kubelet,
    snapshots,
    supervisor,
    unit,
)
from .api import ApiClient, ApiError
from .node import Node
from .paths import RESET_FLAG, TLS, VERSION
from .runtime import select_runtime
from .supervisor import Supervisor

if TYPE_CHECKING:
    from collections.abc import Callable

    from .api import Api
    from .config import Config
    from .etcd import Member
    from .runtime import Runtime
    from .supervisor import Routes

_RESET_FLAG_LIFETIME_SECONDS: Final = 11.0
_SERVER_LABELS: Final = {
    "node-role.kubernetes.io/control-plane": "true",
    "node-role.kubernetes.io/etcd": "true",
}


def run_server(config: Config) -> int:
    """Run the server until SIGTERM and return the exit status.

    The kubelet stops with the server, but the containers keep running.
    """
    unit.install_exit_handlers()
    journal.info(f"Starting rke2 {VERSION} (machines-lab)")
    try:
        listener = balancer.bind_load_balancer_port()
    except balancer.PortInUseError as error:
        journal.fatal(f"Error: {error}")
        return 1
    with listener:
        return _run_control_plane(config)


def _run_control_plane(config: Config) -> int:
    """Run etcd and the control-plane pods until stopped, and return the exit status."""
    api = ApiClient("127.0.0.1")
    Supervisor(config.token, build_supervisor_routes(api, config)).start()
    try:
        member = etcd.prepare_member(
            config.node_name, config.node_ip, server=config.server, token=config.token
        )
    except etcd.DuplicateNameError:
        journal.error(
            'Shutdown request received: "etcd cluster join failed: duplicate node name found, '
            'please use a unique name for this node"'
        )
        return 1
    kubelet.write_kubelet_config("127.0.0.1", config.cluster_dns)
    etcd_pod, api_pod, *other_pods = components.build_server_pods(config)
    containers.remove_stale_manifests()
    runtime = select_runtime(config, is_server=True)
    runtime.write_manifest(etcd_pod)
    with runtime.run_static_pods():
        runtime.wait_until_replaced(etcd_pod.component)
        etcd.promote_to_voter(member, server=config.server, token=config.token)
        journal.info("ETCD server is now running")
        _ensure_bootstrap_key(config.token)
        runtime.write_manifest(api_pod)
        runtime.wait_until_replaced(api_pod.component)
        unit.wait_until(api.is_ready, "Waiting for API server to become available")
        journal.info("Kube API server is now running")
        for pod in other_pods:
            runtime.write_manifest(pod)
        return _register_and_run_node(config, member, api, runtime)


def _register_and_run_node(config: Config, member: Member, api: Api, runtime: Runtime) -> int:
    """Register the node and run its kubelet until stopped, and return the exit status."""
    with runtime.start_node(api, _SERVER_LABELS, _build_node_annotations(config, member)):
        journal.notify_ready()
        journal.info("rke2 is up and running")
        flag_timer = threading.Timer(
            _RESET_FLAG_LIFETIME_SECONDS, RESET_FLAG.unlink, kwargs={"missing_ok": True}
        )
        flag_timer.daemon = True
        flag_timer.start()
        return runtime.supervise(api, partial(_refresh_voter_condition, Node(api, config), member))


def _build_node_annotations(config: Config, member: Member) -> dict[str, str]:
    """Return the etcd and encryption annotations that RKE2 puts on a server's Node object."""
    return {
        "etcd.rke2.cattle.io/node-address": config.node_ip,
        "etcd.rke2.cattle.io/node-name": member.name,
        encryption.HASH_ANNOTATION: encryption.compute_hash_annotation(),
    }


def build_supervisor_routes(api: Api, config: Config) -> Routes:
    """Return the supervisor's handlers by HTTP method and path."""
    node = config.node_name
    networks = {"cluster-cidr": config.cluster_cidr, "service-cidr": config.service_cidr}
    return {
        ("GET", supervisor.CONFIG_URL_PATH): lambda _: networks,
        ("GET", supervisor.CLIENT_CA_URL_PATH): lambda _: (TLS / "client-ca.crt").read_text(),
        ("GET", supervisor.MEMBERS_URL_PATH): lambda _: etcd.list_members(),
        ("GET", snapshots.SNAPSHOT_URL_PATH): lambda _: snapshots.list_snapshots(node),
        ("POST", snapshots.SNAPSHOT_URL_PATH): lambda body: _call_with_error_id(
            "etcd-snapshot", lambda: snapshots.handle_save_request(node, body)
        ),
        ("GET", encryption.STATUS_URL_PATH): lambda _: _call_with_error_id(
            "secret-encrypt", lambda: encryption.get_encryption_status(api, node)
        ),
        **{
            ("POST", path): partial(certificates.issue_certificate, kind)
            for path, kind in certificates.KINDS_BY_URL_PATH.items()
        },
    }


def _call_with_error_id(kind: str, handler: Callable[[], object]) -> object:
    """Call the handler. On failure, log the cause and give the client only an error ID."""
    try:
        return handler()
    except (ApiError, OSError, RuntimeError, http.client.HTTPException) as error:
        error_id = f"{kind} error ID {secrets.randbelow(90000) + 10000}"
        journal.error(f"{error_id}: {error}")
        raise RuntimeError(error_id) from None


def _ensure_bootstrap_key(token: str) -> None:
    """Store or verify RKE2's bootstrap key once etcd responds; exit if the token is wrong."""
    while True:
        try:
            bootstrap.reconcile_bootstrap_key(token)
        except etcd.EtcdError as error:
            journal.info(f"Failed to test etcd connection: {error}")
            time.sleep(unit.SYNC_INTERVAL_SECONDS / 4)
        except bootstrap.WrongTokenError as error:
            journal.fatal(str(error))
            raise SystemExit(1) from None
        else:
            return


def _refresh_voter_condition(node: Node, member: Member) -> None:
    """Update the node's etcd voter condition, or log a warning on failure."""
    try:
        local = next(
            (entry for entry in etcd.list_members() if entry.get("name") == member.name), None
        )
        node.set_voter_condition(is_voter=local is not None and not local.get("isLearner"))
    except (ApiError, etcd.EtcdError, OSError, http.client.HTTPException) as error:
        journal.warning(f"Failed to update the node's state: {error}")
