import sys
import unicodedata

from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.records.applylog.escaping import escape_invisible, to_single_line
from rke2_acceptance.records.report.pages.templating import get_jinja_environment


def test_control_and_format_characters_are_spelled_out():
    assert escape_invisible("\x1b[31mred\x07\x9b") == "\\x1b[31mred\\x07\\x9b"
    assert escape_invisible("a\u202eb\u200bc\ufeff") == "a\\u202eb\\u200bc\\ufeff"
    assert escape_invisible("\U000e0041") == "\\U000e0041"
    assert escape_invisible("line\r\n\tnext") == "line\\x0d\n\tnext"


def test_no_character_that_unicode_calls_control_or_format_survives():
    hidden = {"Cc", "Cf", "Cs", "Zl", "Zp"}
    everything = (chr(code) for code in range(sys.maxunicode + 1))
    dangerous = [char for char in everything if unicodedata.category(char) in hidden]
    survivors = [
        char for char in dangerous if char not in "\n\t" and escape_invisible(char) == char
    ]
    assert survivors == []


def test_blank_glyphs_are_spelled_out():
    # Unicode classifies these as letters, marks and a symbol, but they are invisible.
    for char in "\u034f\u115f\u1160\u17b4\u17b5\u180b\u180f\u2800\u3164\uffa0":
        assert escape_invisible(char) == f"\\u{ord(char):04x}"


@given(st.text())
def test_one_line_is_one_printable_line(text):
    assert "\n" not in to_single_line(text)
    assert "\x1b" not in to_single_line(text)


def test_ordinary_text_of_any_language_survives():
    for text in ("naïve — “quoted” …", "日本語", "עברית", "✔ ▸"):
        assert escape_invisible(text) == text


@given(st.text(), st.text())
def test_text_never_becomes_markup(child, value):
    markup = (
        get_jinja_environment()
        .from_string('<p title="{{ a }}">{{ b }}</p>')
        .render(a=value, b=child)
    )
    inside = markup.removeprefix('<p title="').removesuffix("</p>")
    attribute, _, content = inside.partition('">')
    assert not set('<>"') & set(attribute)
    assert not set("<>") & set(content)
