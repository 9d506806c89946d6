"""The gates of a roll with `--parallel`, in which several agents may go at once."""

from rke2_acceptance.operations.roll_checks import batch
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.procedures.rolls.events import PARALLEL_KINDS
from rke2_acceptance.procedures.rolls.rules import get_batch_size
from rke2_acceptance.session.rolls.procedure import before, next_node

WITHOUT_BATCHES = "this applies only to agents in batches"


@before.gate(
    "parallel",
    stop="Your checks could pass for several agents that must not be down together.",
    kinds=PARALLEL_KINDS,
    only_if=(lambda roll, _: roll.parallel > 1, WITHOUT_BATCHES),
    acceptable=True,
)
def test_parallel(roll: RollContext) -> None:
    """`--parallel` is not combined with custom checks."""
    roll.require(batch.check_no_custom_checks)


@next_node.gate(
    "batch",
    stop="This agent cannot go beside the reserved ones. It can go once they have passed.",
    kinds=PARALLEL_KINDS,
    only_if=(lambda roll, cluster: get_batch_size(roll, cluster) > 1, WITHOUT_BATCHES),
    last=True,
)
def test_batch(roll: RollContext) -> None:
    """This agent and the reserved agents can be down together."""
    roll.require(batch.check_batch)
