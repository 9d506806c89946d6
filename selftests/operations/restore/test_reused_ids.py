"""A second restore on one server keeps etcd's IDs, so the servers that are off could undo it."""

from dataclasses import replace

import pytest

from rke2_acceptance.components.backup.member_database import RecordedMember
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.members import check_not_overwritten
from rke2_acceptance.operations.restore.parsing import build_member
from rke2_acceptance.operations.restore.reused_ids import (
    check_cannot_be_overwritten,
    record_old_peers,
)
from rke2_acceptance.operations.restore.state import AttemptRecord, EtcdMember, HistoryEntry
from selftests.operations.health.harness import load_example
from selftests.operations.restore.harness import FIRST, SECOND, THIRD
from selftests.operations.restore.test_keep_data import ACCEPTED, get_member, keep, power_off
from selftests.operations.restore.test_restarts import RESTORED, build_server, observe

# k3s gave these IDs to the member at 10.72.0.21 when it founded a cluster, and in a restore.
FOUNDING_ID = 0x7DB82FCF18FC4870
RESTORED_ID = 0xF7FA34E427627E83
DATABASE_FILES = frozenset({"db/etcd/member/wal"})
WARNING = f"{SECOND}, {THIRD} would overwrite the restored data"


@pytest.mark.parametrize(("member_id", "expected"), [(FOUNDING_ID, False), (RESTORED_ID, True)])
def test_the_id_of_a_real_restore_is_recognized(member_id, expected):
    record = RecordedMember(id=member_id, peer_urls=("https://10.72.0.21:2380",))
    assert build_member(load_example("single-server"), record).has_restored_id is expected


@pytest.mark.parametrize(
    ("peers", "off", "destroyed", "expected"),
    [
        ("bc", "bc", "", True),
        ("", "bc", "", False),
        ("bc", "b", "", False),
        ("bc", "bc", "c", False),
        ("bcde", "bc", "", False),
        ("bcde", "bcd", "", True),
    ],
)
def test_only_an_intact_majority_of_the_old_cluster_is_refused(peers, off, destroyed, expected):
    attempt = Attempt(
        old_peer_ids=dict.fromkeys(peers, 1),
        off=dict.fromkeys(off, "no power"),
        destroyed=dict.fromkeys(destroyed, "burnt"),
    )
    assert any(check_cannot_be_overwritten(attempt)) is expected


def test_another_server_is_the_first_advice():
    attempt = Attempt(old_peer_ids=dict.fromkeys("bcde", 1), off=dict.fromkeys("bcd", "no power"))
    (finding,) = check_cannot_be_overwritten(attempt, ["e"])
    assert "--server=e" in finding.hint.splitlines()[0]


def test_before_reads_the_ids_from_a_stopped_database_and_requires_an_acceptance(lab):
    get_member(lab, FIRST).id = RESTORED_ID
    options = power_off(lab, SECOND, THIRD)
    lab.on(FIRST, "rke2-killall.sh")
    result = lab.before(**options)
    assert result.failures.keys() == {"reused-ids"}, result.text
    assert WARNING in result.failures["reused-ids"]
    assert '--accept="reused-ids: REASON"' in result.failures["reused-ids"]


def test_next_requires_the_acceptance_if_the_servers_go_off_later(lab):
    get_member(lab, FIRST).id = RESTORED_ID
    lab.begin()
    result = lab.step("next", authorized_by="Lead", **power_off(lab, SECOND, THIRD))
    assert WARNING in result.text
    assert not result.commands
    assert lab.accept("reused-ids").commands


@pytest.mark.parametrize(("earlier_server", "expected"), [(FIRST, {SECOND, THIRD}), (THIRD, set())])
def test_a_server_without_a_database_is_judged_by_its_history(lab, earlier_server, expected):
    entry = HistoryEntry(AttemptRecord("one", earlier_server), frozenset({"started", "closed"}))
    attempt = Attempt(server=FIRST)
    record_old_peers(lab.build_context(attempt, observe(build_server(FIRST, history=(entry,)))))
    assert attempt.old_peer_ids.keys() == expected


@pytest.mark.parametrize("was_reset_by_hand", [True, False])
def test_a_server_that_is_the_only_member_is_judged_by_its_history(lab, was_reset_by_hand):
    """A reset by hand removes the peers, and a wiped server can found a cluster of its own."""
    entry = HistoryEntry(AttemptRecord("one", FIRST), frozenset({"started", "closed"}))
    member = EtcdMember(1, "first", FIRST, has_restored_id=was_reset_by_hand)
    server = build_server(FIRST, files=DATABASE_FILES, history=(entry,), members=(member,))
    attempt = Attempt(server=FIRST, off=dict.fromkeys([SECOND, THIRD], "no power"))
    record_old_peers(lab.build_context(attempt, observe(server)))
    assert any(check_cannot_be_overwritten(attempt))


def test_a_learner_does_not_raise_the_majority(lab):
    members = (
        EtcdMember(1, "first", FIRST, has_restored_id=True),
        EtcdMember(2, "second", SECOND),
        EtcdMember(3, "third", THIRD),
        EtcdMember(4, "fourth", "rke-cp04", is_learner=True),
    )
    server = build_server(FIRST, files=DATABASE_FILES, members=members)
    attempt = Attempt(server=FIRST, off=dict.fromkeys([SECOND, THIRD], "no power"))
    record_old_peers(lab.build_context(attempt, observe(server)))
    assert any(check_cannot_be_overwritten(attempt))


def test_a_replacement_on_the_same_server_keeps_the_old_peers(lab):
    earlier = Attempt(old_peer_ids={SECOND: 2, THIRD: 3})
    server = build_server(FIRST, record=AttemptRecord("one", FIRST), shared=earlier)
    attempt = Attempt(server=FIRST, replaces=("one",))
    record_old_peers(lab.build_context(attempt, observe(server)))
    assert attempt.old_peer_ids == earlier.old_peer_ids


@pytest.mark.parametrize(("peer_id", "expected"), [(2, True), (7, False)])
def test_an_overwrite_is_noticed_after_etcd_has_published_its_new_name(peer_id, expected):
    members = (EtcdMember(1, "a-new", "a"), EtcdMember(peer_id, "b-any", "b"))
    first = replace(RESTORED, members=members, reset_signs=("member a-new",))
    attempt = Attempt(id="one", server="a", old_peer_ids={"b": 2})
    assert any(check_not_overwritten(attempt, observe(first))) is expected


@pytest.mark.thorough
def test_a_second_restore_can_be_accepted_and_taken_over(lab):
    lab.begin()
    lab.finish()
    options = power_off(lab, SECOND, THIRD)
    assert WARNING in keep(lab, **options).failures["reused-ids"]
    options["accepted"] = ACCEPTED | {"reused-ids": "they are unplugged"}
    assert not keep(lab, **options).failures
    old_peer_ids = lab.workspace.load().old_peer_ids
    lab.advance(until="start")
    lab.hand_over()
    assert not keep(lab).failures
    assert lab.workspace.load().old_peer_ids == old_peer_ids
    assert lab.advance().headline == "No action is left."
