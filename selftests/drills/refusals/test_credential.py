"""An exposed Secret is deleted only under the lock, and only if the deletion is logged first."""

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.locks import DrillLocks, DrillRefusedError
from selftests.components.secrets.exposed import ENCRYPTED, UID, VERSION, FakeCluster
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


class CachingCluster(FakeCluster):
    """A cluster whose client repeats its last reply to a request unless it is asked to refresh."""

    def __init__(self, **state):
        super().__init__(**state)
        self.cache = {}

    def send(self, requests):
        self.refresh([request for request in requests if request not in self.cache])
        return {request: self.cache[request] for request in requests}

    def refresh(self, requests):
        results = super().send(requests)
        self.cache |= results
        return results


@pytest.mark.parametrize(
    "change", [{"secret": (UID, VERSION)}, {"encryption_enabled": False}], ids=["exists", "is off"]
)
def test_the_stop_is_not_released_because_of_an_outdated_reply(change):
    cluster = CachingCluster()
    cluster.run_gate()
    cluster.secret = None
    assert "sign-off required" in cluster.run_gate()
    vars(cluster).update(change, attestation="the token is revoked")
    assert cluster.run_gate().startswith("FAIL CLEANUP STOP is active")


def test_a_deletion_during_the_stop_is_seen_in_the_same_run():
    cluster = CachingCluster()
    cluster.run_gate()
    cluster.authorized_by = "Ana"
    assert cluster.run_gate().startswith("UNKNOWN CLEANUP STOP is active")
    assert len(cluster.sent) == 1
    assert "it is deleted, as Ana authorized" in cluster.notes[-1]


def test_an_encrypted_secret_that_replaced_the_exposed_one_is_no_new_exposure():
    cluster = FakeCluster()
    cluster.run_gate()
    vars(cluster).update(secret=("bbbbbbbb-2222", VERSION), value=ENCRYPTED, authorized_by="Ana")
    assert "it is not the exposed one" in cluster.run_gate()
    assert [event["state"] for event in cluster.events] == ["set"]
    assert cluster.sent == []


def test_a_newer_stop_of_another_log_needs_its_own_revocation():
    cluster = FakeCluster()
    cluster.run_gate()
    cluster.attestation = "the token is revoked"
    cluster.run_gate()
    vars(cluster).update(secret=None, attestation=None)
    cluster.file = {"state": "set", "uid": "another", "why": "it was exposed again"}
    assert "sign-off required" in cluster.run_gate()
    assert cluster.file["state"] == "set"


def test_a_release_without_a_uid_does_not_release_the_stop_of_this_log():
    cluster = FakeCluster(secret=None)
    cluster.run_gate()
    cluster.file = {"state": "released", "uid": "", "why": "an earlier stop"}
    assert "sign-off required" in cluster.run_gate()
    assert [event["state"] for event in cluster.events] == ["set"]


def test_a_secret_is_not_taken_for_encrypted_because_of_an_outdated_reply():
    cluster = CachingCluster(value=ENCRYPTED)
    assert cluster.run_gate() == "PASS"
    cluster.value = FakeCluster.value
    assert cluster.run_gate().startswith("FAIL CLEANUP STOP")
