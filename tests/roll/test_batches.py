"""The gates of a roll with `--parallel`, in which several agents may go at once."""

from rke2_acceptance.rolls.checks import batch
from rke2_acceptance.rolls.checks.context import RollContext
from rke2_acceptance.rolls.events import PARALLEL_KINDS
from rke2_acceptance.rolls.rules import get_batch_size
from rke2_acceptance.session.rolls.procedure import before, next_node

ONE_AT_A_TIME = "one node goes at a time"


@before.gate(
    "parallel",
    stop="Your checks could pass for several agents that must not be down together.",
    kinds=PARALLEL_KINDS,
    only_if=(lambda roll, _: roll.parallel > 1, ONE_AT_A_TIME),
    acceptable=True,
)
def test_parallel(roll: RollContext) -> None:
    """Batches are not combined with custom checks."""
    roll.require(batch.check_no_custom_checks)


@next_node.gate(
    "batch",
    stop="This agent cannot go beside the reserved ones. It can go once they have passed.",
    kinds=PARALLEL_KINDS,
    only_if=(lambda roll, cluster: get_batch_size(roll, cluster) > 1, ONE_AT_A_TIME),
    last=True,
)
def test_batch(roll: RollContext) -> None:
    """The cluster can spare this agent with the reserved ones."""
    roll.require(batch.check_batch)
