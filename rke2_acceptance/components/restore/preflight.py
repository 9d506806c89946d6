"""Before the first stop of a restore: everything that could make it fail half-way is looked at."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.control_plane.mounts import Mounts, NodeMounts
from rke2_acceptance.components.control_plane.outage import check_killall_is_safe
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
from rke2_acceptance.components.restore.snapshot.files import SnapshotFiles, check_enough_space
from rke2_acceptance.components.restore.snapshot.markers import Markers
from rke2_acceptance.components.restore.snapshot.snapshots import (
    RKE2_DATA_DIR,
    is_normalized_subpath,
)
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
    """Markers, configuration, token, encryption, space, volumes, leftovers; it changes nothing."""
    cluster, client = context.cluster, context.client
    first, nodes = cluster.first_control_plane, cluster.control_planes
    context.clear_cache()
    markers, encryption = Markers(cluster, client), Encryption(cluster, client)
    setup = ServerSetups(cluster, client)

    def left(node: Node) -> Findings:
        return check_no_leftover_units(context.units.leftovers(node), node)

    def space() -> Findings:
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
        space,
        lambda: check_vm_snapshots_predate_rke2(
            Proxmox(cluster, client).snapshots(), cluster.limits
        ),
        *(partial(_check_node_can_be_sealed, context, node) for node in nodes),
        *(partial(left, node) for node in nodes),
        *(partial(check_killall_is_safe, node, cluster, client) for node in nodes),
        failure_message="the restore is not begun",
    )


def _check_node_can_be_sealed(context: DrillContext, node: Node) -> Findings:
    """Its database can be moved aside, and its server comes back by itself."""
    cluster, client = context.cluster, context.client
    missing = "for t in curl flock ss timeout; do command -v $t >/dev/null || echo $t; done"
    tools = HostCommand(node.name, f"sudo -n sh -c '{missing}'", cluster.limits.command)
    answers, marks = client.send([tools]), ServerSeal(context).check_no_unfinished_restore(node)
    server = context.units.services(node).server
    mounted, remains = (
        Mounts(cluster, client).for_node(node),
        Machines(cluster, client).etcd_remnants(node),
    )
    return (
        *marks,
        *check_database_movable(
            mounted, remains.db, is_first_server=node == cluster.first_control_plane
        ),
        *check_server_can_restart(node, server, require_success(answers[tools]).text),
    )


def check_restore_path(path: str) -> Findings:
    """The restore path is absolute, plain, below RKE2's data folder, and not compressed.

    With an empty one the reset would be a bare one: it says it succeeded and restores nothing.
    """
    if is_normalized_subpath(path, RKE2_DATA_DIR) and not path.endswith(".zip"):
        return ()
    seen = f"the restore path is {excerpt(path)}"
    return build_review_findings(
        "", [Finding(seen, expected=f"must be a plain path below {RKE2_DATA_DIR}")]
    )


def check_database_movable(
    mounted: NodeMounts, resolved_db_path: str, *, is_first_server: bool
) -> Findings:
    """No mount point can be renamed; what is mounted in a peer's database would go with it."""
    folder = f"{SERVER_DB_DIR}/etcd/" if is_first_server else f"{SERVER_DB_DIR}/"
    found = [
        f"{excerpt(each.target)} is a mount of its own"
        for each in mounted.mounts
        if each.target == SERVER_DB_DIR or f"{each.target}/".startswith(folder)
    ]
    if resolved_db_path != SERVER_DB_DIR and not is_first_server:
        found.append(f"{SERVER_DB_DIR} leads to {excerpt(resolved_db_path)}")
    return build_review_findings(
        mounted.node, (f"{why}, and cannot be moved aside" for why in found)
    )


def check_server_can_restart(node: Node, server: Unit, missing_commands: str) -> Findings:
    """The timer has its programs, and a reboot, which loses the timer, starts the server."""
    found = [f"{excerpt(each)} is not installed" for each in missing_commands.split()]
    if server.file_state != "enabled":
        found.append(f"{server.name} is {excerpt(server.file_state)}, must be enabled")
    return build_review_findings(node.name, found)


def check_space_for_databases(
    free_bytes: Mapping[str, int], member_progress: Iterable[NodeStatusView], cluster: Cluster
) -> Findings:
    """Each control plane has bytes `free_bytes` for its database a few times over: the old is kept."""
    sizes = [
        status.db_size
        for each in member_progress
        if not isinstance(each.cluster_status, Unknown)
        for status in each.cluster_status.statuses
    ]
    if not sizes:
        silent = "no member of etcd tells how large its database is"
        raise InconclusiveError(Finding(silent, hint="etcd's status (F6-1)"))
    needed = int(max(sizes) * cluster.limits.free_space_factor)
    return tuple(
        each
        for host in free_bytes
        for each in check_enough_space(free_bytes[host], needed, host, SERVER_DB_DIR)
    )
