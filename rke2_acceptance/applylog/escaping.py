"""Text of unknown origin made harmless to look at: what cannot be seen is spelled out."""

import re

_INVISIBLE_CHARACTERS = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\xad\u034f\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2"
    "\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800"
    "\u200b-\u200f\u2028-\u202f\u2060-\u206f\u3164\ud800-\udfff\ufe00-\ufe0f\ufeff\uffa0"
    "\ufff0-\ufffb\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3"
    "\U0001d173-\U0001d17a\U000e0000-\U000e0fff]+"
)


def escape_invisible(text: str) -> str:
    r"""Control, direction and zero-width characters as `\x1b`, `\u202e`; not newline and tab."""
    return _INVISIBLE_CHARACTERS.sub(
        lambda found: ascii(found[0])[1:-1].replace(r"\r", r"\x0d"), text
    )


def escape_invisible_and_newlines(text: str) -> str:
    """Return the text as `escape_invisible` does, with its newlines spelled out so that it is one line."""
    return escape_invisible(text).replace("\n", "\\n")


def to_single_line(text: str) -> str:
    """As `escape_invisible`, on one line: for tables and terminals."""
    return " ".join(escape_invisible(text).split())
