"""The gate of `restore next`. `rke2_acceptance/operations/restore/decision.py` has its rules."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.operations.restore import sentences, steps
from rke2_acceptance.session.restore.procedure import STEPS

if TYPE_CHECKING:
    from rke2_acceptance.operations.restore.context import RestoreContext

pytestmark = pytest.mark.restore_next
gate = STEPS["next"].gate


@gate("action", stop="Start, stop and move nothing unless this card tells you to.")
def test_action(restore: RestoreContext) -> None:
    """The state of the nodes permits the next action."""
    steps.require_next_action(restore)
    restore.record_observed(sentences.describe_nodes(restore), sentences.describe_etcd(restore))
