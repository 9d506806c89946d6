"""Tests of formatting remote text for messages."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.transport.errors import format_command, to_printable_line


@pytest.mark.thorough
@given(st.text() | st.binary(), st.integers(0, 50))
def test_any_text_becomes_one_short_printable_line(remote, cap):
    text = to_printable_line(remote, cap)
    assert text.isprintable()
    assert len(text) <= cap + 1


@pytest.mark.parametrize(
    ("remote", "text"),
    [
        ("two\r\nlines  and\ta tab", "two lines and a tab"),
        ("\x1b[31mred\x07", "\\x1b[31mred\\x07"),
        (b"caf\xc3\xa9 \xff", "café \\xff"),
        ("\u202egnp.exe", "\\u202egnp.exe"),
    ],
)
def test_unprintable_characters_are_escaped(remote, text):
    assert to_printable_line(remote) == text


def test_a_long_command_is_shortened():
    assert format_command("x" * 500) == f"`{'x' * 120}…`"
