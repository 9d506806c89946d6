"""A roll starts, goes on and ends only with a recent, intact snapshot that has a copy."""

import hashlib
import json
import time
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFile
from rke2_acceptance.operations.restore import snapshot as restore_snapshot
from rke2_acceptance.operations.roll_checks import backup, rollback, snapshots
from selftests.operations.rolls.refusals.answers import assert_check, assert_failure
from selftests.operations.rolls.test_gate_refusals import (
    NO_ANSWER,
    PROBLEM,
    answer_with,
    build_context,
    run_check,
)
from selftests.operations.rolls.test_skips import CLUSTER, skip
from selftests.procedures.rolls.test_rule_refusals import OLD, S1, S2, S3, TARGET, passed, reserved
from selftests.procedures.rolls.test_store import NOW

NAME = "pre-upgrade-1796044509"
PATH = f"/snapshots/{NAME}"
DIGEST = "a" * 64
BODY_DIGEST = "b" * 64
INTACT = SnapshotFile(
    S1, PATH, "regular file", 4096 * 1024 + 32, 0, DIGEST, BODY_DIGEST, BODY_DIGEST
)
CORRUPT = replace(INTACT, trailer="c" * 64)
CHANGED = replace(INTACT, sha256="d" * 64)
TOO_OLD = CLUSTER.limits.roll_start_max_age + 600
SAVED = {
    "name": NAME,
    "node": S1,
    "path": PATH,
    "created": NOW.isoformat(),
    "sha256": DIGEST,
    "copy": f"/copies/{NAME} on {S2}",
}
FACTS = {"snapshot": SAVED, "versions": {S2: OLD}}


@pytest.fixture(autouse=True)
def retention_of_the_advice(monkeypatch):
    """Let the advice to save a snapshot find the default retention without a cluster."""
    monkeypatch.setattr(snapshots, "run_query", lambda _client, _query: ["etcd-snapshot"])


def build_snapshot(name=NAME, age=0.0, upload=None):
    return snapshots.LocalSnapshot(S1, f"/snapshots/{name}", NOW, time.time() - age, upload)


def build_listing(*listed, unknown=(), api_age=10**9, prefixes=("etcd-snapshot",)):
    """Return the snapshots on the servers, what retention deletes, and an API server's start."""
    metrics = [SimpleNamespace(started=time.time() - api_age)]
    return (list(listed), list(unknown)), {S1: prefixes}, {S2: metrics}


@pytest.mark.parametrize(
    ("snapshot", "api_age", "file", "expected"),
    [
        ({}, 10**9, INTACT, ""),
        (None, 10**9, INTACT, "there is no on-demand snapshot"),
        ({"name": "etcd-snapshot-1796044509"}, 10**9, INTACT, "there is no on-demand snapshot"),
        ({"age": TOO_OLD}, 10**9, INTACT, "the newest on-demand snapshot is"),
        ({"age": 60}, 0, INTACT, "started after the newest on-demand snapshot"),
        ({}, 10**9, None, "does not exist"),
        ({}, 10**9, CORRUPT, "is corrupt"),
    ],
)
def test_a_roll_opens_only_with_a_recent_intact_snapshot(snapshot, api_age, file, expected):
    context = build_context(None)
    listed = [] if snapshot is None else [build_snapshot(**snapshot)]
    answers = [build_listing(*listed, api_age=api_age), (file, "token")]
    assert_check(snapshots.check_snapshot_before(context), answers, expected)
    assert ("snapshot" in context.saved) is (not expected)


@pytest.mark.parametrize("check", [snapshots.check_snapshot_before, snapshots.check_snapshot_copy])
def test_snapshots_that_cannot_be_listed_are_inconclusive(check):
    with pytest.raises(InconclusiveError, match="no answer"):
        run_check(check(build_context(None)), build_listing(unknown=["no answer"]))


@pytest.mark.parametrize(
    ("prefix", "expected"),
    [("pre-upgrade", "retention deletes"), ("pre", "retention deletes"), ("upgrade", "")],
)
def test_a_snapshot_that_retention_deletes_does_not_count(prefix, expected):
    answers = [build_listing(build_snapshot(), prefixes=[prefix]), (INTACT, "token")]
    assert_check(snapshots.check_snapshot_before(build_context(None)), answers, expected)


def test_a_snapshot_whose_retention_is_unknown_is_inconclusive():
    check = snapshots.check_snapshot_before(build_context(None))
    with pytest.raises(InconclusiveError, match="no answer"):
        run_check(check, build_listing(build_snapshot(), prefixes=NO_ANSWER))


def test_a_snapshot_whose_token_is_unknown_is_inconclusive():
    check = snapshots.check_snapshot_before(build_context(None))
    with pytest.raises(InconclusiveError, match="no answer"):
        run_check(check, build_listing(build_snapshot()), (INTACT, NO_ANSWER))


@pytest.mark.parametrize(("is_intact", "expected"), [(True, ""), (False, "archive is damaged")])
def test_a_compressed_snapshot_must_be_an_intact_archive(monkeypatch, is_intact, expected):
    monkeypatch.setattr(snapshots.snapshot_files, "is_complete_archive", lambda _: True)
    answers = [build_listing(build_snapshot()), (INTACT, "token"), is_intact]
    assert_check(snapshots.check_snapshot_before(build_context(None)), answers, expected)


@pytest.mark.parametrize("running", [TARGET, NO_ANSWER])
@pytest.mark.parametrize(
    ("file", "expected"), [(INTACT, ""), (CHANGED, "has changed"), (None, "no longer exists")]
)
def test_once_a_node_has_changed_only_the_saved_snapshot_counts(running, file, expected):
    context = build_context(None, reserved(S2), facts=FACTS)
    assert_check(snapshots.check_snapshot_before(context), [running, file], expected)


def check_copy(tmp_path):
    """Return the check of the copy, on a workstation that has none."""
    context = replace(build_context(None), options={"snapshot_copy": tmp_path})
    return snapshots.check_snapshot_copy(context)


@pytest.mark.parametrize(
    ("original", "copy", "upload", "expected"),
    [
        (INTACT, INTACT, None, ""),
        (INTACT, None, "s3://bucket/snapshot", ""),
        (INTACT, None, None, "has no off-node copy"),
        (INTACT, CHANGED, None, "the snapshot and its copy differ"),
        (None, INTACT, None, "does not exist"),
    ],
)
def test_the_snapshot_needs_an_identical_copy(tmp_path, original, copy, upload, expected):
    answers = [build_listing(build_snapshot(upload=upload)), original, ([], [copy])]
    assert_check(check_copy(tmp_path), answers, expected)


def test_without_a_snapshot_there_is_no_copy(tmp_path):
    assert_check(check_copy(tmp_path), [build_listing()], "there is no on-demand snapshot")


def test_a_copy_on_the_workstation_counts_only_if_that_is_another_machine(tmp_path):
    (tmp_path / NAME).write_bytes(b"snapshot")
    original = replace(snapshots.read_local_file(tmp_path / NAME), host=S1, path=PATH)
    for own_nodes, expected in (([], ""), ([S1], "has no off-node copy")):
        answers = [build_listing(build_snapshot()), original, (own_nodes, [None])]
        assert_check(check_copy(tmp_path), answers, expected)


@pytest.mark.parametrize(
    ("snapshot", "events", "expected"),
    [
        ({}, [], ""),
        ({"age": TOO_OLD}, [], "old"),
        ({"name": "another-1796044509"}, [], "no longer exists"),
        ({}, [skip(S1)], "is on a skipped server"),
    ],
)
def test_the_first_node_goes_only_while_the_snapshot_is_recent(snapshot, events, expected):
    check = snapshots.check_snapshot_still_recent(build_context(S2, events, facts=FACTS))
    assert_check(check, [[build_snapshot(**snapshot)]], expected)


@pytest.mark.parametrize(
    ("name", "delay", "file", "expected"),
    [
        ("post-upgrade", 60, INTACT, ""),
        ("post-upgrade", 60, CORRUPT, "is corrupt"),
        ("post-upgrade", -60, INTACT, "no snapshot has been taken since"),
        (NAME, 60, INTACT, "no snapshot has been taken since"),
    ],
)
def test_a_roll_ends_only_with_a_new_intact_snapshot(name, delay, file, expected):
    snapshot = replace(build_snapshot(name), taken_by=NOW.timestamp() + delay)
    check = snapshots.check_snapshot_after(build_context(None, passed(S1), facts=FACTS))
    assert_check(check, [[[snapshot]], (file, "token")], expected)


def test_a_final_snapshot_that_cannot_be_listed_is_inconclusive():
    with pytest.raises(InconclusiveError):
        run_check(snapshots.check_snapshot_after(build_context(None)), [NO_ANSWER])


@pytest.mark.parametrize(
    ("original", "copy", "expected"),
    [
        (INTACT, INTACT, ""),
        (None, INTACT, "the roll's snapshot no longer exists"),
        (CHANGED, INTACT, "the roll's snapshot has changed"),
        (INTACT, None, "the snapshot's copy no longer exists"),
        (INTACT, CHANGED, "the snapshot's copy has changed"),
    ],
)
def test_no_further_node_goes_unless_the_snapshot_and_its_copy_are_kept(
    monkeypatch, original, copy, expected
):
    files = {S1: original, S2: copy}
    details = SimpleNamespace(subquery=lambda host, _: answer_with(files[host]))
    monkeypatch.setattr(rollback.SnapshotFiles, "file_details", details)
    check = rollback.check_snapshot_kept(build_context(S3, facts=FACTS))
    assert_failure(run_query(MagicMock(), check), expected)


@pytest.mark.parametrize(
    ("location", "defect", "expected"),
    [
        ("s3://bucket/snapshot", "", ""),
        ("s3://bucket/snapshot", "the upload failed", "is no longer listed"),
        ("s3://bucket/another", "", "is no longer listed"),
    ],
)
def test_a_copy_in_s3_must_still_be_listed(location, defect, expected):
    context = build_context(facts=FACTS)
    copy = snapshots.get_copy_location({"copy": "s3://bucket/snapshot"})
    check = rollback._check_location(context, "the copy", copy, None)
    assert_check(check, [[SimpleNamespace(location=location, defect=defect)]], expected)


def verify_with_token(monkeypatch, *, defects=(), identity=(), digest=DIGEST):
    verification = SimpleNamespace(
        findings=list(defects), contents="contents", digest=SimpleNamespace(stored_sha256=digest)
    )
    monkeypatch.setattr(backup, "read_saved_token", MagicMock())
    monkeypatch.setattr(backup, "verify_on_server", lambda *_: verification)
    monkeypatch.setattr(backup, "summarize_verification", lambda *_: {})
    monkeypatch.setattr(backup, "check_identity", lambda *_: identity)
    notes = []
    context = replace(
        build_context(None),
        client=MagicMock(),
        options={"token_file": "token"},
        facts={"snapshot": SAVED},
        note=notes.append,
    )
    backup.require_restorable_snapshot(context)
    return notes


def test_a_snapshot_that_the_token_opens_is_restorable(monkeypatch):
    (note,) = verify_with_token(monkeypatch)
    assert "your token opens it" in note


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"defects": PROBLEM}, "something is wrong"),
        ({"identity": PROBLEM}, "something is wrong"),
        ({"digest": CHANGED.sha256}, "changed while it was verified"),
    ],
)
def test_a_snapshot_that_fails_its_full_verification_is_refused(monkeypatch, changes, message):
    with pytest.raises(CheckFailedError, match=message):
        verify_with_token(monkeypatch, **changes)


def test_once_a_node_has_changed_the_copy_must_be_of_the_saved_snapshot(tmp_path):
    context = build_context(None, reserved(S2), facts=FACTS)
    check = snapshots.check_snapshot_copy(replace(context, options={"snapshot_copy": tmp_path}))
    assert_check(check, [TARGET, INTACT, ([], [None])], "has no off-node copy")


def test_a_copy_that_cannot_be_read_anywhere_is_inconclusive(tmp_path):
    answers = [build_listing(build_snapshot()), INTACT, ([], [NO_ANSWER] * len(CLUSTER.nodes))]
    with pytest.raises(InconclusiveError, match="no answer"):
        run_check(check_copy(tmp_path), *answers)


@pytest.mark.parametrize(("host", "is_used"), [(S1, False), (S2, True)])
def test_a_bastion_that_is_the_snapshot_s_own_server_holds_no_copy(host, is_used):
    address = str(CLUSTER.node(host).address)
    bastion = SimpleNamespace(name="bastion", address=address, lan_address=None)
    cluster = SimpleNamespace(bastion=bastion, node=CLUSTER.node, control_planes=(), workers=())
    assert ("bastion" in snapshots._list_copy_hosts(cluster, {S1})) is is_used


def list_on_node(monkeypatch, *entries):
    monkeypatch.setattr(snapshots, "read_clock_skew", lambda _: SimpleNamespace(ahead=0, within=0))
    return run_check(snapshots._list_on_node(build_context(), CLUSTER.node(S1)), (entries, None))


def build_entry(location, path=None, **changes):
    fields = {"name": "pre", "size": 10, "ready": True, "error": ""}
    return SimpleNamespace(location=location, path=path, **fields | changes)


@pytest.mark.parametrize(
    ("changes", "upload"),
    [
        ({}, "s3://bucket/pre"),
        ({"ready": False}, None),
        ({"error": "x"}, None),
        ({"size": 9}, None),
    ],
)
def test_only_a_complete_upload_counts_as_a_copy(monkeypatch, changes, upload):
    local = build_entry("file:///snapshots", "/snapshots/pre-1000000000")
    (snapshot,) = list_on_node(monkeypatch, local, build_entry("s3://bucket/pre", **changes))
    assert snapshot.upload == upload


def test_a_snapshot_from_the_future_is_not_taken_for_the_newest(monkeypatch):
    assert list_on_node(monkeypatch, build_entry("file:///", "/snapshots/pre-9999999999")) == []


@pytest.mark.parametrize(
    ("later_events", "delay"),
    [(passed(S1), 0), (reserved(S2), 0), ([*reserved(S1), *passed(S1)], 60)],
    ids=["checked again", "another is reserved", "changed again"],
)
def test_the_final_snapshot_must_be_later_than_the_last_change(later_events, delay):
    later = [replace(event, at=NOW + timedelta(seconds=60)) for event in later_events]
    roll = build_context(None, [*passed(S1), *later]).state
    assert snapshots._get_finish_time(roll) == NOW.timestamp() + delay


@pytest.mark.parametrize(("content", "expected"), [(b"snapshot", ""), (b"other", "has changed")])
def test_a_copy_on_the_workstation_must_keep_its_content(tmp_path, content, expected):
    (tmp_path / NAME).write_bytes(content)
    saved = SAVED | {"sha256": hashlib.sha256(b"snapshot").hexdigest()}
    location = f"{tmp_path / NAME} on {snapshots.WORKSTATION}"
    context = build_context(facts={"snapshot": saved})
    copy = snapshots.get_copy_location({"copy": location})
    assert_check(rollback._check_location(context, "the copy", copy, None), [], expected)


def test_a_roll_and_its_rollback_find_the_copy_in_any_wording(tmp_path, monkeypatch):
    monkeypatch.setattr(snapshots.Location, "__str__", lambda place: f"{place.path} at home")
    copy = tmp_path / NAME
    copy.write_bytes(b"snapshot")
    original = replace(snapshots.read_local_file(copy), host=S1, path=PATH)
    before = replace(build_context(None), options={"snapshot_copy": tmp_path})
    before.saved["snapshot"] = dict(SAVED)
    answers = [build_listing(build_snapshot()), original, ([], [None])]
    assert_check(snapshots.check_snapshot_copy(before), answers, "")
    context = build_context(S3, facts=FACTS | json.loads(json.dumps(before.saved)))

    monkeypatch.setattr(restore_snapshot, "find_latest_upgrade", lambda _: context.state)
    assert restore_snapshot._get_roll_snapshot(MagicMock()) == str(copy)

    copy.unlink()
    details = SimpleNamespace(subquery=lambda *_: answer_with(INTACT))
    monkeypatch.setattr(rollback.SnapshotFiles, "file_details", details)
    findings = run_query(MagicMock(), rollback.check_snapshot_kept(context))
    assert_failure(findings, "the snapshot's copy no longer exists")


def test_a_copy_that_an_older_release_has_recorded_since_is_the_one_that_counts():
    saved = SAVED | {"locations": {f"/earlier on {S3}": [S3, "/earlier"]}}
    assert snapshots.get_copy_location(saved) == (S2, f"/copies/{NAME}")
