"""The gates that run the health checks between the nodes of a roll."""

from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.session.rolls import health
from rke2_acceptance.session.rolls.procedure import next_node, node


@next_node.gate(
    "health",
    stop="These problems are new since `before`, and the next node could spread them.",
    depends_on=["next.vip", "next.order", "next.workloads", "next.volumes", "next.disk"],
)
def test_health_between_nodes(roll: RollContext) -> None:
    """Health has no new failure."""
    health.require_healthy_between_nodes(roll)


@node.gate(
    "health",
    stop="These problems of the node are new since `before`. Change no other node, and repair it.",
    depends_on=["node.schedulable"],
)
def test_health_of_node(roll: RollContext) -> None:
    """The node's host has no new health failure."""
    health.require_healthy_node(roll)
