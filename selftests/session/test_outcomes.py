"""Verdicts: FAIL only for a judgement, UNKNOWN for everything else that went wrong."""

import json
import signal
from datetime import UTC, datetime

import pytest

from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.gates import get_gate
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.polling import poll_until
from rke2_acceptance.queries.requests import CommandResult, HostCommand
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
    made = GateAttempt(get_gate("C.1"), None, "C.1", started=datetime.now(UTC))
    made.errors.update(raised)
    made.call_completed = not raised
    return made


def raised_in(module, error):
    """The error as if code of that module had raised it."""
    code = compile("def go(error):\n    raise error\n", "anywhere.py", "exec")
    names = {"__name__": module}
    exec(code, names)
    try:
        names["go"](error)
    except BaseException as caught:
        return caught
    raise RuntimeError


def judged(text):
    return raised_in("tests.phase_c.test_gates", AssertionError(text))


def test_a_gate_that_ran_through_passes_with_its_claim():
    assert decide_verdict(attempt()) == (Verdict.PASS, get_gate("C.1").title)


@pytest.mark.parametrize("verdict", [Verdict.ATTESTED, Verdict.DEFERRED])
def test_what_a_gate_can_not_be_is_a_defect_and_never_green(verdict):
    made = attempt()
    made.not_run = NotRunError(verdict, "somebody says so")
    decided, summary = decide_verdict(made)
    assert decided is Verdict.UNKNOWN
    assert f"C.1 cannot be {verdict} (somebody says so)" in summary


def test_a_judgement_of_the_gate_fails():
    verdict, summary = decide_verdict(attempt(call=judged("2 members, not 3\nassert 2 == 3")))
    assert (verdict, summary) == (Verdict.FAIL, "2 members, not 3")


@pytest.mark.parametrize("module", ["test_mine", "helpers", "kubernetes_helpers", "unittest.case"])
def test_an_assert_fails_in_whatever_folder_the_test_lies(module):
    assert decide_verdict(attempt(call=raised_in(module, AssertionError("no"))))[0] is Verdict.FAIL


def test_a_wait_whose_last_sample_answered_no_fails():
    with pytest.raises(AssertionError) as caught:
        poll_until(lambda: 0, bool, within=0, every=1, description="a holder")
    assert decide_verdict(attempt(call=caught.value))[0] is Verdict.FAIL


def test_a_wait_whose_last_sample_could_not_be_asked_is_unknown():
    def silent():
        raise InconclusiveError("rke-cp02 is silent")

    with pytest.raises(InconclusiveError) as caught:
        poll_until(silent, bool, within=0, every=1, description="a holder")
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
            "rke2_acceptance.components.ceph.tofu.plan", AssertionError("a bare assert of ours")
        ),
    ],
    ids=repr,
)
@pytest.mark.parametrize("when", ["setup", "call"])
def test_anything_else_is_unknown(when, error):
    assert decide_verdict(attempt(**{when: error}))[0] is Verdict.UNKNOWN


def test_an_assertion_in_set_up_is_not_the_gates_judgement():
    assert decide_verdict(attempt(setup=judged("not a judgement")))[0] is Verdict.UNKNOWN


def test_a_bare_skip_is_never_a_verdict():
    verdict, summary = decide_verdict(attempt(call=pytest.skip.Exception("later")))
    assert verdict is Verdict.UNKNOWN
    assert "skipped without a verdict" in summary


def test_a_teardown_error_makes_green_unknown_and_keeps_red():
    green = attempt(teardown=RuntimeError("undo failed"))
    green.call_completed = True
    assert decide_verdict(green)[0] is Verdict.UNKNOWN
    assert "undo failed" in decide_verdict(green)[1]
    red = attempt(call=judged("two holders"), teardown=RuntimeError("undo failed"))
    verdict, summary = decide_verdict(red)
    assert verdict is Verdict.FAIL
    assert "two holders" in summary
    assert "undo failed" in summary


@pytest.mark.parametrize("verdict", [Verdict.BLOCKED, Verdict.UNAUTHORIZED])
def test_a_gate_that_was_not_admitted_keeps_its_reason(verdict):
    made = attempt(setup=pytest.skip.Exception("x"))
    made.not_run = NotRunError(verdict, "waits for B.1 (FAIL)")
    assert decide_verdict(made) == (verdict, "waits for B.1 (FAIL)")
    made.errors["teardown"] = RuntimeError("broken")
    assert decide_verdict(made)[0] is Verdict.UNKNOWN


def test_a_gate_never_called_is_unknown():
    made = attempt()
    made.call_completed = False
    assert decide_verdict(made)[0] is Verdict.UNKNOWN


def test_a_defect_names_itself_and_its_place():
    try:
        get_gate("no such gate")
    except KeyError as error:
        said = format_error(error)
    assert "a bug in this suite" in said
    assert "rke2_acceptance/gates/__init__.py:" in said
    assert "KeyError" in said


def test_summaries_are_one_short_line():
    said = summarize_error(InconclusiveError("a\nb " + "x" * 1000))
    assert "\n" not in said
    assert len(said) <= 400


@pytest.mark.parametrize(
    ("verdicts", "status"),
    [
        ([], 1),
        ([Verdict.PASS], 0),
        ([Verdict.PASS, Verdict.ATTESTED, Verdict.DEFERRED], 0),
        ([Verdict.PASS, None], 1),
        *(
            ([Verdict.PASS, each], 1)
            for each in (Verdict.FAIL, Verdict.UNKNOWN, Verdict.BLOCKED, Verdict.UNAUTHORIZED)
        ),
    ],
)
def test_exit_status(verdicts, status):
    assert verdicts_to_exit_status(verdicts) == status


def test_a_key_in_what_a_host_printed_is_not_taken_apart_before_it_is_recognised():
    rows = ["MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSj", "AgEAAoIBAQC7bV3xqkAgEAAoIBAQC7bV3xqk"]
    printed = "\n".join(["-----BEGIN PRIVATE KEY-----", *rows * 40, "-----END PRIVATE KEY-----"])
    asked = attempt(call=InconclusiveError(f"rke-cp01: cannot be read, seen `{printed}`"))
    asked.results = [
        CommandResult(
            HostCommand("rke-cp01", "id", 1.0), 1, b"", printed.encode(), asked.started, 0.1
        )
    ]

    verdict, summary = decide_verdict(asked)
    for said in (redact(summary), *format_explanation(asked, verdict, "cannot be read")):
        assert not [row for row in rows if row in said]


def test_a_run_under_nohup_outlives_its_terminal():
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    interruptions = SignalHandler(lambda _: None)
    try:
        interruptions.install()
        assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
        assert signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL
    finally:
        interruptions.restore()
        signal.signal(signal.SIGHUP, before)
