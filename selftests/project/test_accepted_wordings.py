"""Rewording a finding must not end the acceptances that users' logs have for it."""

import ast
import os
from textwrap import dedent

import pytest

from selftests.accepted_wordings import describe_wordings, format_lines, list_wordings
from selftests.golden.files import assert_matches_golden, read_golden_lines
from selftests.project.tree import ROOT

GOLDEN_FILE = "accepted-wordings.txt"
INSTRUCTIONS = """\
An acceptance of these findings would end, because their words or their identities have changed:
{}
Keep the earlier words, or add them to REWORDINGS in rke2_acceptance/session/earlier_wordings.py.
A finding that is gone, or that no acceptable gate reports, needs no entry.
Then run this test with GOLDEN=write."""


@pytest.mark.thorough
def test_no_finding_that_can_be_accepted_was_reworded():
    wordings = list_wordings(ROOT)
    if os.environ.get("GOLDEN") == "write":
        assert_matches_golden(GOLDEN_FILE, format_lines(wordings))
    released = read_golden_lines(GOLDEN_FILE)
    missing = [line for line in released if line.partition(" | ")[2] not in wordings]
    assert released
    assert not missing, INSTRUCTIONS.format("\n".join(missing))


def read_wordings(source):
    return list(describe_wordings(ast.parse(dedent(source)), {}))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ('Finding(f"{name} is down")', 'Finding(f"{name} is not up")'),
        ('Finding("it is down")', 'Finding("it is down", expected="expected up")'),
        ('Finding("it is down")', 'Finding("it is down", details=[error])'),
        ('Finding("it is down")', 'Finding("it is down", identity=["it is down"])'),
        ('Finding(text, identity=["it is down"])', 'Finding(text, identity=["it is not up"])'),
        ('text = "it is down"; Finding(text)', 'text = "it is not up"; Finding(text)'),
        ('assert is_up, "it is down"', 'assert is_up, "it is not up"'),
        ('def check(): yield "it is down"', 'def check(): yield "it is not up"'),
    ],
)
def test_a_change_that_ends_an_acceptance_is_noticed(before, after):
    assert set(read_wordings(before)) - set(read_wordings(after))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ('Finding(f"{name} is down")', 'Finding(f"{node.name} is down", hint=Fix("start it"))'),
        ('Finding("it is down")', 'text = "it is down"; Finding(text)'),
        ('Finding("it is down", identity=["a b"])', 'Finding("it is not up", identity=["a b"])'),
        ('Finding("it is old", level=Level.WARN)', 'Finding("it is aged", level=Level.WARN)'),
    ],
)
def test_any_other_change_is_allowed(before, after):
    assert read_wordings(before) == read_wordings(after)
