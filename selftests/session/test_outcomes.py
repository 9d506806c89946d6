"""Tests of verdicts: only a gate's own assertion is FAIL, and any other error is UNKNOWN."""

import json
import signal
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.session.interrupts import SignalHandler
from rke2_acceptance.session.outcomes import (
    GateAttempt,
    NotRunError,
    RunInterruptedError,
    decide_verdict,
    format_error,
    summarize_error,
    verdicts_to_exit_status,
)
from rke2_acceptance.session.output.reporting import format_explanation


def attempt(**raised):
    """Return an attempt at gate C.1 with these errors, keyed by pytest phase."""
    gate_attempt = GateAttempt(get_gate("C.1"), None, "C.1", started=datetime.now(UTC))
    gate_attempt.errors.update(raised)
    gate_attempt.call_completed = not raised
    return gate_attempt


def raised_in(module, error):
    """Return the error with a traceback as if that module had raised it."""
    code = compile("def go(error):\n    raise error\n", "anywhere.py", "exec")
    names = {"__name__": module}
    exec(code, names)
    try:
        names["go"](error)
    except BaseException as caught:
        return caught
    raise RuntimeError


def gate_assertion(text):
    """Return an `AssertionError` as if a gate's test had raised it."""
    return raised_in("tests.phase_c.test_gates", AssertionError(text))


def test_a_gate_without_errors_passes_with_its_title():
    assert decide_verdict(attempt()) == (Verdict.PASS, get_gate("C.1").title)


@pytest.mark.parametrize("verdict", [Verdict.ATTESTED, Verdict.DEFERRED])
def test_a_verdict_that_the_gate_does_not_allow_becomes_unknown(verdict):
    gate_attempt = attempt()
    gate_attempt.not_run = NotRunError(verdict, "a reason")
    actual, summary = decide_verdict(gate_attempt)
    assert actual is Verdict.UNKNOWN
    assert f"C.1 cannot be {verdict} (a reason)" in summary


def test_an_assertion_of_the_gate_fails():
    verdict, summary = decide_verdict(
        attempt(call=gate_assertion("2 members, not 3\nassert 2 == 3"))
    )
    assert (verdict, summary) == (Verdict.FAIL, "2 members, not 3")


@pytest.mark.parametrize("module", ["test_mine", "helpers", "kubernetes_helpers", "unittest.case"])
def test_an_assertion_fails_in_any_test_module(module):
    assert decide_verdict(attempt(call=raised_in(module, AssertionError("no"))))[0] is Verdict.FAIL


def test_polling_that_ends_with_a_negative_result_fails():
    with pytest.raises(AssertionError) as caught:
        poll_until(lambda: 0, bool, within=0, every=1, description="a holder")
    assert decide_verdict(attempt(call=caught.value))[0] is Verdict.FAIL


def test_polling_that_ends_with_an_inconclusive_query_is_unknown():
    def unreachable():
        raise InconclusiveError("rke-cp02 is unreachable")

    with pytest.raises(InconclusiveError) as caught:
        poll_until(unreachable, bool, within=0, every=1, description="a holder")
    assert decide_verdict(attempt(call=caught.value))[0] is Verdict.UNKNOWN


@pytest.mark.parametrize(
    "error",
    [
        InconclusiveError("rke-cp02 timed out after 15 s"),
        KeyError("members"),
        json.JSONDecodeError("bad", "x", 0),
        ConnectionResetError("cut"),
        RunInterruptedError("interrupted by SIGTERM"),
        raised_in("paramiko.transport", AssertionError("library")),
        raised_in("testinfra.modules.service", AssertionError("module")),
        raised_in(
            "rke2_acceptance.components.ceph.tofu_plan", AssertionError("a bare assert of ours")
        ),
    ],
    ids=repr,
)
@pytest.mark.parametrize("when", ["setup", "call"])
def test_anything_else_is_unknown(when, error):
    assert decide_verdict(attempt(**{when: error}))[0] is Verdict.UNKNOWN


def test_an_assertion_during_setup_is_unknown():
    assert (
        decide_verdict(attempt(setup=gate_assertion("not a failure of the gate")))[0]
        is Verdict.UNKNOWN
    )


def test_a_bare_skip_is_never_a_verdict():
    verdict, summary = decide_verdict(attempt(call=pytest.skip.Exception("later")))
    assert verdict is Verdict.UNKNOWN
    assert "skipped without a verdict" in summary


def test_a_teardown_error_turns_pass_into_unknown_and_keeps_fail():
    passed = attempt(teardown=RuntimeError("undo failed"))
    passed.call_completed = True
    assert decide_verdict(passed)[0] is Verdict.UNKNOWN
    assert "undo failed" in decide_verdict(passed)[1]
    failed = attempt(call=gate_assertion("two holders"), teardown=RuntimeError("undo failed"))
    verdict, summary = decide_verdict(failed)
    assert verdict is Verdict.FAIL
    assert "two holders" in summary
    assert "undo failed" in summary


@pytest.mark.parametrize("verdict", [Verdict.BLOCKED, Verdict.UNAUTHORIZED])
def test_a_gate_that_was_not_admitted_keeps_its_reason(verdict):
    gate_attempt = attempt(setup=pytest.skip.Exception("x"))
    gate_attempt.not_run = NotRunError(verdict, "waits for B.1 (FAIL)")
    assert decide_verdict(gate_attempt) == (verdict, "waits for B.1 (FAIL)")
    gate_attempt.errors["teardown"] = RuntimeError("broken")
    assert decide_verdict(gate_attempt)[0] is Verdict.UNKNOWN


def test_a_gate_never_called_is_unknown():
    gate_attempt = attempt()
    gate_attempt.call_completed = False
    assert decide_verdict(gate_attempt)[0] is Verdict.UNKNOWN


def test_a_bug_in_the_suite_is_reported_with_its_location():
    try:
        get_gate("no such gate")
    except KeyError as error:
        message = format_error(error)
    assert "a bug in this suite" in message
    assert "rke2_acceptance/procedures/gates/__init__.py:" in message
    assert "KeyError" in message


def test_summaries_are_one_short_line():
    message = summarize_error(InconclusiveError("a\nb " + "x" * 1000))
    assert "\n" not in message
    assert len(message) <= 400


@pytest.mark.parametrize(
    ("verdicts", "status"),
    [
        ([], 1),
        ([Verdict.PASS], 0),
        ([Verdict.PASS, Verdict.ATTESTED, Verdict.DEFERRED], 0),
        ([Verdict.PASS, None], 1),
        *(
            ([Verdict.PASS, verdict], 1)
            for verdict in (Verdict.FAIL, Verdict.UNKNOWN, Verdict.BLOCKED, Verdict.UNAUTHORIZED)
        ),
    ],
)
def test_exit_status(verdicts, status):
    assert verdicts_to_exit_status(verdicts) == status


def test_a_private_key_in_output_is_redacted_before_truncation():
    rows = ["MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSj", "AgEAAoIBAQC7bV3xqkAgEAAoIBAQC7bV3xqk"]
    printed = "\n".join(["-----BEGIN PRIVATE KEY-----", *rows * 40, "-----END PRIVATE KEY-----"])
    gate_attempt = attempt(call=InconclusiveError(f"rke-cp01: cannot be read, seen `{printed}`"))
    gate_attempt.results = [
        CommandResult(
            HostCommand("rke-cp01", "id", 1.0), 1, b"", printed.encode(), gate_attempt.started, 0.1
        )
    ]

    verdict, summary = decide_verdict(gate_attempt)
    for message in (redact(summary), *format_explanation(gate_attempt, verdict, "cannot be read")):
        assert not [row for row in rows if row in message]


def test_a_run_under_nohup_outlives_its_terminal():
    original = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    handler = SignalHandler(lambda _: None)
    try:
        handler.install()
        assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
        assert signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL
    finally:
        handler.restore()
        signal.signal(signal.SIGHUP, original)


def test_a_summary_keeps_the_steps_of_a_hint_apart():
    finding = Finding("it is closed", diagnose=["nft list ruleset"], fix=["open it"])
    assert summarize_error(CheckFailedError(finding)).endswith("nft list ruleset; open it")
