"""A restored server's logs do not pass if they show damage, or if a part of them is missing."""

from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.restore_drill.journal import check_journal_clean
from selftests.components.restore_drill.test_journal import (
    LIMITS,
    START,
    STARTED,
    check_entries,
    entry,
    logged,
    read,
)

LATE = LIMITS.server_stop + 1
STOPPING = "Stopping rke2-server.service"
RUNNING = entry(logged("info", "rke2 is up and running"), at=20)


@pytest.mark.parametrize(
    ("level", "message", "expected"),
    [
        ("warning", "checksum mismatch", "a warning of a checksum mismatch"),
        ("info", "found data inconsistency with peers", "a line that says"),
        ("fatal", "it cannot go on", "a fatal error"),
    ],
)
def test_damage_fails_even_if_it_is_not_logged_as_an_error(level, message, expected):
    (finding,) = check_entries(entry(logged(level, message)))
    assert expected in finding


@pytest.mark.parametrize(
    ("entries", "etcd_start", "expected"),
    [
        ([entry("a line", at=LATE)], 0, "earlier entries are missing"),
        ([entry(STOPPING, at=LIMITS.undo_outage + 1)], 0, "earlier entries are missing"),
        ([STARTED, RUNNING], START + 21, "rotated away"),
        ([STARTED], START + 10**6, "rotated away"),
        ([STARTED, entry("Suppressed 9 messages from rke2-server.service")], 0, "dropped lines"),
    ],
)
def test_logs_with_a_gap_are_inconclusive(entries, etcd_start, expected):
    journal = replace(read(*entries), etcd_log_start=etcd_start)
    with pytest.raises(InconclusiveError, match=expected):
        check_journal_clean(journal, LIMITS, 0)


@pytest.mark.parametrize(
    "entries",
    [
        [entry(STOPPING, at=LATE)],
        [STARTED, RUNNING, entry(logged("fatal", "context canceled"), at=30)],
    ],
)
def test_a_late_or_noisy_stop_is_neither_a_gap_nor_damage(entries):
    assert check_journal_clean(replace(read(*entries), etcd_log_start=START + 20), LIMITS, 0) == ()
