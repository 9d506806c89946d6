"""The gates of `restore before`, which include what the runbook's P1 to P4 require."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.restore import before, conditions, snapshot
from rke2_acceptance.session.restore.procedure import STEPS

if TYPE_CHECKING:
    from rke2_acceptance.restore.context import RestoreContext

pytestmark = pytest.mark.restore_before
gate = STEPS["before"].gate
NEEDS_SNAPSHOT = ["restore.before.snapshot"]


@gate("nodes", stop="A server that nobody stops keeps serving the old cluster.")
def test_nodes(restore: RestoreContext) -> None:
    """Every node answers, or is declared off and is silent."""
    before.begin_attempt(restore)
    restore.require(conditions.check_nodes_accounted_for(restore.observation))


@gate("off-majority", stop="The agents could follow the old cluster.", acceptable=True)
def test_off_majority(restore: RestoreContext) -> None:
    """The servers that are declared off cannot form a quorum."""
    restore.require_unless_accepted(
        conditions.check_off_servers_are_minority(
            restore.cluster, restore.attempt, restore.observation.unreachable
        )
    )


@gate("rancher", stop="Rancher must restore the clusters that it provisions.")
def test_rancher(restore: RestoreContext) -> None:
    """Rancher has not provisioned the cluster."""
    restore.require(before.check_not_provisioned_by_rancher)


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


@gate(
    "inventory",
    stop="The restore stops only the nodes that it knows.",
    depends_on=["restore.before.identity"],
    acceptable=True,
)
def test_inventory(restore: RestoreContext) -> None:
    """The inventory has every etcd member and every Node."""
    restore.require_unless_accepted(before.check_inventory_has_all_members)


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


@gate("space", stop="The reset would hang or fail halfway.", depends_on=NEEDS_SNAPSHOT)
def test_space(restore: RestoreContext) -> None:
    """The snapshot fits etcd's quota, and the disks have room for it and the present state."""
    servers = [state.node for state in restore.observation.servers if state.node.runs_etcd]
    restore.require(restore.for_each_node(servers, before.check_snapshot_fits))
    restore.require(before.check_present_state_fits(restore, servers))


@gate("setup", stop="A step would fail while the cluster is down.")
def test_setup(restore: RestoreContext) -> None:
    """The steps can run on every node, and from this workstation."""
    nodes = [state.node for state in restore.observation.nodes.values()]
    restore.require(
        restore.for_each_node(nodes, before.check_steps_can_run),
        restore.run.formatter.check_can_run(restore.attempt),
    )


@gate(
    "quorum",
    stop="Try to bring a majority of the servers back first.",
    acceptable=True,
)
def test_quorum(restore: RestoreContext) -> None:
    """All etcd members are started, and the API is ready (P1)."""
    restore.require_unless_accepted(before.check_quorum_and_api)


@gate(
    "loss",
    stop="Nobody can weigh a loss that is not known.",
    depends_on=["restore.before.identity"],
    acceptable=True,
)
def test_loss(restore: RestoreContext) -> None:
    """What the restore will lose is known."""
    restore.require_unless_accepted(snapshot.check_losses_known)


@gate(
    "attempt", stop="Two restores at once give two clusters.", depends_on=["restore.before.version"]
)
def test_attempt(restore: RestoreContext) -> None:
    """No other restore is unfinished."""
    restore.require(before.check_attempt_is_only_one)


@gate("approval", stop="All servers will stop, and the API will be down.", last=True)
def test_approval(restore: RestoreContext) -> None:
    """A named person authorizes the downtime and the loss (P4)."""
    assert restore.request.authorized_by, "nobody has authorized the restore: add --authorize=NAME"
    before.open_attempt(restore)
