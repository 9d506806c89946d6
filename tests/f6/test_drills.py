"""Phase F6, the snapshot, outage and restore gates, which need authorization (runbook, F6)."""

# `make docs` generates the comment above each test from
# rke2_acceptance/procedures/runbook/tables/f6.py. Phase F6 also waits for phase C.

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, run_drill
from rke2_acceptance.components.control_plane.outage import ControlPlaneOutage
from rke2_acceptance.components.restore_drill.reset import clean_up_after_restore
from rke2_acceptance.components.restore_drill.restore import RestoreDrill
from rke2_acceptance.components.restore_drill.snapshot import (
    reverify_copies_if_stale,
    reverify_quorum_if_stale,
    take_snapshot,
    verify_snapshot_contents,
    verify_snapshot_copies,
)

from ..sentences import describe_voters

if TYPE_CHECKING:
    from rke2_acceptance.api import AvailabilityMonitor, Cluster, DrillContext
    from rke2_acceptance.components.restore_drill.snapshot import Copier, RestoreState, Snapshot

    from ..helpers import Record


# Claim: a snapshot is saved and copied out of cp01's failure domain.
# Mode: prepares a drill. It needs --authorize.
# After: P1. A failure cannot be accepted.
@gate("P2")
def test_a_snapshot_is_saved_and_copied_off_cp01(
    drill_context: DrillContext, copier: Copier, memory: RestoreState, record: Record
) -> None:
    """Runbook P2: `rke2 etcd-snapshot save --name pre-addons-fase6`, `ls`, copy it to ops01.

    STOP: any P1-P4 item not PASS → do NOT run F6-2/F6-3.
    """
    memory.snapshot = take_snapshot(drill_context, copier)
    record("snapshot", memory.snapshot.summarize())
    cluster = drill_context.cluster
    record(
        "observed",
        f"The snapshot {memory.snapshot.name} was saved on {cluster.first_control_plane.name} "
        f"and copied to {memory.snapshot.copy_path} on {cluster.admin_host}.",
    )


# Claim: the snapshot is intact, the saved token decrypts it, and its copy has the same SHA-256.
# Mode: prepares a drill. It needs --authorize.
# After: P2. A failure cannot be accepted.
@gate("P3")
def test_both_copies_have_the_same_sha256(
    drill_context: DrillContext, snapshot: Snapshot, record: Record
) -> None:
    """Runbook P3: sha256sum on cp01 and on the host that holds the copy → identical.

    The database in the snapshot must also be intact, and the saved token must open it.

    STOP: mismatch → re-copy and re-verify before anything else.
    """
    files = verify_snapshot_copies(drill_context, snapshot)
    verify_snapshot_contents(drill_context, snapshot)
    digests = [
        f"On {file.host}, the file has {file.size:,} bytes and the SHA-256 {file.sha256}."
        for file in files
    ]
    record("observed", [*digests, "The database is intact, and the saved token opens it."])


# Claim: a named person authorizes the API downtime.
# Mode: prepares a drill. It needs --authorize. A failure cannot be accepted.
@gate("P4")
def test_a_named_human_authorizes_the_downtime(drill_context: DrillContext, record: Record) -> None:
    """Runbook P4: name, date, scope and window recorded before the first stop of F6-3.

    STOP: no recorded authorization line = gate NOT passed.
    """
    drill_context.authorization.require_not_expired()
    record("authorization", drill_context.authorization.to_log_fields())


# Claim: the API stays available through the VIP while one server is down.
# Drill: stops one server. It needs --authorize.
# After: P1, P2, P3 and P4. A failure cannot be accepted.
@gate("F6-2")
def test_one_control_plane_fails_and_the_api_survives(
    drill_context: DrillContext,
    watch: AvailabilityMonitor,
    memory: RestoreState,
    snapshot: Snapshot,
    cluster: Cluster,
) -> None:
    """Runbook F6-2: stop rke2-server on cp02; readyz → ok throughout; start it; 3 members.

    STOP: API via VIP fails while one CP is stopped.
    """
    drill_context.require_only_control_planes()
    reverify_copies_if_stale(drill_context, snapshot)
    reverify_quorum_if_stale(drill_context, memory)
    run_drill(ControlPlaneOutage(drill_context, cluster.control_planes[1].name), watch)


# Claim: the snapshot is restored, and the restored cluster is healthy.
# Drill: takes the API down and resets etcd. It needs --authorize.
# After: P1, P2, P3, P4 and F6-2. A failure cannot be accepted.
@gate("F6-3")
def test_the_snapshot_is_really_restored(
    drill_context: DrillContext, memory: RestoreState, snapshot: Snapshot, record: Record
) -> None:
    """Runbook F6-3: stop all, cluster-reset with the snapshot on cp01, rejoin the peers.

    STOP: reset/restore failure is an immediate STOP-and-escalate condition; never retried.
    """
    drill_context.require_only_control_planes()
    reverify_quorum_if_stale(drill_context, memory)
    RestoreDrill(drill_context, snapshot).run()
    cluster = drill_context.cluster
    record(
        "observed",
        f"The snapshot {snapshot.name} was restored on {cluster.first_control_plane.name}. The "
        "marker from before the snapshot exists, and the one from after it is gone. "
        f"{describe_voters(cluster)}",
    )


# Claim: after the restore, the API stays available while one server is down.
# Drill: stops one server. It needs --authorize.
# After: F6-3, F6-3.journal and F6-1R. A failure cannot be accepted.
@gate("F6-2R")
def test_one_control_plane_fails_after_the_restore(
    drill_context: DrillContext, watch: AvailabilityMonitor, cluster: Cluster
) -> None:
    """Runbook F6-3: after the test, re-run F6-2.

    STOP: API via VIP fails while one CP is stopped.
    """
    drill_context.require_only_control_planes()
    run_drill(ControlPlaneOutage(drill_context, cluster.control_planes[1].name), watch)
    clean_up_after_restore(drill_context)
