"""The gate of `restore abandon`. `rke2_acceptance/operations/restore/way_back.py` has its rules."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.operations.restore import sentences, steps
from rke2_acceptance.session.restore.procedure import STEPS

if TYPE_CHECKING:
    from rke2_acceptance.operations.restore.context import RestoreContext

pytestmark = pytest.mark.restore_abandon
gate = STEPS["abandon"].gate


@gate("action", stop="Start, stop and move nothing unless this card tells you to.")
def test_action(restore: RestoreContext) -> None:
    """Nothing prevents abandoning the restore."""
    steps.require_way_back(restore)
    restore.record_observed(sentences.describe_nodes(restore), sentences.describe_etcd(restore))
