"""Evidence that a wiped cluster or a later failure has ended does not come back by itself."""

import pytest

from rke2_acceptance.records.applylog.record import LOST_CONNECTION_FIELD, LineKind
from rke2_acceptance.records.applylog.restore import OPEN_RESTORE, OUTCOME
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from selftests.records.applylog.log_builder import IDENTITY, LogBuilder, build_record
from selftests.records.report.test_restores import RestoreLog, get_restore_row


def test_an_earlier_restore_meets_no_row_once_the_cluster_is_wiped():
    story = RestoreLog()
    story.bind().reset()
    story.finish()
    assert get_restore_row(story).state == "met"
    story.bind(None)
    assert get_restore_row(story).state == "unmet"


@pytest.mark.parametrize("outcome", ["restored", "abandoned", "unknown"])
def test_only_a_restore_that_succeeded_brings_back_a_wiped_clusters_verdicts(outcome):
    story = LogBuilder().accept().bind(None)
    story.add(LineKind.STEP, **{OPEN_RESTORE: "", OUTCOME: outcome})
    unsatisfied = {proof.key for proof in compute_done_progress(story.log).unsatisfied}
    assert ("C.5" not in unsatisfied) is (outcome == "restored")


@pytest.mark.parametrize("later", [["UNKNOWN"], ["FAIL", "UNKNOWN"]], ids=" ".join)
def test_a_pass_outlasts_a_lost_connection_only_until_the_next_measurement(later):
    lost = build_record("G.2", "UNKNOWN", found={LOST_CONNECTION_FIELD: True})
    story = LogBuilder().accept().add(LineKind.GATE, identity=IDENTITY, **lost.to_fields())
    assert not compute_done_progress(story.log).unsatisfied
    for verdict in later:
        story.decide("G.2", verdict)
    assert [proof.key for proof in compute_done_progress(story.log).unsatisfied] == ["G.2"]
