"""Masks text that someone else has worded, such as a log line, before it is shown or stored."""

import re
from typing import Final

from rke2_acceptance.common.messages.random_words import hide_random_words

_URL: Final = re.compile(
    r"""(?P<origin>(?<=\w)://[^\s/?#"'`<>\\]++)"""
    # Punctuation at the end belongs to the sentence.
    r"""(?P<rest>[/?#][^\s"'`<>\\]*[^\s"'`<>\\.,:;)])"""
)
_QUERY: Final = re.compile(r'(?<=\w\?)[\w-]+=[^\s"]+')
"""Matches the query of a path, which may be signed."""
_LONG_HEX: Final = re.compile(r"[0-9a-f]{24,}")
_COMMIT_LENGTH: Final = 40
_PLAIN_PATH: Final = re.compile(r"(?:[/#._+-]++(?:[A-Za-z]{1,20}+\d{0,2}+|\d{1,10}+))*/?")


def mask_quote(text: str) -> str:
    """Return the text without generated words, digests, and what follows the host of a URL."""
    text = _QUERY.sub("…", _URL.sub(r"\g<origin>/…", text))
    return hide_random_words(_LONG_HEX.sub("…", text))


def mask_reference(text: str) -> str:
    """Mask a person's words like a quote, but keep what they refer to.

    That is a commit, a digest after `sha256:`, and a URL whose path has only words and numbers.
    """

    def mask_url(url: re.Match[str]) -> str:
        rest = url["rest"]
        is_plain = _PLAIN_PATH.fullmatch(rest) and hide_random_words(rest) == rest
        return url[0] if is_plain else f"{url['origin']}/…"

    def mask_hex(word: re.Match[str]) -> str:
        is_digest = word.string.endswith("sha256:", 0, word.start())
        return word[0] if is_digest or len(word[0]) == _COMMIT_LENGTH else "…"

    text = _QUERY.sub("…", _URL.sub(mask_url, text))
    return hide_random_words(_LONG_HEX.sub(mask_hex, text))
