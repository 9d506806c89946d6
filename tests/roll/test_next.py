"""The gates of `next`: the cluster can spare this node now."""

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.operations.roll_checks.batch import check_with_absent_nodes
from rke2_acceptance.operations.roll_checks.charts import check_charts_before_node
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.next_node import (
    check_claims,
    check_longhorn_volumes,
    check_no_outage,
    check_nodes,
    check_other_api_server,
    check_other_vip_holder,
    check_quorum_without_node,
    check_safety_again,
    check_servers_upgraded,
)
from rke2_acceptance.operations.roll_checks.skips import check_skipped_servers_minor
from rke2_acceptance.operations.roll_checks.stored_versions import catch_up_on_stored_versions
from rke2_acceptance.operations.roll_checks.waiting import wait_until
from rke2_acceptance.operations.roll_checks.workloads import check_add_ons, check_workloads
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import next_node

VOLUME_CHECKS = [check_claims, check_longhorn_volumes]


@next_node.gate(
    "quorum",
    stop="Changing this node could take etcd down. Wait for the other members, or repair them.",
    requires=[Part.ETCD],
)
def test_quorum(roll: RollContext) -> None:
    """The etcd cluster keeps its quorum without this node."""
    wait_until(roll, f"etcd can spare {roll.node.name}", check_quorum_without_node)


@next_node.gate(
    "outage",
    stop="Running pods continue, but nothing can be scheduled or changed until the node is back.",
    applies=lambda node: node.role is Role.CONTROL_PLANE,
    acceptable=True,
)
def test_outage(roll: RollContext) -> None:
    """The API stays available while this node is down."""
    roll.require(check_no_outage)


@next_node.gate(
    "api",
    stop="Changing this node could take the API down. Wait for the other servers, or repair them.",
    only_if=(lambda _, cluster: len(cluster.api_servers) > 1, "there is only one API server"),
    depends_on=["next.quorum"],
)
def test_api(roll: RollContext) -> None:
    """An API server on another node is ready."""
    wait_until(roll, "another API server is ready", check_other_api_server)


@next_node.gate(
    "vip",
    stop="The API would lose its address. Start keepalived on the other servers first.",
    requires=[Part.KEEPALIVED],
    applies=lambda node: node.runs_api_server,
    only_if=(lambda _, cluster: len(cluster.api_servers) > 1, "there is only one API server"),
    depends_on=["next.api"],
    acceptable=True,
)
def test_vip(roll: RollContext) -> None:
    """Keepalived is active on another server."""
    wait_until(roll, "keepalived runs on another server", check_other_vip_holder)


@next_node.gate(
    "nodes",
    stop="Only one node may be in transition. Wait for the node that is named, or repair it.",
    depends_on=["next.quorum", "next.api"],
    acceptable=True,
)
def test_nodes(roll: RollContext) -> None:
    """No node is down, restarting, cordoned or partly upgraded."""
    wait_until(roll, "no node is in transition", check_nodes)


@next_node.gate(
    "order",
    stop="A kubelet must not be newer than any API server. Finish the servers first.",
    kinds=[RollKind.UPGRADE],
    applies=lambda node: node.role is Role.WORKER,
    depends_on=["next.nodes"],
)
def test_order(roll: RollContext) -> None:
    """Every server runs the target before this agent is upgraded."""
    description = f"every server runs {roll.state.target}"
    wait_until(roll, description, check_servers_upgraded, check_skipped_servers_minor)


@next_node.gate(
    "addons",
    stop="The first upgraded server updates these charts for the whole cluster. Repair them first.",
    depends_on=["next.nodes"],
    acceptable=True,
)
def test_add_ons(roll: RollContext) -> None:
    """DNS, the CNI and ingress are available."""
    catch_up_on_stored_versions(roll)
    description = "DNS, the CNI and ingress are available"
    wait_until(roll, description, check_add_ons, check_charts_before_node)


@next_node.gate(
    "workloads",
    stop="The next node could take the remaining pods away. Wait for the workload, or repair it.",
    depends_on=["next.addons"],
    acceptable=True,
)
def test_workloads(roll: RollContext) -> None:
    """The workloads of the baseline are available."""
    wait_until(roll, "the workloads are available", check_workloads)


@next_node.gate(
    "volumes",
    stop="This node may hold a volume's last healthy replica. Wait for the rebuild, or repair it.",
    depends_on=["next.nodes"],
    acceptable=True,
)
def test_volumes(roll: RollContext) -> None:
    """No volume is lost or degraded."""
    wait_until(roll, "the volumes are healthy", *VOLUME_CHECKS)


@next_node.gate(
    "redundancy",
    stop="Another node is already down. Bring it back, or move its replicas to other nodes.",
    depends_on=["next.workloads", "next.volumes"],
    acceptable=True,
)
def test_redundancy(roll: RollContext) -> None:
    """Workloads survive without this node and any that are down."""
    wait_until(roll, f"the workloads can spare {roll.node.name}", check_with_absent_nodes)


@next_node.gate(
    "recheck",
    stop="The cluster changed while the other gates were waiting. Wait for it, or repair it.",
    depends_on=["next.checks"],
    last=True,
)
def test_recheck(roll: RollContext) -> None:
    """Quorum, the API and the nodes pass a final check."""
    wait_until(roll, f"the cluster can spare {roll.node.name}", check_safety_again)
    roll.facts["observed"] = (
        "After the other gates, etcd's members, the other API servers and the nodes were read "
        f"again, and showed no unaccepted reason to keep {roll.node.name} running."
    )
