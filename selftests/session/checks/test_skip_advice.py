"""`--allow-skips` is suggested only if it would make the check acceptable."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.session.outcomes import (
    GateAttempt,
    SkippedError,
    decide_verdict,
    format_failure_reason,
)


def skip_check(stage, *, is_deferrable=True):
    attempt = GateAttempt(Mock(deferrable=is_deferrable), None, "shop", datetime.now(UTC))
    attempt.record_error(stage, SkippedError("skipped: there is no shop", allowed=False))
    return attempt


def describe(attempt):
    verdict, summary = decide_verdict(attempt)
    assert verdict is Verdict.UNKNOWN
    reason = format_failure_reason(attempt)
    assert "there is no shop" in reason
    return f"{summary} {reason}"


@pytest.mark.parametrize("stage", ["setup", "call"])
def test_a_failed_teardown_withdraws_the_advice(stage):
    attempt = skip_check(stage)
    assert "--allow-skips" in describe(attempt)
    attempt.record_error("teardown", InconclusiveError("the shop is still closed"))
    assert "--allow-skips" not in describe(attempt)


def test_a_check_that_cannot_be_deferred_gets_no_advice():
    assert "--allow-skips" not in describe(skip_check("call", is_deferrable=False))
