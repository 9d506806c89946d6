"""Tests of what F6-3.journal waits for, and for how long."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.restore_drill.journal import check_journal_becomes_clean
from selftests.components.restore_drill.test_journal import LIMITS, STARTED, entry, logged, read


class JournalSequence:
    """A fake that returns the journals in turn, repeats the last one, and has a fake clock."""

    def __init__(self, *journals):
        self.journals = journals
        self.reads = 0
        self.seconds = 0.0

    def read_next(self):
        self.reads += 1
        return self.journals[min(self.reads, len(self.journals)) - 1]

    def wait(self, observe, until, **options):
        return poll_until(observe, until, clock=lambda: self.seconds, sleep=self.sleep, **options)

    def sleep(self, seconds):
        self.seconds += seconds

    def check(self):
        return check_journal_becomes_clean(
            self.read_next, self.wait, LIMITS, 0, within=LIMITS.journal_quiet
        )


RECENT = entry(logged("error", "Failed to check local etcd status"), 590)


def test_check_waits_for_an_error_to_stop():
    recent = read(STARTED, RECENT)
    journals = JournalSequence(
        recent, recent, replace(recent, now=recent.now + LIMITS.journal_quiet)
    )
    assert journals.check() == ()
    assert journals.reads == 3
    assert 0 < journals.seconds < LIMITS.journal_quiet


def test_wait_for_a_recurring_error_times_out():
    journals = JournalSequence(read(STARTED, RECENT))
    with pytest.raises(InconclusiveError, match="still logs an error"):
        journals.check()
    assert journals.seconds == pytest.approx(LIMITS.journal_quiet)


def test_empty_journal_stays_inconclusive():
    with pytest.raises(InconclusiveError, match="an empty journal proves nothing"):
        JournalSequence(read()).check()


def test_clean_journals_and_damage_are_not_waited_for():
    damage = entry(logged("error", "panic: tocommit(640) is out of range"), 590)
    for journal, has_findings in ((read(STARTED), False), (read(STARTED, RECENT, damage), True)):
        journals = JournalSequence(journal)
        assert bool(journals.check()) is has_findings
        assert (journals.reads, journals.seconds) == (1, 0.0)


def test_corruption_during_the_wait_is_reported_immediately():
    damage = entry(logged("error", "panic: tocommit(640) is out of range"), 595)
    journals = JournalSequence(read(STARTED, RECENT), read(STARTED, RECENT, damage))
    assert journals.check()
    assert journals.reads == 2
