"""Regular expressions must mean the same on every supported version of Python."""

import re
from importlib import import_module
from pkgutil import walk_packages
from re import _parser

import pytest

import rke2_acceptance

SAFE_TO_REPEAT = {"ATOMIC_GROUP", "IN", "ANY", "LITERAL", "NOT_LITERAL"}


def repeats_an_ordinary_group(value):
    """Return whether a pattern in the value repeats a group possessively that is not atomic."""
    match value:
        case re.Pattern():
            return repeats_an_ordinary_group(_parser.parse(value.pattern, value.flags))
        case (operation, (_, _, body)) if operation is _parser.POSSESSIVE_REPEAT:
            is_safe = len(body) == 1 and body[0][0].name in SAFE_TO_REPEAT
            return not is_safe or repeats_an_ordinary_group(body)
        case dict():
            return any(map(repeats_an_ordinary_group, value.values()))
        case tuple() | list() | _parser.SubPattern():
            return any(map(repeats_an_ordinary_group, value))
    return False


@pytest.mark.thorough
def test_a_group_with_a_possessive_quantifier_is_atomic():
    """On Debian 12's Python, `(?:…)*+` consumes part of a repetition that failed. Use `(?>…)*+`."""
    assert repeats_an_ordinary_group([re.compile(r"x(y(?:ab+c)*+)")])
    offenders = [
        f"{module.name}.{name}"
        for module in walk_packages(rke2_acceptance.__path__, "rke2_acceptance.")
        for name, value in vars(import_module(module.name)).items()
        if name.isupper() and repeats_an_ordinary_group(value)
    ]
    assert offenders == []
