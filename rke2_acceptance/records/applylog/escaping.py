"""Makes untrusted text safe to display by spelling out its invisible characters."""

import re

_INVISIBLE_CHARACTERS = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\xad\u034f\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2"
    "\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800"
    "\u200b-\u200f\u2028-\u202f\u2060-\u206f\u3164\ud800-\udfff\ufe00-\ufe0f\ufeff\uffa0"
    "\ufff0-\ufffb\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3"
    "\U0001d173-\U0001d17a\U000e0000-\U000e0fff]+"
)


def escape_invisible(text: str) -> str:
    r"""Spell out control, direction and zero-width characters as `\x1b`, except newline and tab."""
    if text.isascii() and text.replace("\n", "").isprintable():
        return text
    return _INVISIBLE_CHARACTERS.sub(
        lambda match: ascii(match[0])[1:-1].replace(r"\r", r"\x0d"), text
    )


def escape_invisible_and_newlines(text: str) -> str:
    """Spell out invisible characters and also newlines, so that the text is one line."""
    return escape_invisible(text).replace("\n", "\\n")


def to_single_line(text: str) -> str:
    """Spell out invisible characters, and collapse all white space into single spaces."""
    return " ".join(escape_invisible(text).split())
