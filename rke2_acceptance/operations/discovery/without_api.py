"""Finds a cluster's nodes while its API is down, from what the login server has on its disk.

etcd's own database has the latest Nodes and members. A snapshot adds the Nodes that a restore
brings back, and is the only source once that database is damaged or was set aside.
"""

import json
import posixpath
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from msgspec import structs

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.json_models import as_json
from rke2_acceptance.cluster.queries.kube.model import decode
from rke2_acceptance.cluster.queries.kube.nodes import ARGUMENTS_ANNOTATION, RegisteredNode
from rke2_acceptance.cluster.queries.results import parse_stdout, require_executed, require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.backup.download import prepare_download
from rke2_acceptance.components.backup.membership import (
    Membership,
    StoredMember,
    read_database_membership,
    read_snapshot_membership,
)
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.components.nodes.private_files import build_root_request
from rke2_acceptance.operations.discovery.discover import Discovery, reach_nodes, use_nodes
from rke2_acceptance.operations.discovery.hosts import LoginServer
from rke2_acceptance.operations.discovery.nodes import UNKNOWN_MACHINE_ID
from rke2_acceptance.operations.discovery.vip import find_vip
from rke2_acceptance.operations.health.detection import list_known_addresses
lazy from rke2_acceptance.cluster.inventory.access import Rke2Paths
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.operations.discovery.hosts import ApiUnavailableError, HostFacts

_MAX_DOWNLOADS: Final = 3


def discover_without_api(
    seed: Cluster, failure: ApiUnavailableError, snapshot: Path | None, client: RemoteClient
) -> Discovery:
    """Return the cluster that etcd's data describes. Its nodes are verified like discovered ones.

    `snapshot` is a file on the workstation, or the name of a snapshot on the server.

    Raises:
        InconclusiveError: Nothing shows which nodes there are.
    """
    seed = use_nodes(seed, [replace(seed.first_control_plane, paths=failure.paths)], client)
    directory = f"{failure.paths.data_dir}/server"
    database = f"{directory}/db/etcd/member/snap/db"
    current = read_database_membership(prepare_download(seed, client, seed.admin_host, database))
    saved = _read_snapshot(seed, failure, snapshot, client)
    members = _query_members(seed, directory, client) or current.members or saved.members
    nodes = _merge_nodes(current.nodes, saved.nodes)
    nodes += _describe_unregistered_members(members, nodes, failure.paths)
    if not nodes:
        raise InconclusiveError(
            Finding(
                f"{seed.admin_host} has neither a working API, nor etcd's data, nor a snapshot",
                hint=Fix("pass --ssh another server, or give `restore before` a --snapshot=FILE"),
            )
        )
    nodes = [_update_if_login_server(node, failure.facts) for node in nodes]
    server = LoginServer(failure.facts, nodes, saved.uid or current.uid)
    cluster, cni, facts = reach_nodes(replace(seed, api_was_down=True), server, client)
    network = replace(cluster.network, cni=cni or Cni.OTHER)
    parts = {Part.CILIUM} if cni is Cni.CILIUM else set()
    with suppress(InconclusiveError):
        if vip := find_vip(cluster, facts, client):
            network = replace(network, vip=vip, endpoint=network.endpoint or Endpoint(str(vip)))
            parts.add(Part.KEEPALIVED)
    return Discovery(replace(cluster, network=network, parts=frozenset(parts)), server.cluster_uid)


def _read_snapshot(
    seed: Cluster, failure: ApiUnavailableError, snapshot: Path | None, client: RemoteClient
) -> Membership:
    """Return the machines in the named snapshot, or else in the server's newest readable one."""
    local = Membership()
    with suppress(OSError):
        if snapshot and snapshot.is_file():
            local = read_snapshot_membership(snapshot)
    # A file that does not have the login server may be another cluster's.
    if any(node.status.node_info.machine_id == failure.facts.machine_id for node in local.nodes):
        return local
    paths = _list_snapshots(seed, failure.paths, client)
    paths.sort(key=lambda path: not snapshot or posixpath.basename(path) != snapshot.name)
    for path in paths[:_MAX_DOWNLOADS]:
        stored = read_snapshot_membership(prepare_download(seed, client, seed.admin_host, path))
        if stored.nodes:
            return stored
    has_server = any(_is_login_server(node, failure.facts) for node in local.nodes)
    return local if has_server else Membership()


def _list_snapshots(seed: Cluster, paths: Rke2Paths, client: RemoteClient) -> list[str]:
    """Return the server's snapshots, newest first, and then those that a restore has uploaded."""
    server = seed.first_control_plane
    found = []
    with suppress(InconclusiveError):
        files = SnapshotFiles(seed, client).on_server(server)
        found += sorted(files, key=lambda path: files[path].modified, reverse=True)
        request = build_root_request(seed, server, f"ls {paths.data_dir}/server/restore-*/snapshot")
        found += reversed(require_executed(client.send([request])[request]).text.splitlines())
    return [path for path in found if path.startswith("/")]


def _query_members(seed: Cluster, directory: str, client: RemoteClient) -> list[StoredMember]:
    """Return the members according to etcd's peer port, which answers even without a quorum."""
    tls = f"{directory}/tls/etcd"
    script = (
        f'curl -sf --http1.1 --noproxy "*" -m 3 --cacert {tls}/peer-ca.crt'
        f" --cert {tls}/peer-server-client.crt --key {tls}/peer-server-client.key"
        " https://127.0.0.1:2380/members"
    )
    request = build_root_request(seed, seed.first_control_plane, script)
    try:
        result = require_success(client.send([request])[request])
        return parse_stdout(result, as_json(list[StoredMember]))
    except InconclusiveError:
        return []


def _merge_nodes(
    current: Iterable[RegisteredNode], saved: Iterable[RegisteredNode]
) -> list[RegisteredNode]:
    """Return the current Nodes, and the saved ones whose name and address were not reused."""
    nodes = list(current)
    taken = {text for node in nodes for text in (node.name, *list_known_addresses(node))}
    nodes += (node for node in saved if taken.isdisjoint([node.name, *list_known_addresses(node)]))
    return nodes


def _describe_unregistered_members(
    members: Iterable[StoredMember], nodes: list[RegisteredNode], paths: Rke2Paths
) -> Iterator[RegisteredNode]:
    """Yield a Node for each member that has none. No host can show its machine ID."""
    known = {text for node in nodes for text in (node.name, *list_known_addresses(node))}
    arguments = ["--data-dir", paths.data_dir, "--write-kubeconfig", paths.kubeconfig]
    roles = ("etcd", "control-plane")
    for number, member in enumerate(members, start=1):
        # RKE2 appends a random suffix to the node's name. A member that never started has no name.
        name = re.sub(r"-[0-9a-f]{8}$", "", member.name) or f"unnamed-member-{number}"
        address = ""
        with suppress(ValueError, IndexError):
            address = urlsplit(member.peer_urls[0]).hostname or ""
        if name in known or address in known:
            continue
        known |= {name, address}
        metadata = {
            "name": name,
            "labels": {f"node-role.kubernetes.io/{role}": "true" for role in roles},
            "annotations": {ARGUMENTS_ANNOTATION: json.dumps(arguments)},
        }
        status = {
            "addresses": [{"type": "InternalIP", "address": address}],
            "nodeInfo": {"machineID": UNKNOWN_MACHINE_ID},
        }
        yield decode(json.dumps({"metadata": metadata, "status": status}), RegisteredNode)


def _is_login_server(node: RegisteredNode, facts: HostFacts) -> bool:
    """Return whether the Node is a server whose address the login server has."""
    has_address = not facts.addresses.isdisjoint(list_known_addresses(node)[:1])
    return node.role is Role.CONTROL_PLANE and has_address


def _update_if_login_server(node: RegisteredNode, facts: HostFacts) -> RegisteredNode:
    """Give the login server's Node its present machine ID, since it may have been reinstalled."""
    if not _is_login_server(node, facts):
        return node
    node_info = structs.replace(node.status.node_info, machine_id=facts.machine_id)
    return structs.replace(node, status=structs.replace(node.status, node_info=node_info))
