"""Tests of attestations: which gates accept one, who made it, and how long it counts."""

import re
from argparse import Namespace
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.session.arguments import parsing
from rke2_acceptance.session.order import attesting
from selftests.components.world import wetopi


def test_attestations_are_parsed_by_gate_and_joined_into_one_line():
    parsed = attesting.parse_attest_options(["0.3=seen in the settings,\n  a=b", "0.6=all eight"])
    assert parsed == {"0.3": "seen in the settings, a=b", "0.6": "all eight"}


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (["0.3"], "is not GATE=TEXT"),
        (["0.3= "], "is not GATE=TEXT"),
        (["0.3=TEXT"], "replace TEXT with what you observed"),
        (["=seen"], "names no gate"),
        (["0.3,0.6=seen"], "each attestation covers one gate"),
        (["0.3[rke-cp01]=seen"], "there is no gate 0.3"),
        (["0.3=seen\x1b[2K"], "contains invisible characters"),
        (["0.3=seen \u202enot"], "contains invisible characters"),
        (["0.3=\u2800"], "contains invisible characters"),
        (["0.3=?"], "no letter or digit"),
        (["0.3=\u0301"], "no letter or digit"),
        (["0.3=with token: 0123456789abcdef0123456789abcdef"], "what looks like a secret"),
        (["0.3 with password=hunter2hunter2"], "there is no gate"),
        (["password: hunter2hunter2"], "what looks like a secret"),
        (["0.3=" + "x" * 1001], "1,001 characters, but the limit is 1,000"),
        (["B.1=fine"], "measured, not attested"),
        (["P4=ada"], "--authorize"),
        (["0.3=a", "0.3=b"], "attested twice"),
        (["9.9=a"], "there is no gate 9.9"),
    ],
)
def test_invalid_attestations_are_rejected(values, message):
    with pytest.raises(pytest.UsageError, match=re.escape(message)) as raised:
        attesting.parse_attest_options(values)
    assert "hunter2" not in str(raised.value)
    assert str(raised.value).isprintable()


def test_a_recorded_attestation_keeps_its_name_and_date():
    attestation = attesting.create_statement("0.3", "seen", "ada")
    for verdict, facts, expected in (
        (Verdict.ATTESTED, {"attested": attestation.to_log_fields()}, attestation),
        (Verdict.UNKNOWN, {"attested": attestation.to_log_fields()}, None),
        (Verdict.ATTESTED, {}, None),
        (Verdict.ATTESTED, {"attested": "seen"}, None),
        (Verdict.ATTESTED, {"attested": attestation.to_log_fields() | {"name": ""}}, None),
    ):
        record = SimpleNamespace(gate="0.3", verdict=verdict, facts=facts)
        assert attesting.get_recorded_statement(record) == expected


def test_a_gate_that_can_be_measured_cannot_be_attested(monkeypatch):
    items_to_attest = ["rke-cp01"]
    monkeypatch.setattr(
        attesting,
        "get_gate",
        lambda gate_id: replace(get_gate(gate_id), list_items_to_attest=lambda _: items_to_attest),
    )
    attesting.require_statements_usable({"0.6": "seen"}, {"0.6"}, wetopi())
    items_to_attest.clear()
    with pytest.raises(pytest.UsageError, match=r"wetopi\.yaml gives access to all of it"):
        attesting.require_statements_usable({"0.6": "seen"}, {"0.6"}, wetopi())


def test_a_missing_attestation_shows_the_command_that_gives_one():
    error = attesting.missing_statement_error(get_gate("0.3"))
    assert isinstance(error, InconclusiveError)
    assert "--gate=0.3 --attest=" in str(error)
    assert "--operator=NAME" in str(error)


@pytest.mark.parametrize(
    ("verdict", "expected"),
    [
        (Verdict.PASS, "0.6 was measured: your attestation was not needed"),
        (Verdict.ATTESTED, ""),
        (Verdict.BLOCKED, "0.6 is BLOCKED: your attestation does not count"),
        (Verdict.FAIL, "0.6 is FAIL: your attestation does not count"),
        (None, "0.6 is not reached: your attestation does not count"),
    ],
)
def test_an_unused_attestation_is_reported(verdict, expected):
    messages = list(
        attesting.describe_unused_statements(["0.6"], {"0.6": verdict} if verdict else {})
    )
    assert len(messages) == bool(expected)
    assert all(message.startswith(expected) for message in messages)


NAME_OPTIONS = ("operator", "authorize", "clear_latch", "release_lock")


def options_with(option, value):
    """Return parsed options in which only this name option is set."""
    return Namespace(lab=False, plan=False, **dict.fromkeys(NAME_OPTIONS) | {option: value})


@pytest.mark.parametrize("option", NAME_OPTIONS)
@pytest.mark.parametrize(
    "value",
    [
        *("Ada\u202eecarG", "Ada: token=hunter2hunter2", "Ada\x1b[2J: x"),
        # These name no person: a lone accent, punctuation, a space, or only a reason.
        *("\u0301", "-", " ", "\u0301: it is repaired", "?: it is repaired", "Ada: ."),
    ],
)
def test_misleading_or_empty_names_are_rejected(option, value):
    with pytest.raises(pytest.UsageError) as raised:
        parsing.normalize_name_options(options_with(option, value))
    assert f"--{option.replace('_', '-')}: " in str(raised.value)
    assert "hunter2" not in str(raised.value)
    assert str(raised.value).isprintable()


@pytest.mark.parametrize("option", NAME_OPTIONS)
def test_names_are_kept_on_one_line(option):
    options = options_with(option, " Ada\n Lovelace:\t\u00fcber, na\u00efve\x85B.1 PASS ")
    parsing.normalize_name_options(options)
    assert getattr(options, option) == "Ada Lovelace: \u00fcber, na\u00efve B.1 PASS"
