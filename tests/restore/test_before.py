"""The gates of `restore before`, which include what the runbook's P1 to P4 require."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.common.messages.text import count_and_name, format_count
from rke2_acceptance.operations.restore import (
    before,
    conditions,
    reused_ids,
    sentences,
    snapshot,
    startup,
)
from rke2_acceptance.session.restore.procedure import STEPS

if TYPE_CHECKING:
    from rke2_acceptance.operations.restore.context import RestoreContext

pytestmark = pytest.mark.restore_before
gate = STEPS["before"].gate
NEEDS_SNAPSHOT = ["restore.before.snapshot"]


@gate("nodes", stop="A server that nobody stops keeps serving the old cluster.")
def test_nodes(restore: RestoreContext) -> None:
    """Every node answers, or is declared off and is silent."""
    before.begin_attempt(restore)
    restore.require(before.check_nodes_known)
    restore.record_observed(sentences.describe_nodes(restore))


@gate("off-majority", stop="The agents could follow the old cluster.", acceptable=True)
def test_off_majority(restore: RestoreContext) -> None:
    """The servers that are declared off cannot form a quorum."""
    restore.require_unless_accepted(
        conditions.check_off_servers_are_minority(
            restore.cluster, restore.attempt, restore.observation.unreachable
        )
    )
    members = [node.name for node in restore.cluster.etcd_nodes]
    off = count_and_name(restore.attempt.off.keys() & members, "member")
    restore.record_observed(
        f"etcd has {format_count(len(members), 'member')}. The operators have declared {off} off."
    )


@gate("rancher", stop="Rancher must restore the clusters that it provisions.")
def test_rancher(restore: RestoreContext) -> None:
    """Rancher has not provisioned the cluster."""
    restore.require(before.check_not_provisioned_by_rancher)
    restore.record_observed(
        "Neither the inventory nor a server's configuration shows Rancher's provisioning."
    )


@gate(
    "snapshot",
    stop="RKE2 moves the database aside before it checks the file or the token.",
    depends_on=["restore.before.rancher"],
    acceptable=True,
)
def test_snapshot(restore: RestoreContext) -> None:
    """The snapshot is intact, and the token opens it."""
    restore.require(snapshot.check_snapshot_restorable)
    # Only what could not be checked is left, such as a KMS or an unknown format.
    restore.require_unless_accepted(restore.run.verification.findings)
    restore.record_observed(
        f"The snapshot {restore.attempt.snapshot_file} has the SHA-256 {restore.attempt.digest}.",
        "Its database is intact, and the token opened it.",
    )


@gate(
    "copy",
    stop="The reset may damage every copy on a server.",
    depends_on=NEEDS_SNAPSHOT,
    acceptable=True,
)
def test_copy(restore: RestoreContext) -> None:
    """A copy off all servers has the same digest (P2 and P3)."""
    restore.require(snapshot.check_workstation_keeps_copies)
    restore.require_unless_accepted(snapshot.check_copies_match)
    digests = restore.facts["sha256"]
    hosts = count_and_name(digests, "machine")
    restore.record_observed(f"The file has the SHA-256 {digests['workstation']} on {hosts}.")


@gate(
    "identity",
    stop="The restore would replace one cluster with another.",
    depends_on=NEEDS_SNAPSHOT,
    acceptable=True,
)
def test_identity(restore: RestoreContext) -> None:
    """The snapshot is this cluster's."""
    restore.require(snapshot.check_snapshot_of_this_cluster)
    restore.require_unless_accepted(snapshot.check_servers_of_this_cluster)
    restore.record_observed(
        f"In the snapshot, kube-system has the UID {restore.attempt.uid}.",
        "A server or this cluster's log has that UID or the snapshot's CA.",
    )


@gate(
    "inventory",
    stop="The restore stops only the nodes that it knows.",
    depends_on=["restore.before.identity"],
    acceptable=True,
)
def test_inventory(restore: RestoreContext) -> None:
    """The inventory has every etcd member and every Node."""
    restore.require_unless_accepted(before.check_inventory_has_all_members)
    nodes = count_and_name(restore.attempt.nodes, "node")
    restore.record_observed(f"The restore covers {nodes}, and no other member or Node is listed.")


@gate(
    "version",
    stop="RKE2 may not start on the restored data.",
    depends_on=NEEDS_SNAPSHOT,
    acceptable=True,
)
def test_version(restore: RestoreContext) -> None:
    """The version of RKE2 fits the snapshot."""
    restore.require(before.check_version_can_restore)
    restore.require_unless_accepted(before.check_version_close_to_snapshot)
    saved = count_and_name(set(restore.contents.nodes.values()), "version")
    restore.record_observed(
        f"The snapshot's Nodes have {saved}.", *sentences.describe_versions(restore)
    )


@gate("space", stop="The reset would hang or fail halfway.", depends_on=NEEDS_SNAPSHOT)
def test_space(restore: RestoreContext) -> None:
    """The snapshot fits etcd's quota, and the disks have room for it and the present state."""
    servers = [state.node for state in restore.observation.servers if state.node.runs_etcd]
    restore.require(restore.for_each_node(servers, before.check_snapshot_fits))
    restore.require(before.check_present_state_fits(restore, servers))
    checked = count_and_name((node.name for node in servers), "server")
    restore.record_observed(
        "The servers' space was measured before they were stopped."
        if restore.run.settled
        else f"etcd's quota and the free space are large enough on {checked}."
    )


@gate("setup", stop="A step would fail while the cluster is down.")
def test_setup(restore: RestoreContext) -> None:
    """The steps can run on every node, and from this workstation."""
    nodes = [state.node for state in restore.observation.nodes.values()]
    restore.require(
        restore.for_each_node(nodes, before.check_steps_can_run),
        restore.run.formatter.check_can_run(restore.attempt),
    )
    checked = count_and_name((node.name for node in nodes), "node")
    restore.record_observed(f"The programs, directories and settings were checked on {checked}.")


@gate(
    "quorum",
    stop="Try to bring a majority of the servers back first.",
    acceptable=True,
)
def test_quorum(restore: RestoreContext) -> None:
    """All etcd members are started, and the API is ready (P1)."""
    restore.require_unless_accepted(before.check_quorum_and_api)
    restore.record_observed(sentences.describe_etcd(restore))


@gate(
    "loss",
    stop="Nobody can weigh a loss that is not known.",
    depends_on=["restore.before.identity"],
    acceptable=True,
)
def test_loss(restore: RestoreContext) -> None:
    """What the restore will lose is known."""
    restore.require_unless_accepted(snapshot.check_losses_known)
    restore.record_observed(
        "The snapshot was compared with the running API. The section Loss has the result."
    )


@gate(
    "attempt", stop="Two restores at once give two clusters.", depends_on=["restore.before.version"]
)
def test_attempt(restore: RestoreContext) -> None:
    """No other restore is unfinished."""
    restore.require(before.check_attempt_is_only_one)
    replaced = count_and_name(restore.attempt.replaces, "earlier restore")
    restore.record_observed(
        f"The restore has the id {restore.attempt.id}, and replaces {replaced}."
    )


@gate(
    "reused-ids",
    stop="Old servers that boot could undo the restore.",
    depends_on=["restore.before.attempt"],
    acceptable=True,
)
def test_reused_ids(restore: RestoreContext) -> None:
    """No earlier restore lets the servers that are off overwrite this one."""
    attempt = restore.attempt
    reused_ids.record_old_peers(restore)
    alternatives = [
        state.name
        for state in restore.observation.servers
        if state.node.runs_etcd and state.name != attempt.server
    ]
    restore.require_unless_accepted(reused_ids.check_cannot_be_overwritten(attempt, alternatives))
    restore.record_observed(
        "The reset keeps etcd's IDs, but the servers that are off cannot form a quorum."
        if attempt.old_peer_ids
        else f"No server that answers shows that the reset on {attempt.server} keeps etcd's IDs."
    )


@gate(
    "startup",
    stop="RKE2 would not come back once it is stopped.",
    depends_on=["restore.before.attempt"],
    acceptable=True,
)
def test_startup(restore: RestoreContext) -> None:
    """RKE2 can start with the settings and files on each node."""
    restore.require_unless_accepted(startup.check_nodes_can_start, startup.check_server_ports)
    checked = count_and_name((state.name for state in startup.list_nodes_to_start(restore)), "node")
    restore.record_observed(f"The settings and the files that they name were checked on {checked}.")


@gate("approval", stop="All servers will stop, and the API will be down.", last=True)
def test_approval(restore: RestoreContext) -> None:
    """A named person authorizes the downtime and the loss (P4)."""
    assert restore.request.authorized_by, "nobody has authorized the restore: add --authorize=NAME"
    before.open_attempt(restore)
    restore.record_observed(
        f"{restore.request.authorized_by} has authorized the restore on {restore.attempt.server}."
    )
