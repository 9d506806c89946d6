"""Verdicts: FAIL only for a judgement, UNKNOWN for everything else that went wrong."""

import json
import signal
from datetime import UTC, datetime

import pytest

from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.asking.requests import HostCommand, Output
from rke2_acceptance.asking.waits import eventually
from rke2_acceptance.gates import lookup
from rke2_acceptance.inventory.verdicts import Undecided, Verdict
from rke2_acceptance.session.interrupts import Interruptions
from rke2_acceptance.session.outcomes import (
    Attempt,
    Interrupted,
    NotRun,
    decide,
    exit_status,
    message,
    sentence,
)
from rke2_acceptance.session.output.reporting import explained


def attempt(**raised):
    made = Attempt(lookup("C.1"), None, "C.1", started=datetime.now(UTC))
    made.raised.update(raised)
    made.called = not raised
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
    assert decide(attempt()) == (Verdict.PASS, lookup("C.1").title)


@pytest.mark.parametrize("verdict", [Verdict.ATTESTED, Verdict.DEFERRED])
def test_what_a_gate_can_not_be_is_a_defect_and_never_green(verdict):
    made = attempt()
    made.not_run = NotRun(verdict, "somebody says so")
    decided, summary = decide(made)
    assert decided is Verdict.UNKNOWN
    assert f"C.1 can not be {verdict} (somebody says so)" in summary


def test_a_judgement_of_the_gate_fails():
    verdict, summary = decide(attempt(call=judged("2 members, not 3\nassert 2 == 3")))
    assert (verdict, summary) == (Verdict.FAIL, "2 members, not 3")


@pytest.mark.parametrize("module", ["test_mine", "helpers", "kubernetes_helpers", "unittest.case"])
def test_an_assert_fails_in_whatever_folder_the_test_lies(module):
    assert decide(attempt(call=raised_in(module, AssertionError("no"))))[0] is Verdict.FAIL


def test_a_wait_whose_last_sample_answered_no_fails():
    with pytest.raises(AssertionError) as caught:
        eventually(lambda: 0, bool, within=0, every=1, what="a holder")
    assert decide(attempt(call=caught.value))[0] is Verdict.FAIL


def test_a_wait_whose_last_sample_could_not_be_asked_is_unknown():
    def silent():
        raise Undecided("rke-cp02 is silent")

    with pytest.raises(Undecided) as caught:
        eventually(silent, bool, within=0, every=1, what="a holder")
    assert decide(attempt(call=caught.value))[0] is Verdict.UNKNOWN


@pytest.mark.parametrize(
    "error",
    [
        Undecided("rke-cp02 did not answer within 15 s"),
        KeyError("members"),
        json.JSONDecodeError("bad", "x", 0),
        ConnectionResetError("cut"),
        Interrupted("interrupted by SIGTERM"),
        raised_in("paramiko.transport", AssertionError("library")),
        raised_in("testinfra.modules.service", AssertionError("module")),
        raised_in(
            "rke2_acceptance.subjects.ceph.tofu.plan", AssertionError("a bare assert of ours")
        ),
    ],
    ids=repr,
)
@pytest.mark.parametrize("when", ["setup", "call"])
def test_anything_else_is_unknown(when, error):
    assert decide(attempt(**{when: error}))[0] is Verdict.UNKNOWN


def test_an_assertion_in_set_up_is_not_the_gates_judgement():
    assert decide(attempt(setup=judged("not a judgement")))[0] is Verdict.UNKNOWN


def test_a_bare_skip_is_never_a_verdict():
    verdict, summary = decide(attempt(call=pytest.skip.Exception("later")))
    assert verdict is Verdict.UNKNOWN
    assert "skipped without a verdict" in summary


def test_a_teardown_error_makes_green_unknown_and_keeps_red():
    green = attempt(teardown=RuntimeError("undo failed"))
    green.called = True
    assert decide(green)[0] is Verdict.UNKNOWN
    assert "undo failed" in decide(green)[1]
    red = attempt(call=judged("two holders"), teardown=RuntimeError("undo failed"))
    verdict, summary = decide(red)
    assert verdict is Verdict.FAIL
    assert "two holders" in summary
    assert "undo failed" in summary


@pytest.mark.parametrize("verdict", [Verdict.BLOCKED, Verdict.UNAUTHORIZED])
def test_a_gate_that_was_not_admitted_keeps_its_reason(verdict):
    made = attempt(setup=pytest.skip.Exception("x"))
    made.not_run = NotRun(verdict, "waits for B.1 (FAIL)")
    assert decide(made) == (verdict, "waits for B.1 (FAIL)")
    made.raised["teardown"] = RuntimeError("broken")
    assert decide(made)[0] is Verdict.UNKNOWN


def test_a_gate_never_called_is_unknown():
    made = attempt()
    made.called = False
    assert decide(made)[0] is Verdict.UNKNOWN


def test_a_defect_names_itself_and_its_place():
    try:
        lookup("no such gate")
    except KeyError as error:
        said = message(error)
    assert "defect" in said
    assert "rke2_acceptance/gates/__init__.py:" in said
    assert "KeyError" in said


def test_summaries_are_one_short_line():
    said = sentence(Undecided("a\nb " + "x" * 1000))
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
    assert exit_status(verdicts) == status


def test_a_key_in_what_a_host_printed_is_not_taken_apart_before_it_is_recognised():
    rows = ["MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSj", "AgEAAoIBAQC7bV3xqkAgEAAoIBAQC7bV3xqk"]
    printed = "\n".join(["-----BEGIN PRIVATE KEY-----", *rows * 40, "-----END PRIVATE KEY-----"])
    asked = attempt(call=Undecided(f"rke-cp01: cannot be read, seen `{printed}`"))
    asked.answers = [
        Output(HostCommand("rke-cp01", "id", 1.0), 1, b"", printed.encode(), asked.started, 0.1)
    ]

    verdict, summary = decide(asked)
    for said in (redact(summary), *explained(asked, verdict, "cannot be read")):
        assert not [row for row in rows if row in said]


def test_a_run_under_nohup_outlives_its_terminal():
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    interruptions = Interruptions(lambda _: None)
    try:
        interruptions.install()
        assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
        assert signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL
    finally:
        interruptions.restore()
        signal.signal(signal.SIGHUP, before)
