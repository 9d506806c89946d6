"""Whether a gate's test has a body, and what changes the digest of its code."""

import ast

import pytest

from rke2_acceptance.procedures.gates import code
from rke2_acceptance.procedures.gates.judgements import find_always_true_assertion

HELPER = """
def read_mode(host):
    return host.file("/token").mode
"""
SOURCE = '''
from helper import read_mode as read
MODE = 0o400

@gate("a.1")
def test_mode(host, limit):
    """The token is private."""
    assert read(host) == MODE, f"{host!r:>{limit}} has " f"{MODE:o} é" 'x'

@pytest.fixture
def limit():
    return 3

def test_other():
    assert 1 == 1
'''


def compute_digest(source=SOURCE, helper=HELPER):
    trees = [ast.parse(source), ast.parse(helper)]
    line = source[: source.index("@gate")].count("\n") + 1
    function = code.index_functions(trees[0])[line]
    return code.compute_digest(
        code.find_used_definitions(function, [code.index_definitions(trees)])
    )


def test_the_digest_is_the_same_on_every_version_of_python():
    assert compute_digest() == "007c2e580526c7df4f01909a55c29ffc2319d00ace3f869c1d94552ba5325da9"


def test_a_test_with_imports_keeps_the_digest_that_an_older_python_stored():
    tree = ast.parse("def test_a():\n    import json\n    from os import path\n")
    stored = "ac8e1f20281431a3d1d7f2a860a137a05243a64d0e9731eebc4c33ce6cffcfc6"
    assert code.compute_digest(tree.body) == stored


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("MODE = 0o400", "# A comment.\n\nMODE = (\n    256  # Another.\n)"),
        ('"a.1"', "u'a.1',"),
        ("The token is private.", "Other words."),
        ('has " f"{MODE', "has {MODE"),
        ("assert 1 == 1", "assert 1 == 2"),
    ],
)
def test_comments_formatting_and_other_tests_do_not_change_the_digest(old, new):
    assert old in SOURCE
    assert compute_digest(SOURCE.replace(old, new)) == compute_digest()


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("== MODE", ">= MODE"),
        ("    assert read", "    return\n    assert read"),
        ("0o400", "0o600"),
        ("return 3", "return '3'"),
        (".mode", ".exists"),
    ],
)
def test_the_test_and_its_constants_fixtures_and_helpers_change_the_digest(old, new):
    assert compute_digest(SOURCE.replace(old, new), HELPER.replace(old, new)) != compute_digest()


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ('"""A claim."""', False),
        ('"""A claim."""; pass; ...', False),
        ("return", False),
        ("return None; assert False", False),
        ("import os", False),
        ("async def check(): assert False", False),
        ("with host.sudo(): pass", False),
        ("with host.sudo(): assert host", True),
        ("with connect(): pass", True),
        ("assert host", True),
        ("pass; check(); return", True),
        ("return check()", True),
    ],
)
def test_which_tests_have_a_body(body, expected):
    assert code.has_body(ast.parse(f"def test():\n    {body}").body[0]) is expected


@pytest.mark.parametrize(
    ("body", "expected"),
    [("with host: yield", True), ("yield from ()", True), ("def inner(): yield", False)],
)
def test_which_tests_are_generators(body, expected):
    assert code.is_generator(ast.parse(f"def test():\n    {body}").body[0]) is expected


@pytest.mark.parametrize(
    ("body", "is_refused"),
    [
        ('assert (size == 3, "wrong size")', True),
        ('assert size == 3, "wrong size"', False),
        ("assert (size, 1) == (3, 1)", False),
        ("assert [size == 3]", True),
        ("assert (size == 3 for size in sizes)", True),
        ("assert [size for size in sizes if size]", False),
        ("assert [*sizes]", False),
        ("assert [size == 3 for size in sizes]", True),
        ("assert [file.exists for file in files]", True),
        ("assert [pod.name for pod in pods]", False),
        ("assert [file.exists for file in files if file.size]", False),
        ("assert mode == 0o400 or 0o600", True),
        ("assert 'wrong size', size == 3", True),
        ("assert (user or 'root') == 'root'", False),
        ("assert size or 0", False),
        ("assert True", False),
    ],
)
def test_an_assertion_that_is_always_true_is_refused(body, is_refused):
    function = ast.parse(f"def test():\n    {body}").body[0]
    assert bool(find_always_true_assertion(function, ())) is is_refused


@pytest.mark.parametrize(
    "statement", ["from test_b import LIMIT", "import runbook.test_b", "from . import test_b"]
)
def test_a_test_file_counts_as_a_helper_if_it_is_imported(tmp_path, statement):
    (tmp_path / "test_a.py").write_text(statement)
    (tmp_path / "test_b.py").write_text("LIMIT = 3")
    (tmp_path / "conftest.py").touch()
    helpers = code.SourceIndex().select_helpers(tuple(sorted(tmp_path.iterdir())))
    assert [path.name for path in helpers] == ["conftest.py", "test_b.py"]
