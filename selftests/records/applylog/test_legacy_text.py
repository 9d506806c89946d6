"""Old log lines get their finding codes from their text, and new ones never do."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.legacy_text import get_finding_codes
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.state.valid_records import was_measured

OLD_SUMMARIES = [
    ("UNKNOWN", "skipped without a verdict: no cluster", FindingCode.SKIPPED),
    ("UNKNOWN", "the log knows of no restore", FindingCode.NO_RESTORE),
    ("UNKNOWN", "Needs your word: x; next: pytest --attest=0.3=x", FindingCode.SIGN_OFF_REQUIRED),
    ("UNKNOWN", "no VM named; next: use --attest=0.6=…", FindingCode.ATTESTATION_REJECTED),
    ("BLOCKED", "waits for B.1", FindingCode.PREREQUISITE),
    ("BLOCKED", 'ada holds the lock; next: pytest --release-lock="x"', FindingCode.LOCKED),
    ("BLOCKED", 'latched; next: pytest --clear-latch="x"', FindingCode.LOCKED),
    ("UNAUTHORIZED", "a drill needs a human's word: --authorize=NAME", FindingCode.NOT_AUTHORIZED),
    ("FAIL", "no leader; next: change nothing; on a: journalctl", FindingCode.CHANGE_NOTHING),
    ("FAIL", "waits for a disk; next: pytest --clear-latch=x --attest=y", None),
    ("PASS", "", None),
]


def make_record(verdict, summary="", findings=()):
    found = {"findings": list(findings)} if findings else {}
    return GateRecord("C.1", None, Verdict(verdict), summary, datetime.now(UTC), 0.0, found=found)


@pytest.mark.parametrize(("verdict", "summary", "code"), OLD_SUMMARIES)
def test_old_text_is_recognized_in_a_summary_and_in_a_finding(verdict, summary, code):
    observed, _, hint = summary.partition("; next: ")
    with_finding = make_record(verdict, findings=[{"seen": observed, "look": hint}])
    assert get_finding_codes(make_record(verdict, summary)) == [code]
    assert get_finding_codes(with_finding) == [code]


def test_a_stored_code_wins_over_the_text():
    findings = [
        {"seen": "Needs your word", "code": "locked"},
        {"seen": "Needs your word", "code": "from-a-later-release"},
        {"seen": "anything else"},
    ]
    codes = get_finding_codes(make_record("UNKNOWN", findings=findings))
    assert codes == [FindingCode.LOCKED, "from-a-later-release", None]


@pytest.mark.parametrize("code", [FindingCode.SKIPPED, FindingCode.NO_RESTORE])
def test_a_gate_that_did_not_run_is_not_measured_whatever_its_wording(code):
    assert was_measured(make_record("UNKNOWN", findings=[{"seen": "new words"}]))
    assert not was_measured(make_record("UNKNOWN", findings=[{"seen": "new words", "code": code}]))
