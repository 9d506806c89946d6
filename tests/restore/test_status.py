"""The gate of `restore status`, which puts the state of the servers into the log."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.operations.restore import sentences, steps
from rke2_acceptance.session.restore.procedure import STEPS

if TYPE_CHECKING:
    from rke2_acceptance.operations.restore.context import RestoreContext

pytestmark = pytest.mark.restore_status
gate = STEPS["status"].gate


@gate("nodes", stop="A server that is on can form a second cluster.")
def test_nodes(restore: RestoreContext) -> None:
    """The state of every node is known."""
    restore.require(steps.check_status)
    restore.record_observed(sentences.describe_nodes(restore), sentences.describe_etcd(restore))
