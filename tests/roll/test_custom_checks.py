"""The gates that run the operator's own checks, which `before --checks` names."""

from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.procedures.model.repeatable import Condition
from rke2_acceptance.procedures.rolls.events import RollSetting
from rke2_acceptance.session.rolls.procedure import after, before, next_node

HAS_CHECKS: Condition = (
    lambda roll, _: bool(roll.settings.get(RollSetting.CHECKS)),
    "`before` did not ask for it",
)
STOP = "One of your own checks does not pass. Wait for what it names, or repair it."


@before.gate("checks", stop=STOP, only_if=HAS_CHECKS, acceptable=True)
def test_before(roll: RollContext) -> None:
    """Your custom checks pass."""
    roll.require_custom_checks(roll)


# They run once the other gates have finished waiting, so that their results are still true.
@next_node.gate("checks", stop=STOP, only_if=HAS_CHECKS, acceptable=True, last=True)
def test_next(roll: RollContext) -> None:
    """Your custom checks pass."""
    roll.require_custom_checks(roll)


@after.gate("checks", stop=STOP, only_if=HAS_CHECKS, acceptable=True, depends_on=["after.nodes"])
def test_after(roll: RollContext) -> None:
    """Your custom checks pass."""
    roll.require_custom_checks(roll)
