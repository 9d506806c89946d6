"""`rke2 server`: brings this control plane up, says READY, and keeps it until it is stopped."""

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
from .bound import ScheduledPods
from .node import Node
from .paths import RESET_FLAG
from .supervisor import Supervisor

if TYPE_CHECKING:
    from collections.abc import Callable

    from .api import Api
    from .config import Config
    from .etcd import Member
    from .supervisor import Routes

_RESET_FLAG_LIFETIME_SECONDS: Final = 11.0
_SERVER_LABELS: Final = {
    "node-role.kubernetes.io/control-plane": "true",
    "node-role.kubernetes.io/etcd": "true",
}


def run_server(config: Config) -> int:
    """Serve until SIGTERM; the exit status. Containers go on without us, the kubelet does not."""
    unit.install_exit_handlers()
    journal.info(f"Starting rke2 server on {config.node_name} ({config.node_ip})")
    try:
        balancing = balancer.bind_load_balancer_port()
    except balancer.PortInUseError as taken:
        journal.fatal(f"Error: {taken}")
        return 1
    with balancing:
        return _run_control_plane(config)


def _run_control_plane(config: Config) -> int:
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
    pods = components.build_server_pods(config)
    containers.write_static_manifest(pods[0], config.node_name)
    with unit.keep_containers_running():
        etcd.promote_to_voter(member, server=config.server, token=config.token)
        journal.info(f"etcd member {member.name} is a voter")
        _ensure_bootstrap_key(config.token)
        for pod in pods[1:]:
            containers.write_static_manifest(pod, config.node_name)
        while not api.is_ready():
            time.sleep(unit.SYNC_INTERVAL_SECONDS / 4)
        journal.info("Kube API server is now running")
        return _register_and_run_node(config, member, api)


def _register_and_run_node(config: Config, member: Member, api: ApiClient) -> int:
    node, bound = Node(api, config), ScheduledPods(api, config)
    annotations = _build_node_annotations(config, member)
    unit.retry_until_success(
        "register the node", lambda: node.register(_SERVER_LABELS, annotations)
    )
    unit.retry_until_success(
        "let the kubelets list what they serve", lambda: kubelet.grant_kwok_permissions(api)
    )
    process = kubelet.start_kubelet(config)
    try:
        journal.notify_ready()
        journal.info("rke2 is up and running")
        forget = threading.Timer(
            _RESET_FLAG_LIFETIME_SECONDS, RESET_FLAG.unlink, kwargs={"missing_ok": True}
        )
        forget.daemon = True
        forget.start()
        return unit.run_sync_loop(
            process, bound.reconcile, lambda: _refresh_node_status(node, member)
        )
    finally:
        kubelet.stop_kubelet()


def _build_node_annotations(config: Config, member: Member) -> dict[str, str]:
    return {
        "etcd.rke2.cattle.io/node-address": config.node_ip,
        "etcd.rke2.cattle.io/node-name": member.name,
        encryption.HASH_ANNOTATION: encryption.compute_hash_annotation(),
    }


def build_supervisor_routes(api: Api, config: Config) -> Routes:
    """What the supervisor answers."""
    node = config.node_name
    networks = {"cluster-cidr": config.cluster_cidr, "service-cidr": config.service_cidr}
    return {
        ("GET", supervisor.CONFIG_URL_PATH): lambda _: networks,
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
    """The client is told only a number, the journal what it stands for."""
    try:
        return handler()
    except (ApiError, OSError, RuntimeError, http.client.HTTPException) as reason:
        number = f"{kind} error ID {secrets.randbelow(90000) + 10000}"
        journal.error(f"{number}: {reason}")
        raise RuntimeError(number) from None


def _ensure_bootstrap_key(token: str) -> None:
    while True:
        try:
            bootstrap.reconcile_bootstrap_key(token)
        except etcd.EtcdError as reason:
            journal.info(f"Failed to test etcd connection: {reason}")
            time.sleep(unit.SYNC_INTERVAL_SECONDS / 4)
        except bootstrap.WrongTokenError as wrong:
            journal.fatal(str(wrong))
            raise SystemExit(1) from None
        else:
            return


def _refresh_node_status(node: Node, member: Member) -> None:
    try:
        node.sync_mirror_pods()
        own = next((one for one in etcd.list_members() if one.get("name") == member.name), None)
        node.set_voter_condition(is_voter=own is not None and not own.get("isLearner"))
    except (ApiError, etcd.EtcdError, OSError, http.client.HTTPException) as reason:
        journal.warning(f"Failed to update the node's state: {reason}")
