"""Tests that a refused drill keeps an earlier verdict only if that was a pass."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import REFUSED_FACT, GateRecord, LineKind


@pytest.mark.parametrize(
    ("earlier", "expected"),
    [([], Verdict.FAIL), ([Verdict.UNKNOWN], Verdict.FAIL), ([Verdict.PASS], Verdict.PASS)],
)
def test_a_refusal_is_the_verdict_unless_the_drill_has_passed(tmp_path, earlier, expected):
    ledger = Ledger.open(tmp_path, "lab")
    ledger.append(LineKind.IDENTITY, identity="ours")
    attempts = [*((verdict, {}) for verdict in earlier), (Verdict.FAIL, {REFUSED_FACT: True})]
    for verdict, facts in attempts:
        record = GateRecord("C.6", None, verdict, "summary", datetime.now(UTC), 1.0, facts=facts)
        ledger.append(LineKind.GATE, identity="ours", **record.to_fields())
    assert ledger.read().current.records["C.6"].verdict is expected
