"""The result that ends a run agrees with its exit status, and its counts are true."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.report import run_summary
from rke2_acceptance.records.report.cards import CardStatus
from selftests.records.applylog.log_builder import LogBuilder


def end_run(key, status, **facts):
    """Return the card of a run in which one gate or check has passed."""
    builder = LogBuilder().bind().decide(key, **facts).add(LineKind.RUN_END, status=status)
    (run,) = history.group_by_run(builder.lines)
    (card,) = run_summary.build_run_cards(run.records, builder.log, selected_count=1, run_id=run.id)
    return card


@pytest.mark.parametrize(
    "key", ["C.1", "H6", "test_mine.py::test_a", "network", "preflight", "backup.verify"]
)
def test_a_run_that_exits_1_never_ends_with_a_word_that_means_go_on(key):
    assert end_run(key, 0, remarks=["soon"]).status in {CardStatus.GREEN, CardStatus.ALL_PASSED}
    assert end_run(key, 1, remarks=["soon"]).status is CardStatus.WARN
    assert end_run(key, 1).status is CardStatus.INCOMPLETE


def test_only_a_built_in_gate_is_called_read_only(monkeypatch):
    assert run_summary.describe_selection(["C.1"]) == ("phase C", "read-only gate")
    phase = run_summary.gates.find_gate("C.1").phase
    declared = SimpleNamespace(
        phase=phase, needs_authorization=False, creates=False, is_declared=True
    )
    monkeypatch.setattr(run_summary.gates, "find_gate", lambda _id: declared)
    assert run_summary.describe_selection(["C.9"]) == ("phase C", "gate")
