"""The gates that keep system-upgrade-controller from starting a node out of turn."""

from rke2_acceptance.operations.roll_checks import plans, upgrade_jobs
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import after, before, next_node


@before.gate(
    "plans",
    stop="Correct the Plan. As it is, the upgrade would stall or change servers unchecked.",
    kinds=[RollKind.UPGRADE],
    acceptable=True,
)
def test_plan_settings(roll: RollContext) -> None:
    """No Plan for RKE2 has unsafe settings."""
    roll.require(plans.check_plan_settings)


@before.gate(
    "plan-selector",
    stop="Make the Plan wait for the release label before you edit its version.",
    kinds=[RollKind.UPGRADE],
    acceptable=True,
)
def test_plan_selector(roll: RollContext) -> None:
    """No Plan can upgrade a node that lacks the release label."""
    roll.require(plans.check_plans_wait_for_release)


@before.gate(
    "release-label",
    stop="A Plan may start any node that has the label, and a leftover job needs no label.",
    kinds=[RollKind.UPGRADE],
)
def test_no_earlier_release(roll: RollContext) -> None:
    """No release label or upgrade Job remains from an earlier roll."""
    roll.require(upgrade_jobs.check_no_other_release)


@next_node.gate(
    "plans",
    stop="Correct the Plan. As it is, this node would stall or would not go alone.",
    kinds=[RollKind.UPGRADE],
    depends_on=["next.quorum", "next.api"],
    acceptable=True,
)
def test_plans_start_no_other_node(roll: RollContext) -> None:
    """No Plan would stall, or would upgrade another node."""
    roll.require(plans.check_no_other_node_can_start)


@next_node.gate(
    "release-label",
    stop="That node could be upgraded together with this one, without any gate.",
    kinds=[RollKind.UPGRADE],
    depends_on=["next.quorum", "next.api"],
)
def test_no_other_release(roll: RollContext) -> None:
    """No node has the release label or an upgrade Job too early."""
    roll.require(upgrade_jobs.check_no_other_release)


@after.gate(
    "release-label",
    stop="The next edit of a Plan would start that node, and a leftover job can start it now.",
    kinds=[RollKind.UPGRADE],
)
def test_no_release_is_left(roll: RollContext) -> None:
    """No node has the release label or an upgrade Job any more."""
    roll.require(upgrade_jobs.check_no_other_release)
