"""An exposed Secret is deleted only under the lock, and only if the deletion is logged first."""

import pytest

from rke2_acceptance.drills.locks import DrillLocks, DrillRefusedError
from rke2_acceptance.inventory.verdicts import InconclusiveError
from selftests.components.secrets.exposed import FakeCluster
from selftests.drills.refusals.harness import raising


@pytest.mark.parametrize("error", [DrillRefusedError, InconclusiveError])
def test_nothing_is_deleted_without_the_lock(monkeypatch, error):
    monkeypatch.setattr(DrillLocks, "lock", raising(error("the lock is not ours")))
    cluster = FakeCluster(authorized_by="Ana")
    assert "it is NOT deleted: the lock is not ours" in cluster.run_gate()
    assert cluster.sent == []


def test_nothing_is_deleted_if_the_log_fills_up_after_the_lock_was_taken(monkeypatch):
    cluster = FakeCluster(authorized_by="Ana")
    monkeypatch.setattr(DrillLocks, "lock", lambda _self: setattr(cluster, "log_breaks", True))
    assert "it is NOT deleted: the apply log cannot be written" in cluster.run_gate()
    assert cluster.sent == []


def test_the_stop_is_not_released_unless_that_can_be_logged():
    cluster = FakeCluster()
    cluster.run_gate()
    cluster.attestation = "the token is revoked"
    cluster.run_gate()
    cluster.secret = None
    cluster.log_breaks = True
    assert "is not released: the apply log cannot be written" in cluster.run_gate()
