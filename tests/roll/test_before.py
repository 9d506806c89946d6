"""The gates of `before`, and the gates that measure the same things again in later steps."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.operations.roll_checks import (
    preflight,
    rancher,
    rollback,
    snapshots,
    stored_versions,
    target,
)
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.waiting import wait_until
from rke2_acceptance.procedures.model.repeatable import Condition
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls import health
from rke2_acceptance.session.rolls.procedure import after, before, next_node

UPGRADE = [RollKind.UPGRADE]
SERVERS_CHANGE: Condition = (snapshots.changes_a_server, "this roll changes only agents")
SNAPSHOT_IS_DUE: Condition = (
    lambda roll, cluster: snapshots.changes_a_server(roll, cluster) and roll.may_be_unchanged,
    "a snapshot is required only at the start of a roll that changes a server",
)
DRAINS: Condition = (lambda roll, _: roll.drains, "neither --drain nor a Plan drains this node")
# A drained node uses up budgets and room, which must not keep the roll from being resumed.
DRAINS_ARE_AHEAD: Condition = (
    lambda roll, _: roll.drains and not roll.has_started,
    "this is checked only at the start of a roll in which --drain or a Plan drains",
)


@before.gate(
    "health",
    stop="Repair these problems first, or accept each known one with a reason.",
    first=True,
)
def test_health(roll: RollContext) -> None:
    """Health has no unaccepted failure, and every drill is undone."""
    health.require_health_before(roll)
    roll.require(target.record_versions)


@before.gate(
    "rancher",
    stop="Rancher does not wait for these gates, and may undo an upgrade that it did not perform.",
    kinds=UPGRADE,
    acceptable=True,
)
def test_rancher(roll: RollContext) -> None:
    """The upgrade does not conflict with Rancher."""
    roll.require(rancher.check_upgrade_ownership)


@before.gate(
    "target",
    stop="RKE2 prevents neither a downgrade nor a skipped minor version, and supports neither.",
    kinds=UPGRADE,
)
def test_target(roll: RollContext) -> None:
    """The target is newer, by at most one minor version."""
    roll.require(target.check_target)


@before.gate(
    "skew",
    stop="Kubernetes does not support a kubelet that is newer than an API server.",
    kinds=UPGRADE,
    requires=[Part.AGENTS],
    acceptable=True,
)
def test_skew(roll: RollContext) -> None:
    """No agent is a minor version ahead of a server."""
    roll.require(target.check_skew)


@before.gate(
    "etcd-version",
    stop="etcd supports a new minor version only from a late patch release, and may lose quorum.",
    kinds=UPGRADE,
    requires=[Part.ETCD],
)
def test_etcd_version(roll: RollContext) -> None:
    """Every etcd member can be upgraded to the target's etcd."""
    roll.require(target.check_etcd_version)


@before.gate(
    "snapshot",
    stop="Without a recent snapshot there is no way back. Take one, and run `before` again.",
    requires=[Part.ETCD],
    only_if=SNAPSHOT_IS_DUE,
)
def test_snapshot(roll: RollContext) -> None:
    """A recent on-demand snapshot is intact."""
    roll.require(snapshots.check_snapshot_before, snapshots.plan_verification)
    if roll.options.get("token_file"):
        # Every step imports this file, and only this option needs the reader of snapshots.
        from rke2_acceptance.operations.roll_checks import backup  # noqa: PLC0415

        backup.require_restorable_snapshot(roll)


@before.gate(
    "snapshot-copy",
    stop="A snapshot is lost together with its server. Copy it, and run `before` again.",
    requires=[Part.ETCD],
    only_if=SNAPSHOT_IS_DUE,
    depends_on=["before.snapshot"],
    acceptable=True,
)
def test_snapshot_copy(roll: RollContext) -> None:
    """The snapshot has an identical off-node copy."""
    roll.require(snapshots.check_snapshot_copy, snapshots.plan_copy)


@before.gate(
    "removed-apis",
    stop="The clients of these APIs will fail as soon as the servers are upgraded.",
    kinds=UPGRADE,
    acceptable=True,
)
def test_removed_apis(roll: RollContext) -> None:
    """No API that the target removes is in use."""
    roll.require(target.check_removed_apis)


@before.gate(
    "stored-versions",
    stop="The API server would refuse the target's CRDs. Migrate them before the first server.",
    kinds=UPGRADE,
    acceptable=True,
)
def test_stored_versions(roll: RollContext) -> None:
    """The target supports the VolumeSnapshot CRDs' stored versions."""
    roll.require(stored_versions.check_stored_versions)


@before.gate(
    "disk",
    stop="RKE2 cannot start if it fails to unpack its new images. Free some space first.",
    kinds=UPGRADE,
    acceptable=True,
)
def test_disk(roll: RollContext) -> None:
    """Every node has disk space for the new version."""
    roll.require(preflight.check_disk_space)


@before.gate(
    "budgets",
    stop="A drain would not finish. Remove the obstacle, or accept one that is there by design.",
    only_if=DRAINS_ARE_AHEAD,
    acceptable=True,
)
def test_budgets(roll: RollContext) -> None:
    """No PodDisruptionBudget or unmanaged pod blocks a drain."""
    roll.require(preflight.check_budgets)


@before.gate(
    "room",
    stop="These pods would stay Pending for as long as their node is drained.",
    only_if=DRAINS_ARE_AHEAD,
    acceptable=True,
)
def test_room(roll: RollContext) -> None:
    """Each node's pods fit on the other nodes."""
    roll.require(preflight.check_room)


@before.gate(
    "access",
    stop="The suite would end together with its host, and could not check that node.",
)
def test_access(roll: RollContext) -> None:
    """The roll does not take down the host that runs the suite."""
    preflight.announce_outages(roll)
    roll.require(preflight.check_access)


@next_node.gate(
    "snapshot",
    stop="A rollback would lose everything that was written since the snapshot.",
    requires=[Part.ETCD],
    only_if=SNAPSHOT_IS_DUE,
)
def test_snapshot_still_recent(roll: RollContext) -> None:
    """The snapshot is still recent when the first node starts."""
    roll.require(snapshots.check_snapshot_still_recent)


@next_node.gate(
    "rollback",
    stop="Without this snapshot there is no way back to the state before the roll.",
    requires=[Part.ETCD],
    only_if=SERVERS_CHANGE,
    depends_on=["next.snapshot"],
    acceptable=True,
)
def test_snapshot_kept(roll: RollContext) -> None:
    """The roll's snapshot and its copy are still intact."""
    roll.require(rollback.check_snapshot_kept)


@next_node.gate(
    "disk",
    stop="RKE2 cannot start if it fails to unpack its new images. Free some space first.",
    kinds=UPGRADE,
    depends_on=["next.nodes"],
    acceptable=True,
)
def test_disk_of_node(roll: RollContext) -> None:
    """This node has disk space for the new version."""
    roll.require(preflight.check_disk_space)


@next_node.gate(
    "budgets",
    stop="The drain of this node would not finish. Wait for the pods, or remove the obstacle.",
    kinds=[kind for kind in RollKind if kind is not RollKind.REPLACE],
    only_if=DRAINS,
    acceptable=True,
)
def test_budgets_for_node(roll: RollContext) -> None:
    """No PodDisruptionBudget or unmanaged pod blocks the drain."""
    wait_until(roll, f"the budgets allow the drain of {roll.node.name}", preflight.check_budgets)


@after.gate(
    "snapshot",
    stop="Restoring an earlier snapshot would undo this roll. Take one, and run `after` again.",
    requires=[Part.ETCD],
    only_if=SERVERS_CHANGE,
)
def test_snapshot_after(roll: RollContext) -> None:
    """An intact snapshot was taken after the last node had passed."""
    roll.require(snapshots.check_snapshot_after, snapshots.plan_verification)


@after.gate(
    "health",
    stop="These problems are new since `before`. Wait for them to end, or repair them.",
)
def test_no_new_failures(roll: RollContext) -> None:
    """Health has no new failure."""
    health.require_no_new_failures(roll)
