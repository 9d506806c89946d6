"""Redacts a quoted string as the text that it stands for.

`repr` and JSON turn line breaks and tabs into escape sequences. A rule that depends on the start of
a line, on indentation or on a word boundary would not match any more.
"""

import re
from collections.abc import Callable
from typing import Final

# An apostrophe opens no string. The closing quotation mark may have been cut off.
_STRING: Final = re.compile(
    r"""(?P<quote>["'])(?:(?<!\w.)|(?<=\bb.))"""
    r"""(?P<body>(?>[^"'\\\n]++|\\.|(?!(?P=quote))["'])*+)(?P<end>(?P=quote)?)"""
)
_ESCAPED_SPACE: Final = re.compile(r"\\[nrt]")
_ESCAPE: Final = re.compile(r"\\.")
_CHARACTERS: Final = {r"\n": "\n", r"\r": "\r", r"\t": "\t", r"\\": "\\"}


def redact_quoted_strings(text: str, redact: Callable[[str], str]) -> str:
    """Unescape each string that has escaped white space, redact it, and escape it again."""

    def redact_string(match: re.Match[str]) -> str:
        if not _ESCAPED_SPACE.search(match["body"]):
            return match[0]
        quote = match["quote"]
        characters = _CHARACTERS | {f"\\{quote}": quote}
        original = _ESCAPE.sub(lambda escape: characters.get(escape[0], escape[0]), match["body"])
        redacted = redact(original)
        if redacted == original:
            return match[0]
        escapes = {ord(character): escape for escape, character in characters.items()}
        return quote + redacted.translate(escapes) + match["end"]

    return _STRING.sub(redact_string, text) if _ESCAPED_SPACE.search(text) else text
