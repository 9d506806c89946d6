"""Phase F6, the snapshot, outage and restore test (runbook, "Phase F6").

The phase waits for phase C. Its gates run from top to bottom, with `-m destructive`. P1 to P4 count
only in that run, and so does a gate that you add among them, such as `P3.offsite`.
"""

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.api import gate, require_no_findings, run_drill
from rke2_acceptance.components.control_plane.outage import ControlPlaneOutage
from rke2_acceptance.components.etcd.etcd import (
    check_etcd_voter_on_every_server,
    merge_alarm_findings,
)
from rke2_acceptance.components.nodes.server_ports import ServerPorts, require_open_ports
from rke2_acceptance.components.restore_drill.journal import check_journal_becomes_clean
from rke2_acceptance.components.restore_drill.reset import clean_up_after_restore
from rke2_acceptance.components.restore_drill.restore import RestoreDrill
from rke2_acceptance.components.restore_drill.snapshot import (
    reverify_copies_if_stale,
    reverify_quorum_if_stale,
    take_snapshot,
    verify_quorum,
    verify_snapshot_contents,
    verify_snapshot_copies,
)

from ..helpers import Record, join_words
from ..retries import check_softly, soft_checks
from ..sentences import describe_voters

if TYPE_CHECKING:
    from rke2_acceptance.api import AvailabilityMonitor, Cluster, DrillContext, Wait
    from rke2_acceptance.components.etcd.etcd import Etcd
    from rke2_acceptance.components.nodes.api import Api
    from rke2_acceptance.components.nodes.journal import Journals
    from rke2_acceptance.components.restore_drill.snapshot import (
        Copier,
        RestoreBaseline,
        RestoreState,
        Snapshot,
    )


@gate(
    "F6-1",
    claim="etcd has one started voting member per server today",
    label="etcd: {servers} voters today",
)
def test_quorum_is_recorded_today(etcd: Etcd, cluster: Cluster, record: Record) -> None:
    """Runbook F6-1: etcd member list → exactly 3 members, all started.

    STOP: member count != 3 or any member not started.
    """
    findings = check_etcd_voter_on_every_server(etcd.membership(), cluster)
    require_no_findings(merge_alarm_findings(findings))
    record("observed", describe_voters(cluster))


@gate(
    "P1",
    after="F6-1",
    claim="etcd has quorum and /readyz through the VIP is ok right now",
    label="etcd has quorum and the API is ready now",
)
def test_quorum_and_api_are_evidenced_just_now(
    etcd: Etcd, api: Api, server_ports: ServerPorts, memory: RestoreState, record: Record
) -> None:
    """Runbook P1: F6-1 with today's date, plus readyz → ok, immediately before any stop.

    STOP: any P1-P4 item not PASS → do NOT run F6-2/F6-3.
    """
    verify_quorum(etcd, api, memory)
    # After the reset, every peer rejoins over new connections.
    require_open_ports(server_ports.blocked_for_etcd() + server_ports.blocked_for_api(), record)
    record("observed", [describe_voters(etcd.cluster), "Through the VIP, /readyz answered `ok`."])


@gate(
    "P2",
    after="P1",
    claim="a snapshot is saved and copied out of cp01's failure domain",
    label="etcd snapshot saved and copied to the bastion",
)
def test_a_snapshot_is_saved_and_copied_off_cp01(
    drill_context: DrillContext,
    cluster: Cluster,
    copier: Copier,
    memory: RestoreState,
    record: Record,
) -> None:
    """Runbook P2: `rke2 etcd-snapshot save --name pre-addons-fase6`, `ls`, copy it to ops01.

    STOP: any P1-P4 item not PASS → do NOT run F6-2/F6-3.
    """
    name = cluster.names.get("etcd_snapshot", "pre-addons-fase6")
    memory.snapshot = take_snapshot(
        drill_context,
        copier,
        command=f"sudo -n /usr/local/bin/rke2 etcd-snapshot save --name {name}",
        name=name,
        within=cluster.limits.snapshot_save,
    )
    record("snapshot", memory.snapshot.summarize())
    record(
        "observed",
        f"The snapshot {memory.snapshot.name} was saved on {cluster.first_control_plane.name} "
        f"and copied to {memory.snapshot.copy_path} on {cluster.admin_host}.",
    )


@gate(
    "P3",
    after="P2",
    claim="the snapshot is intact, the saved token decrypts it, and its copy has the same SHA-256",
    label="snapshot and copy are intact and identical",
)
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


@gate("P4", claim="a named person authorizes the API downtime")
def test_a_named_human_authorizes_the_downtime(drill_context: DrillContext, record: Record) -> None:
    """Runbook P4: name, date, scope and window recorded before the first stop of F6-3.

    STOP: no recorded authorization line = gate NOT passed.
    """
    drill_context.authorization.require_not_expired()
    record("authorization", drill_context.authorization.to_log_fields())


def _stop_cp02(drill_context: DrillContext, watch: AvailabilityMonitor, cluster: Cluster) -> None:
    # The inventory's `stop_method` decides which commands stop the server.
    limits = cluster.limits
    outage = ControlPlaneOutage(
        drill_context,
        target_name=cluster.control_planes[1].name,
        down_for=limits.outage_watch,
        longest_outage=limits.outage_longest,
        outage_within=limits.outage_window,
        back_within=limits.peer_rejoin,
        undo_after=limits.undo_outage,
    )
    run_drill(outage, watch)


@pytest.mark.drill
@gate(
    "F6-2",
    after=["P1", "P2", "P3", "P4"],
    claim="the API stays available through the VIP while one server is down",
    label="outage of one server",
)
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
    reverify_copies_if_stale(drill_context, snapshot, max_age=cluster.limits.p3_max_age)
    reverify_quorum_if_stale(drill_context, memory, max_age=cluster.limits.p1_max_age)
    _stop_cp02(drill_context, watch, cluster)


@pytest.mark.drill
@gate(
    "F6-3",
    after=["P1", "P2", "P3", "P4", "F6-2"],
    claim="the snapshot is restored, and the restored cluster is healthy",
    label="restore from the snapshot",
)
def test_the_snapshot_is_really_restored(
    drill_context: DrillContext,
    cluster: Cluster,
    memory: RestoreState,
    snapshot: Snapshot,
    record: Record,
) -> None:
    """Runbook F6-3: stop all, cluster-reset with the snapshot on cp01, rejoin the peers.

    STOP: reset/restore failure is an immediate STOP-and-escalate condition; never retried.
    """
    drill_context.require_only_control_planes()
    reverify_quorum_if_stale(drill_context, memory, max_age=cluster.limits.p1_max_age)
    # A reset has no undo, so its commands are not editable here. `--plan` lists them.
    RestoreDrill(
        drill_context,
        snapshot,
        reset_within=cluster.limits.cluster_reset,
        first_start_within=cluster.limits.api_port_open,
        rejoin_within=cluster.limits.peer_rejoin,
    ).run()
    record(
        "observed",
        f"The snapshot {snapshot.name} was restored on {cluster.first_control_plane.name}. The "
        "marker from before the snapshot exists, and the one from after it is gone. "
        f"{describe_voters(cluster)}",
    )


@gate(
    "F6-3.journal",
    after="F6-3",
    claim="the journals of all servers are clean since the restore",
    label="journals are clean since the restore",
)
def test_the_journals_are_clean_since_the_restore(
    journals: Journals,
    cluster: Cluster,
    restore_began: Mapping[str, RestoreBaseline],
    wait: Wait,
    record: Record,
) -> None:
    """Runbook F6-3 step 6: no corruption, checksum, panic or db damage in any CP's journal.

    STOP: any such line, or `failed to start` recurring after 2 minutes: the restore is FAILED.
    """
    with soft_checks():
        for node in cluster.control_planes:
            baseline = restore_began[node.name]
            read = partial(journals.for_node.polling(), node, baseline.clock)
            check_softly(
                check_journal_becomes_clean,
                read,
                wait,
                cluster.limits,
                baseline.restarts,
                within=cluster.limits.journal_quiet,
            )
    servers = join_words(node.name for node in cluster.control_planes)
    record(
        "observed",
        f"Since the restore, the journals of {servers} report no corruption, checksum error, "
        "panic or recurring failure to start.",
    )


@gate(
    "F6-1R",
    after="F6-3",
    claim="etcd has one started voting member per server after the restore",
    label="etcd: {servers} voters after the restore",
)
def test_quorum_is_recorded_after_the_restore(etcd: Etcd, cluster: Cluster, record: Record) -> None:
    """Runbook F6-3: after the test, re-run F6-1.

    STOP: member count != 3 or any member not started.
    """
    findings = check_etcd_voter_on_every_server(etcd.membership.refresh(), cluster)
    require_no_findings(merge_alarm_findings(findings))
    record("observed", describe_voters(cluster))


@pytest.mark.drill
@gate(
    "F6-2R",
    after=["F6-3", "F6-3.journal", "F6-1R"],
    claim="after the restore, the API stays available while one server is down",
    label="outage of one server, after the restore",
)
def test_one_control_plane_fails_after_the_restore(
    drill_context: DrillContext, watch: AvailabilityMonitor, cluster: Cluster
) -> None:
    """Runbook F6-3: after the test, re-run F6-2.

    STOP: API via VIP fails while one CP is stopped.
    """
    drill_context.require_only_control_planes()
    _stop_cp02(drill_context, watch, cluster)
    clean_up_after_restore(drill_context)
