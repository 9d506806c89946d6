"""Statements: which gates take one, whose they are, and how long they count."""

import re
from argparse import Namespace
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.gates import get_gate
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.session.arguments import parsing
from rke2_acceptance.session.order import attesting
from selftests.components.world import wetopi


def test_statements_are_read_once_each_and_on_one_line():
    given = attesting.parse_attest_options(["0.3=seen in the settings,\n  a=b", "0.6=all eight"])
    assert given == {"0.3": "seen in the settings, a=b", "0.6": "all eight"}


@pytest.mark.parametrize(
    ("statements", "why"),
    [
        (["0.3"], "is not GATE=TEXT"),
        (["0.3= "], "is not GATE=TEXT"),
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
def test_what_cannot_be_stated_is_refused(statements, why):
    with pytest.raises(pytest.UsageError, match=re.escape(why)) as refused:
        attesting.parse_attest_options(statements)
    assert "hunter2" not in str(refused.value)
    assert str(refused.value).isprintable()


def test_an_earlier_statement_counts_with_its_own_name_and_date():
    said = attesting.create_statement("0.3", "seen", "ada")
    for verdict, facts, counts in (
        (Verdict.ATTESTED, {"attested": said.to_log_fields()}, said),
        (Verdict.UNKNOWN, {"attested": said.to_log_fields()}, None),
        (Verdict.ATTESTED, {}, None),
        (Verdict.ATTESTED, {"attested": "seen"}, None),
        (Verdict.ATTESTED, {"attested": said.to_log_fields() | {"name": ""}}, None),
    ):
        record = SimpleNamespace(gate="0.3", verdict=verdict, facts=facts)
        assert attesting.get_recorded_statement(record) == counts


def test_no_statement_stands_for_what_the_inventory_gives_access_to(monkeypatch):
    left = ["rke-cp01"]
    monkeypatch.setattr(
        attesting, "get_gate", lambda e: replace(get_gate(e), list_items_to_attest=lambda _: left)
    )
    attesting.require_statements_usable(["0.6"], {"0.6"}, wetopi())
    left.clear()
    with pytest.raises(pytest.UsageError, match=r"wetopi\.yaml gives access to all of it"):
        attesting.require_statements_usable(["0.6"], {"0.6"}, wetopi())


def test_a_gate_without_a_statement_says_how_to_make_one():
    error = attesting.missing_statement_error(get_gate("0.3"))
    assert isinstance(error, InconclusiveError)
    assert "--gate=0.3 --attest=" in str(error)
    assert "--operator=NAME" in str(error)


@pytest.mark.parametrize(
    ("verdict", "said"),
    [
        (Verdict.PASS, "0.6 was measured: your attestation was not needed"),
        (Verdict.ATTESTED, ""),
        (Verdict.BLOCKED, "0.6 is BLOCKED: your attestation does not count"),
        (Verdict.FAIL, "0.6 is FAIL: your attestation does not count"),
        (None, "0.6 is not reached: your attestation does not count"),
    ],
)
def test_what_becomes_of_a_statement_is_told(verdict, said):
    told = list(attesting.describe_unused_statements(["0.6"], {"0.6": verdict} if verdict else {}))
    assert len(told) == bool(said)
    assert all(each.startswith(said) for each in told)


NAMES = ("operator", "authorize", "clear_latch", "release_lock")


def named(option, value):
    return Namespace(**dict.fromkeys(NAMES) | {option: value})


@pytest.mark.parametrize("option", NAMES)
@pytest.mark.parametrize(
    "value",
    [
        *("Ada\u202eecarG", "Ada: token=hunter2hunter2", "Ada\x1b[2J: x"),
        # Nobody: a mark on no letter, punctuation, space, a reason without a name.
        *("\u0301", "-", " ", "\u0301: it is repaired", "?: it is repaired", "Ada: ."),
    ],
)
def test_nobody_is_named_by_what_reads_as_something_else(option, value):
    with pytest.raises(pytest.UsageError) as refused:
        parsing.normalize_name_options(named(option, value))
    assert f"--{option.replace('_', '-')}: " in str(refused.value)
    assert "hunter2" not in str(refused.value)
    assert str(refused.value).isprintable()


@pytest.mark.parametrize("option", NAMES)
def test_names_are_kept_on_one_line(option):
    given = named(option, " Ada\n Lovelace:\t\u00fcber, na\u00efve\x85B.1 PASS ")
    parsing.normalize_name_options(given)
    assert getattr(given, option) == "Ada Lovelace: \u00fcber, na\u00efve B.1 PASS"
