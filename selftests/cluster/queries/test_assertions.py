"""Tests that a gate's plain assertions become findings, and that none of them is lost."""

import pytest

from rke2_acceptance.cluster.queries.assertions import (
    collect_failures,
    explain_failure,
    soft_assertions,
)
from rke2_acceptance.cluster.queries.findings import Fix, PermanentFinding
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError


def test_a_failure_says_where_what_was_observed_and_expected_and_what_to_do():
    @explain_failure("agent-1", Fix("chmod 600"))
    def check():
        mode = "640"
        assert mode == "600", f"the mode is {mode}, expected 600"

    (finding,) = collect_failures(check)
    assert finding.where == "agent-1"
    assert finding.observed == "the mode is 640"
    assert finding.expected == "expected 600"
    assert finding.fix == ("chmod 600",)


def test_an_assertion_without_a_message_shows_both_values():
    def check():
        owner = "ubuntu"
        assert owner == "root"

    assert collect_failures(check) == ("assert 'ubuntu' == 'root'",)


def test_an_assertion_without_any_text_still_fails():
    def check():
        with soft_assertions() as softly, softly():
            raise AssertionError

    assert collect_failures(check) == ("an assertion is false",)


def test_a_finding_keeps_its_type_its_code_and_its_own_hint():
    def check():
        with soft_assertions() as softly, softly("outer", "outer hint"):
            raise CheckFailedError(PermanentFinding("gone", hint="inner hint", code="missing"))

    (finding,) = collect_failures(check)
    assert isinstance(finding, PermanentFinding)
    assert (finding.where, finding.hint, finding.code) == ("outer", "inner hint", "missing")


def check_nodes_and_lose_one(offenders):
    with soft_assertions() as softly:
        with softly():
            raise InconclusiveError("a host is unreachable")
        for name in ("agent-1", "agent-2", "agent-3"):
            with softly(name):
                assert name not in offenders, "it is tainted"


def test_every_offender_is_named_although_a_part_is_inconclusive():
    findings = collect_failures(lambda: check_nodes_and_lose_one({"agent-1", "agent-3"}))
    assert [finding.where for finding in findings] == ["agent-1", "agent-3"]


def test_an_inconclusive_part_never_passes():
    with pytest.raises(InconclusiveError, match="unreachable"):
        check_nodes_and_lose_one(set())
