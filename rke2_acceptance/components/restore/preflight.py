"""Checks, before any server is stopped, for whatever could make a restore fail halfway."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.control_plane.outage import (
    Mounts,
    NodeMounts,
    check_killall_is_safe,
)
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles, check_enough_space
from rke2_acceptance.components.etcd.snapshots import (
    RKE2_DATA_DIR,
    is_normalized_subpath,
)
from rke2_acceptance.components.etcd.status import EtcdStatus, NodeStatusView
from rke2_acceptance.components.nodes.rke2 import Rke2
from rke2_acceptance.components.preconditions.proxmox import (
    Proxmox,
    check_vm_snapshots_predate_rke2,
)
from rke2_acceptance.components.restore.seal import ServerSeal
from rke2_acceptance.components.restore.server_setup import (
    ServerSetups,
    build_review_findings,
    check_setup_allows_reset,
    check_token_matches,
)
from rke2_acceptance.components.restore.snapshot.markers import Markers
from rke2_acceptance.components.restore.verification import check_both_markers_exist
from rke2_acceptance.components.secrets.encryption import (
    Encryption,
    check_encryption_enabled,
    check_encryption_unchanged,
)
from rke2_acceptance.drills.units import check_no_leftover_units
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.machine import SERVER_DB_DIR, Machines
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import Unknown, excerpt, require_success

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.components.restore.snapshot.take import Snapshot
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.host.units import Unit


def require_restore_preconditions(context: DrillContext, snapshot: Snapshot) -> None:
    """Raise unless the cluster meets every precondition of a restore. Nothing is changed.

    This checks the snapshot's path, the markers, configuration, token, encryption, disk space, VM
    snapshots, mounted volumes and leftovers of earlier drills.
    """
    cluster, client = context.cluster, context.client
    first, nodes = cluster.first_control_plane, cluster.control_planes
    context.clear_cache()
    markers, encryption = Markers(cluster, client), Encryption(cluster, client)
    setup = ServerSetups(cluster, client)

    def check_leftovers(node: Node) -> Findings:
        return check_no_leftover_units(context.units.leftovers(node), node)

    def check_space() -> Findings:
        files = SnapshotFiles(cluster, client)
        free = {node.name: files.free_bytes(node.name, SERVER_DB_DIR) for node in nodes}
        return check_space_for_databases(
            free, EtcdStatus(cluster, client).via_all_servers(), cluster
        )

    context.require(
        lambda: check_restore_path(snapshot.path),
        lambda: check_both_markers_exist(
            markers.marker(first, context.run, 1), markers.marker(first, context.run, 2)
        ),
        lambda: check_setup_allows_reset(
            Rke2(cluster, client).configuration(), setup.on_node(first), first
        ),
        lambda: check_token_matches(setup.on_node(first), cluster.controller.get("node_token")),
        lambda: check_encryption_enabled(encryption.cluster_status(), cluster),
        lambda: check_encryption_unchanged(
            snapshot.encryption, encryption.cluster_status(), cluster
        ),
        check_space,
        lambda: check_vm_snapshots_predate_rke2(
            Proxmox(cluster, client).snapshots(), cluster.limits
        ),
        *(partial(_check_node_can_be_sealed, context, node) for node in nodes),
        *(partial(check_leftovers, node) for node in nodes),
        *(partial(check_killall_is_safe, node, cluster, client) for node in nodes),
        failure_message="the restore was not started",
    )


def _check_node_can_be_sealed(context: DrillContext, node: Node) -> Findings:
    """Return findings unless the database can be moved and the server can restart unattended.

    Marks left by an unfinished restore are reported too.
    """
    cluster, client = context.cluster, context.client
    list_missing = "for t in curl flock ss timeout; do command -v $t >/dev/null || echo $t; done"
    request = HostCommand(node.name, f"sudo -n sh -c '{list_missing}'", cluster.limits.command)
    results, mark_findings = (
        client.send([request]),
        ServerSeal(context).check_no_unfinished_restore(node),
    )
    server = context.units.services(node).server
    mounted, remnants = (
        Mounts(cluster, client).for_node(node),
        Machines(cluster, client).etcd_remnants(node),
    )
    return (
        *mark_findings,
        *check_database_movable(
            mounted, remnants.db, is_first_server=node == cluster.first_control_plane
        ),
        *check_server_can_restart(node, server, require_success(results[request]).text),
    )


def check_restore_path(path: str) -> Findings:
    """Return a finding unless the path is a normalized, non-zip path in RKE2's data directory.

    With an empty path the reset would report success and restore nothing.
    """
    if is_normalized_subpath(path, RKE2_DATA_DIR) and not path.endswith(".zip"):
        return ()
    observed = f"the restore path is {excerpt(path)}"
    return build_review_findings(
        "", [Finding(observed, expected=f"expected a normalized path under {RKE2_DATA_DIR}")]
    )


def check_database_movable(
    mounted: NodeMounts, resolved_db_path: str, *, is_first_server: bool
) -> Findings:
    """Return a finding for each mount or symlink that prevents moving the database aside.

    A mount point cannot be renamed, and a mount inside a peer's database would move with it.
    """
    directory = f"{SERVER_DB_DIR}/etcd/" if is_first_server else f"{SERVER_DB_DIR}/"
    problems = [
        f"{excerpt(mount.target)} is a mount point"
        for mount in mounted.mounts
        if mount.target == SERVER_DB_DIR or f"{mount.target}/".startswith(directory)
    ]
    if resolved_db_path != SERVER_DB_DIR and not is_first_server:
        problems.append(f"{SERVER_DB_DIR} resolves to {excerpt(resolved_db_path)}")
    return build_review_findings(
        mounted.node, (f"{problem}, and cannot be moved aside" for problem in problems)
    )


def check_server_can_restart(node: Node, server: Unit, missing_commands: str) -> Findings:
    """Return a finding for each command that the undo timer lacks, and for a disabled unit.

    A reboot removes the timer, so the server must then start at boot.
    """
    problems = [f"{excerpt(command)} is not installed" for command in missing_commands.split()]
    if server.file_state != "enabled":
        problems.append(f"{server.name} is {excerpt(server.file_state)}, expected enabled")
    return build_review_findings(node.name, problems)


def check_space_for_databases(
    free_bytes: Mapping[str, int], member_progress: Iterable[NodeStatusView], cluster: Cluster
) -> Findings:
    """Return a finding for each server that lacks space for several copies of the database.

    The space is needed because the restore keeps the old database.
    """
    sizes = [
        status.db_size
        for view in member_progress
        if not isinstance(view.cluster_status, Unknown)
        for status in view.cluster_status.statuses
    ]
    if not sizes:
        observed = "no etcd member reports its database size"
        raise InconclusiveError(Finding(observed, hint="check etcd's status (F6-1)"))
    needed = int(max(sizes) * cluster.limits.free_space_factor)
    return tuple(
        finding
        for host in free_bytes
        for finding in check_enough_space(free_bytes[host], needed, host, SERVER_DB_DIR)
    )
