"""Phase F6, read-only gates: quorum recorded, journals clean (runbook, "Phase F6")."""

# `make docs` generates the comment above each test from
# rke2_acceptance/procedures/runbook/tables/f6.py. Phase F6 also waits for phase C.

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, require_no_findings
from rke2_acceptance.components.etcd.etcd import (
    check_etcd_voter_on_every_server,
    merge_alarm_findings,
)
from rke2_acceptance.components.nodes.server_ports import ServerPorts, require_open_ports
from rke2_acceptance.components.restore_drill.journal import check_journal_becomes_clean
from rke2_acceptance.components.restore_drill.snapshot import verify_quorum

from ..helpers import Record, check_softly, join_words, soft_checks
from ..sentences import describe_voters

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.api import Cluster, Wait
    from rke2_acceptance.components.etcd.etcd import Etcd
    from rke2_acceptance.components.nodes.api import Api
    from rke2_acceptance.components.nodes.journal import Journals
    from rke2_acceptance.components.restore_drill.snapshot import RestoreBaseline, RestoreState


# Claim: etcd has one started voting member per server today.
# Mode: read-only. A failure cannot be accepted.
@gate("F6-1")
def test_quorum_is_recorded_today(etcd: Etcd, cluster: Cluster, record: Record) -> None:
    """Runbook F6-1: etcd member list → exactly 3 members, all started.

    STOP: member count != 3 or any member not started.
    """
    findings = check_etcd_voter_on_every_server(etcd.membership(), cluster)
    require_no_findings(merge_alarm_findings(findings))
    record("observed", describe_voters(cluster))


# Claim: etcd has quorum and /readyz through the VIP is ok right now.
# Mode: read-only.
# After: F6-1. A failure cannot be accepted.
@gate("P1")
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


# Claim: the journals of all servers are clean since the restore.
# Mode: read-only.
# After: F6-3. A failure cannot be accepted.
@gate("F6-3.journal")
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
            check_softly(check_journal_becomes_clean, read, wait, cluster.limits, baseline.restarts)
    servers = join_words(node.name for node in cluster.control_planes)
    record(
        "observed",
        f"Since the restore, the journals of {servers} report no corruption, checksum error, "
        "panic or recurring failure to start.",
    )


# Claim: etcd has one started voting member per server after the restore.
# Mode: read-only.
# After: F6-3. A failure cannot be accepted.
@gate("F6-1R")
def test_quorum_is_recorded_after_the_restore(etcd: Etcd, cluster: Cluster, record: Record) -> None:
    """Runbook F6-3: after the test, re-run F6-1.

    STOP: member count != 3 or any member not started.
    """
    findings = check_etcd_voter_on_every_server(etcd.membership.refresh(), cluster)
    require_no_findings(merge_alarm_findings(findings))
    record("observed", describe_voters(cluster))
