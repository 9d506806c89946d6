"""Tests of attesting drills that were performed before the apply log began."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.session.order import attesting
from selftests.records.applylog.log_builder import IDENTITY, LogBuilder, build_log_state
from selftests.session.suite import log_lines, suite, verdicts

ATTESTATION = "2026-08-29, card t_a88bb36b in the operations log"
"""An attestation dated before the log lines in these tests, which are from 2026-11-30."""


def log_with_verdicts(*verdicts):
    """Return a log in which drill C.5 has these verdicts."""
    log = LogBuilder()
    log.add(LineKind.IDENTITY, identity=IDENTITY)
    for verdict in verdicts:
        log.decide("C.5", verdict)
    return log


def rejection_message(text, log, authorized=()):
    """Assert that attesting C.5 with this text is rejected, and return the message."""
    with pytest.raises(pytest.UsageError) as caught:
        attesting.require_drills_attestable({"C.5": text}, authorized, build_log_state(log.lines))
    return str(caught.value)


@pytest.mark.parametrize(
    "text",
    [
        "it was fine",
        "2026-08-29",
        "2026-08-29, \u2026\u2026\u2026",
        "2026-08-29 ??????",
        "on 2026-13-40, card t_1234567",
        "12026-08-29 and more of it",
        "2026-12-01, after the log began",
        "2026-08-29 and again 2027-01-01, card t_1234567",
    ],
)
def test_a_date_and_a_reference_are_required(text):
    assert "a date up to 2026-11-30, when this log began, and a reference" in rejection_message(
        text, log_with_verdicts()
    )


def test_an_attestation_with_date_and_reference_is_accepted():
    attesting.require_drills_attestable(
        {"C.5": ATTESTATION, "0.3": "seen"}, (), build_log_state(log_with_verdicts().lines)
    )
    attesting.require_drills_attestable(
        {"C.5": ATTESTATION},
        ("C.6",),
        build_log_state(log_with_verdicts(Verdict.ATTESTED, Verdict.UNAUTHORIZED).lines),
    )


def test_without_a_log_the_date_must_not_be_in_the_future():
    attesting.require_drills_attestable(
        {"C.5": f"{datetime.now(UTC):%Y-%m-%d}, card t_1234567"}, (), build_log_state(())
    )
    assert "needs a date" in rejection_message("2999-01-01, card t_1234567", LogBuilder())


@pytest.mark.parametrize("verdict", [Verdict.PASS, Verdict.FAIL, Verdict.UNKNOWN])
def test_an_attestation_cannot_replace_a_measured_verdict(verdict):
    assert f"C.5 is {verdict} in this log" in rejection_message(
        ATTESTATION, log_with_verdicts(verdict)
    )


def test_an_authorized_drill_cannot_be_attested():
    assert "C.5 is authorized as well" in rejection_message(
        ATTESTATION, log_with_verdicts(), ("C.5",)
    )


@pytest.mark.thorough
def test_an_attested_drill_is_not_run(tmp_path):
    target = ("--lab", f"--reports={tmp_path}")
    before = "gate_0 or gate_b or (gate_c and not drill)"
    suite(*target, "-m", before, f"--junitxml={tmp_path / 'before.xml'}")
    attest_options = [
        "--operator=Ada",
        *(f"--attest={gate}={ATTESTATION}" for gate in ("C.5", "C.6")),
    ]
    result = suite(
        *target, "--gate=C.5,C.6", *attest_options, f"--junitxml={tmp_path / 'junit.xml'}"
    )
    assert result.status == 0, result.text
    assert "VIP failover: attested by Ada, " in result.text
    assert "2 ATTESTED" in result.text
    junit = (tmp_path / "junit.xml").read_text()
    assert '<property name="stated_by" value="Ada"' in junit
    assert f'<property name="statement" value="{ATTESTATION}"' in junit
    assert 'skipped="0"' in junit
    kinds = [line["kind"] for line in log_lines(tmp_path) if line.get("gate") in {"C.5", "C.6"}]
    assert kinds == ["gate", "gate"]

    rerun = suite(*target, "--gate=C.5")
    assert (rerun.status, verdicts(tmp_path)["C.5"]) == (1, "UNAUTHORIZED"), rerun.text
    both = suite(
        *target, "--gate=C.5", "--authorize=Ada", "--operator=Ada", f"--attest=C.5={ATTESTATION}"
    )
    assert both.status == 4
    assert "C.5 is authorized as well" in both.text
    run = suite(*target, "--gate=C.5", "--authorize=Ada")
    assert run.status == 0, run.text
    assert verdicts(tmp_path)["C.5"] == "PASS"
    late = suite(*target, "--gate=C.5", "--operator=Ada", f"--attest=C.5={ATTESTATION}")
    assert late.status == 4
    assert "C.5 is PASS in this log" in late.text
