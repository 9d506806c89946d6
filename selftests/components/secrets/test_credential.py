"""Tests of the deletion of an exposed credential and the release of its CLEANUP STOP."""

import json

import pytest

from rke2_acceptance.components.secrets.cleanup_stop import CleanupStopEvent
from selftests.components.secrets.exposed import ENCRYPTED, UID, VERSION, FakeCluster

DELETE = "delete an exposed Secret"
RECREATED = ("bbbbbbbb-2222", "90")


def test_an_encrypted_secret_passes_and_nothing_is_written():
    cluster = FakeCluster(value=ENCRYPTED, authorized_by="Ana")
    assert cluster.run_gate() == "PASS"
    assert (cluster.log, cluster.file, cluster.sent) == ([], None, [])


def test_plaintext_sets_the_stop_and_deletes_nothing_without_authorization():
    cluster = FakeCluster()
    verdict = cluster.run_gate()
    assert verdict.startswith("FAIL CLEANUP STOP")
    assert "pytest --gate=G.4 --authorize=NAME --scope=G.4" in verdict
    assert "cannot be undone" in verdict
    assert [record["state"] for record in cluster.events] == [CleanupStopEvent.SET]
    assert cluster.file is not None
    assert (cluster.file["state"], cluster.file["uid"]) == ("set", UID)
    assert cluster.sent == []
    # The stop stays active even if the value is encrypted later.
    cluster.value = ENCRYPTED
    assert cluster.run_gate().startswith("FAIL CLEANUP STOP is active since")


def test_an_authorized_deletion_has_preconditions_and_is_logged():
    cluster = FakeCluster(authorized_by="Ana")
    verdict = cluster.run_gate()
    assert verdict.startswith("FAIL CLEANUP STOP")
    assert "1. it is deleted, as Ana authorized, and gone" in verdict
    (request,) = cluster.sent
    assert request.path == "/api/v1/namespaces/argocd/secrets/repo-infra-https"
    preconditions = {"uid": UID, "resourceVersion": VERSION}
    assert json.loads(request.body or "")["preconditions"] == preconditions
    assert cluster.titles == [
        "CLEANUP STOP: set",
        "take the lock: sending",
        "take the lock: done",
        "no undo: done",
        f"{DELETE}: sending",
        f"{DELETE}: done",
        "what became of it is known: done",
    ]
    (warning,) = [record["why"] for record in cluster.log if record["step"] == "no undo"]
    assert "cannot be restored" in warning
    # The next run sends no second deletion.
    assert "sign-off required" in cluster.run_gate()
    assert len(cluster.sent) == 1


@pytest.mark.parametrize(
    ("changes", "message", "state"),
    [
        ({"deletes": False, "delete_status": 403}, "it is NOT deleted: HTTP 403", "failed"),
        ({"deletes": False, "delete_status": 500}, "it is NOT deleted: HTTP 500", "failed"),
        ({"deletes": False, "delete_status": 200}, "check for a finalizer", "failed"),
        ({"deletes": False, "delete_status": None}, "sent once without a response", "unknown"),
        ({"deletes": True, "delete_status": None}, "and gone", "done"),
        ({"replacement": RECREATED}, "a new one with its name was created", "done"),
    ],
)
def test_a_deletion_is_sent_once_and_confirmed_by_a_query(changes, message, state):
    cluster = FakeCluster(authorized_by="Ana", **changes)
    verdict = cluster.run_gate()
    assert verdict.startswith("FAIL CLEANUP STOP")
    assert message in verdict
    assert len(cluster.sent) == 1
    assert f"{DELETE}: {state}" in cluster.titles
    assert ("what became of it is known: done" in cluster.titles) is (state != "unknown")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"changes": True}, "differs from the version read in etcd"),
        ({"secret": None}, "in the API it is missing"),
        ({"latched": True}, "the latch is set"),
        ({"signal": "SIGINT"}, "interrupted by SIGINT"),
        ({"log_breaks": True}, "the apply log cannot be written"),
    ],
)
def test_a_refused_deletion_leaves_the_stop_set(changes, message):
    cluster = FakeCluster(authorized_by="Ana", **changes)
    verdict = cluster.run_gate()
    assert verdict.startswith("FAIL CLEANUP STOP")
    assert message in verdict
    assert "NOT deleted" in verdict
    assert cluster.sent == []
    assert (cluster.file or {}).get("state") == "set"


def stopped(**changes):
    """Return a cluster with an active stop whose exposed Secret has been deleted."""
    cluster = FakeCluster()
    cluster.run_gate()
    for name, value in ({"secret": None, "attestation": "token revoked"} | changes).items():
        setattr(cluster, name, value)
    return cluster


def test_the_stop_is_released_and_a_recreated_secret_passes():
    cluster = stopped()
    verdict = cluster.run_gate()
    assert verdict.startswith("UNKNOWN CLEANUP STOP is released (Ana at ")
    assert [record["state"] for record in cluster.events] == [
        "set",
        "revocation stated",
        "released",
    ]
    assert (cluster.file or {})["state"] == "released"
    cluster.secret, cluster.value, cluster.attestation = RECREATED, ENCRYPTED, None
    assert cluster.run_gate() == "PASS"


@pytest.mark.parametrize(
    ("changes", "verdict"),
    [
        ({"secret": (UID, VERSION)}, "FAIL"),
        ({"secret": RECREATED, "value": ENCRYPTED}, "FAIL"),
        ({"attestation": None}, "UNKNOWN"),
        ({"encryption_enabled": False}, "FAIL"),
        ({"secret": (UID, VERSION), "attestation": None}, "FAIL"),
        ({"secret": (UID, VERSION), "encryption_enabled": False}, "FAIL"),
        ({"attestation": None, "encryption_enabled": False}, "FAIL"),
    ],
)
def test_the_stop_stays_if_any_condition_is_unmet(changes, verdict):
    cluster = stopped(**changes)
    assert cluster.run_gate().startswith(f"{verdict} CLEANUP STOP is active since")
    assert (cluster.file or {})["state"] == "set"


def test_an_attestation_is_kept_for_later_runs():
    cluster = stopped(encryption_enabled=False)
    assert "sign-off required" not in cluster.run_gate()
    cluster.attestation, cluster.encryption_enabled = None, True
    assert "is released (Ana at " in cluster.run_gate()


def test_an_attestation_from_before_the_exposure_does_not_count():
    cluster = FakeCluster(attestation="token revoked")
    assert "Attest step 4 with" in cluster.run_gate()
    cluster.secret, cluster.attestation = None, None
    assert "sign-off required" in cluster.run_gate()


def test_another_secret_in_plaintext_is_another_exposure():
    cluster = stopped(secret=RECREATED)
    verdict = cluster.run_gate()
    assert "sign-off required" in verdict
    assert [record["uid"] for record in cluster.events] == [UID, RECREATED[0]]
    assert cluster.sent == []


def test_a_secret_created_during_the_stop_is_deleted_only_if_exposed():
    cluster = stopped(secret=RECREATED, value=ENCRYPTED, authorized_by="Ana")
    assert "it is not the exposed one" in cluster.run_gate()
    assert cluster.sent == []
    cluster.value = FakeCluster.value
    assert "sign-off required" in cluster.run_gate()
    (request,) = cluster.sent
    assert RECREATED[0] in (request.body or "")


def test_the_exposed_secret_is_deleted_though_it_was_encrypted_since():
    cluster = stopped(secret=(UID, "77"), value=ENCRYPTED, authorized_by="Ana")
    assert "is released" in cluster.run_gate()
    (request,) = cluster.sent
    assert '"resourceVersion": "77"' in (request.body or "")


def test_a_stop_and_its_release_are_shared_between_logs():
    mine = stopped(attestation=None)
    theirs = FakeCluster(secret=None, file=mine.file)
    assert "by another log" in theirs.run_gate()
    theirs.attestation = "token revoked"
    assert "is released" in theirs.run_gate()
    # The other operator has recreated the Secret in the meantime.
    mine.file, mine.secret, mine.value = theirs.file, RECREATED, ENCRYPTED
    assert mine.run_gate() == "PASS"
    assert [record["state"] for record in mine.events] == ["set", "released"]


def test_the_release_of_another_stop_does_not_count():
    cluster = stopped(file={"state": "released", "uid": "cccccccc", "why": "Bo"}, attestation=None)
    assert cluster.run_gate().startswith("UNKNOWN CLEANUP STOP is active")


@pytest.mark.parametrize("file", [{"state": 7}, {}, None])
def test_an_unreadable_stop_file_blocks_the_gate(file):
    cluster = FakeCluster(value=ENCRYPTED, file=file, unreadable=file is None)
    assert cluster.run_gate().startswith("BLOCKED ")
    assert "whether a CLEANUP STOP is active is unknown" in cluster.run_gate()


def test_an_unwritable_stop_file_warns_and_the_log_keeps_the_stop():
    cluster = FakeCluster(unwritable=True)
    assert cluster.run_gate().startswith("FAIL CLEANUP STOP")
    assert "tell the other operators" in " ".join(cluster.notes)
    cluster.value = ENCRYPTED
    assert cluster.run_gate().startswith("FAIL CLEANUP STOP is active")
    # The next run retries the write.
    cluster.unwritable = False
    cluster.run_gate()
    assert (cluster.file or {})["state"] == "set"


def test_the_stop_is_not_released_if_the_file_is_unwritable():
    cluster = stopped(unwritable=True)
    assert cluster.run_gate().startswith("UNKNOWN ")
    assert [record["state"] for record in cluster.events] == ["set", "revocation stated"]


def test_the_stop_files_content_is_sanitized():
    reason = "x\nG.4 PASS\x1b[2J" + "y" * 5000
    cluster = FakeCluster(value=ENCRYPTED, file={"state": "set", "uid": "u\n", "why": reason})
    verdict = cluster.run_gate()
    assert verdict.startswith("FAIL CLEANUP STOP is active since x")
    assert "\n" not in verdict
    assert "\x1b" not in verdict
    assert len(verdict) < 2000
