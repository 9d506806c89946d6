"""The page load benchmark generates a valid log and reports its measurements."""

import pytest

from bench import page_load, synthetic_log
from bench.page_load import PageTimings, check_page_goals, format_comparison
from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.record import LineKind


def build_timings(entries, seconds, page=4_000_000):
    return PageTimings(entries, 9_000_000, page, 1.0, (seconds, seconds, 9.0), (0.1, 0.1, 0.1))


def test_the_log_has_the_requested_number_of_verdicts_and_verifies(tmp_path):
    size = synthetic_log.write_synthetic_log(tmp_path / "lab", 250)
    lines = list(read_log_lines(tmp_path / "lab"))
    assert sum(line.kind is LineKind.GATE for line in lines) == 250
    assert {line.kind for line in lines} >= {
        LineKind.STEP,
        LineKind.SAMPLE,
        LineKind.DEVIATION,
        LineKind.RUN_END,
    }
    assert size == (tmp_path / "lab" / "apply-log.jsonl").stat().st_size
    assert anchors.verify_log(tmp_path / "lab").problems == ()


def test_the_medians_are_reported():
    table = format_comparison([build_timings(100, 0.1), build_timings(10_000, 0.5)])
    assert table.splitlines()[-2:] == [
        "| 100 | 9.0 MB | 4.0 MB | 1.0 s | 100 ms | 200 ms |",
        "| 10,000 | 9.0 MB | 4.0 MB | 1.0 s | 500 ms | 600 ms |",
    ]


def test_a_missed_goal_is_reported():
    assert check_page_goals(build_timings(10_000, 0.5)) == []
    assert check_page_goals(build_timings(10_000, 0.95)) == [
        "apply-log.html of 10,000 entries: usable within 1 s"
    ]
    assert check_page_goals(build_timings(10_000, 0.5, 6_000_000)) == [
        "apply-log.html of 10,000 entries: below 6 MB"
    ]


@pytest.mark.external
def test_a_page_is_measured_and_reported(monkeypatch):
    monkeypatch.setattr(page_load, "LONG_LOG_ENTRIES", page_load.SHORT_LOG_ENTRIES)
    assert "\n| 100 | " in format_comparison(page_load.measure_pages())
