"""The steps of a restore. The tests in `tests/restore/` declare their gates."""

from typing import Final

from rke2_acceptance.procedures.model.gate import Step
from rke2_acceptance.procedures.model.repeatable import RepeatableStep
from rke2_acceptance.procedures.model.run_kinds import RESTORE_STEPS


class RestorePhase(Step):
    """The beginnings of the ids of each step's gates."""

    BEFORE = "restore.before"
    NEXT = "restore.next"
    STATUS = "restore.status"
    AFTER = "restore.after"
    ABANDON = "restore.abandon"


STEPS: Final = {
    name: RepeatableStep(RestorePhase(f"restore.{name}"), summary)
    for name, summary in RESTORE_STEPS.items()
}
