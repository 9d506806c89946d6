"""The gates of `after`, and the gate of `before` that records the baseline which they expect."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.operations.roll_checks import baseline, next_node, workloads
from rke2_acceptance.operations.roll_checks.after import (
    check_encryption_hashes,
    check_etcd,
    check_labels_and_taints,
    check_versions,
)
from rke2_acceptance.operations.roll_checks.charts import check_charts
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.waiting import wait_until
from rke2_acceptance.session.rolls.procedure import after, before

REPAIR = "The roll stays open. Wait or repair, and then run `after` again."
WORKLOAD_CHECKS = [workloads.check_add_ons, workloads.check_workloads]
VOLUME_CHECKS = [next_node.check_claims, next_node.check_longhorn_volumes]


@before.gate(
    "baseline",
    stop="Without a baseline, the later steps cannot tell what the roll has broken.",
)
def test_baseline(roll: RollContext) -> None:
    """A baseline of nodes, workloads and volumes is recorded."""
    roll.require(baseline.record_baseline)


@after.gate("etcd", stop=f"etcd is not healthy. {REPAIR}", requires=[Part.ETCD])
def test_etcd(roll: RollContext) -> None:
    """The etcd cluster has one leader, and no learner or alarm."""
    wait_until(roll, "etcd is healthy", check_etcd)


@after.gate(
    "versions",
    stop=f"A node runs another version than it should. {REPAIR}",
    depends_on=["after.etcd"],
)
def test_versions(roll: RollContext) -> None:
    """Every node runs the expected version."""
    wait_until(roll, "every node runs the expected version", check_versions)


@after.gate(
    "nodes",
    stop=f"A node has not stayed healthy. {REPAIR}",
    depends_on=["after.versions"],
    acceptable=True,
)
def test_nodes(roll: RollContext) -> None:
    """Every node is Ready and uncordoned."""
    wait_until(roll, "every node is Ready and uncordoned", next_node.check_nodes)


@after.gate(
    "charts",
    stop=f"An add-on still has its old version, or is broken. {REPAIR}",
    depends_on=["after.versions"],
    acceptable=True,
)
def test_charts(roll: RollContext) -> None:
    """RKE2's charts are installed."""
    wait_until(roll, "RKE2's charts are installed", check_charts)


@after.gate(
    "workloads",
    stop=f"A workload has not come back. {REPAIR}",
    depends_on=["after.nodes"],
    acceptable=True,
)
def test_workloads(roll: RollContext) -> None:
    """The add-ons and workloads of the baseline are available."""
    wait_until(roll, "the workloads are available", *WORKLOAD_CHECKS)


@after.gate(
    "volumes",
    stop=f"A volume has not come back. {REPAIR}",
    depends_on=["after.nodes"],
    acceptable=True,
)
def test_volumes(roll: RollContext) -> None:
    """No volume is lost or degraded."""
    wait_until(roll, "the volumes are healthy", *VOLUME_CHECKS)


@after.gate(
    "labels",
    stop=f"Pods may be scheduled differently than before the roll. {REPAIR}",
    depends_on=["after.nodes"],
    acceptable=True,
)
def test_labels(roll: RollContext) -> None:
    """The nodes have the labels and taints of the baseline."""
    wait_until(roll, "the labels and taints are back", check_labels_and_taints)


@after.gate(
    "encryption",
    stop=f"A server may be unable to read what the others write. {REPAIR}",
    depends_on=["after.nodes"],
)
def test_encryption(roll: RollContext) -> None:
    """All servers have the same encryption configuration."""
    wait_until(roll, "the encryption hashes agree", check_encryption_hashes)
