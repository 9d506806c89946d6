"""The four steps of a roll. The tests in `tests/roll/` declare their gates."""

from functools import cache
from importlib import import_module
from typing import Final

from rke2_acceptance.common.workstation.installation import PACKAGE_DIR, ROLL_TESTS
from rke2_acceptance.procedures.model.gate import Step
from rke2_acceptance.procedures.model.repeatable import RepeatableProcedure, RepeatableStep

STATE_TITLE: Final = "The state of the roll allows this step"
"""The title of the gate `STEP.state`, which the session runs ahead of the declared gates."""
RECORD_TITLE: Final = "The decision is recorded on the cluster"
"""The title of the gate `STEP.record`, which is reported only if it fails."""


class RollPhase(Step):
    """The names of the steps, in running order."""

    BEFORE = "before"
    NEXT = "next"
    NODE = "node"
    AFTER = "after"


before: Final = RepeatableStep(RollPhase.BEFORE, "may the roll start?")
next_node: Final = RepeatableStep(RollPhase.NEXT, "may this node go now?", rolling=True)
node: Final = RepeatableStep(
    RollPhase.NODE, "has this node recovered?", rolling=True, examines_nodes=True
)
after: Final = RepeatableStep(RollPhase.AFTER, "is everything back?")
ROLL: Final = RepeatableProcedure([before, next_node, node, after])


@cache
def load_procedure() -> RepeatableProcedure:
    """Return the procedure with all of its gates, for use where pytest has not collected them."""
    # This is `tests.roll` in a checkout, and `rke2_acceptance.suite.tests.roll` in the wheel.
    package = ".".join(ROLL_TESTS.relative_to(PACKAGE_DIR.parent).parts)
    for path in sorted(ROLL_TESTS.glob("test_*.py")):
        import_module(f"{package}.{path.stem}")
    return ROLL
