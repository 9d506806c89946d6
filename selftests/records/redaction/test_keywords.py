"""The keywords that let redaction skip a rule never make it miss a secret."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.secrets import SECRET_KEYWORDS
from rke2_acceptance.records.applylog.redaction.repeated_input import REPEATED_INPUT_RULES
from rke2_acceptance.records.applylog.redaction.rules import REDACTION_RULES
from rke2_acceptance.records.applylog.redaction.secret_names import (
    SECRET_NAME_PATTERN,
    find_secret_names,
    fold_case,
)

PIECES = sorted({*re.findall("[a-z-]{3,}", SECRET_KEYWORDS), *"_- :x\u0130\xdf"})


@given(st.lists(st.sampled_from(PIECES + [piece.upper() for piece in PIECES])).map("".join))
def test_the_names_are_those_that_the_pattern_finds(text):
    expected = [match.start() for match in re.finditer(f"(?i)(?={SECRET_NAME_PATTERN})", text)]
    assert find_secret_names(text) == expected


@pytest.mark.parametrize("piece", PIECES)
def test_every_keyword_has_its_start_listed(piece):
    for name in (piece, f"{piece}_key", f"{piece}_pass", f"{piece}word"):
        is_secret = re.match(SECRET_NAME_PATTERN, name) is not None
        assert (0 in find_secret_names(name)) is is_secret


@pytest.mark.thorough
def test_folding_keeps_the_length_and_agrees_with_patterns_that_ignore_case():
    alphabet = "".join(map(chr, range(0x110000)))
    assert len(fold_case(alphabet)) == len(alphabet)
    assert re.fullmatch("[a-z]+", fold_case("".join(re.findall("(?i)[a-z]", alphabet))))


def test_a_rules_keywords_are_in_its_pattern():
    for rule in (*REDACTION_RULES, *REPEATED_INPUT_RULES):
        source = re.sub(r"\[([a-z])\1\]", r"\1", rule.pattern.pattern.lower())
        assert all(keyword in source for keyword in rule.keywords), source
