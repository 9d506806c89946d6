"""`status` and the log's page show no stored repair that a later run has made unsafe."""

import pytest

from rke2_acceptance.common.findings.repairs import END_THE_SPLIT
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.console import format_status_lines
from rke2_acceptance.records.report.standing import compute_standing
from selftests.records.applylog.log_builder import AT, IDENTITY, LogBuilder, build_record

MOVE = "on rke-cp03: sudo mv -T etcd etcd-removed"
OLD_STEP = "If rke-cp01 has the data that you want to keep, let one server at a time join it again."
SPLIT = ("H8.member", "several clusters", {"hazards": ["etcd-split"]})
OLD_SPLIT = ("H8.member", "there are 2 etcd clusters", {})
NO_QUORUM = ("H10.quorum", "etcd has lost its quorum", {})
FULL_DISK = ("H12.disk", "the disk is full", {})


def add_failure(story, run, code, message, found, *, fix=("Its own step.",)):
    record = build_record(
        code.partition(".")[0],
        "FAIL",
        f"{message}; next: {fix[-1]}",
        facts={"results": [{"code": code, "subject": run, "message": message, "fix": list(fix)}]},
        found={"findings": [{"code": code, "seen": message}], **found},
    )
    return story.add(LineKind.CHECK, run=run, identity=IDENTITY, **record.to_fields())


def add_removal(story, run, fix=(MOVE,)):
    return add_failure(story, run, "H13.stopped", "it was removed", {}, fix=fix)


def list_repairs(story):
    return [card.rows["fix"] for card in compute_standing(story.log).cards]


@pytest.mark.parametrize(
    ("fault", "is_withheld"),
    [(SPLIT, True), (OLD_SPLIT, True), (NO_QUORUM, True), (FULL_DISK, False)],
)
def test_a_later_fault_of_etcd_withholds_an_earlier_repair(fault, is_withheld):
    story = add_failure(add_removal(LogBuilder().bind(), "one"), "two", *fault)
    status = "\n".join(format_status_lines(story.log, AT, show_all=True))
    assert (MOVE not in status) is is_withheld
    assert "Its own step." in status


def test_the_card_of_a_split_comes_first_until_its_check_passes():
    story = add_failure(add_removal(LogBuilder().bind(), "one"), "two", *SPLIT)
    assert list_repairs(story) == [["Its own step."], [END_THE_SPLIT]]
    story.add(LineKind.CHECK, run="three", identity=IDENTITY, **build_record("H8").to_fields())
    assert list_repairs(story) == [[MOVE]]


@pytest.mark.parametrize("run", ["one", "two"])
def test_a_repair_that_was_filtered_since_the_split_is_kept(run):
    story = add_removal(add_failure(LogBuilder().bind(), "one", *SPLIT), run, ["Free the disk."])
    assert ["Free the disk."] in list_repairs(story)


def test_the_rejoin_that_an_earlier_release_stored_is_withheld():
    ((notice,),) = list_repairs(add_removal(LogBuilder().bind(), "one", [OLD_STEP, MOVE]))
    assert notice.startswith("Run this check again first.")
