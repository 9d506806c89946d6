"""Finds the names of fields, variables and options that hold secrets in a text."""

import re

from rke2_acceptance.cluster.queries.secrets import SECRET_KEYWORDS, SECRET_NAME_SUFFIX
from rke2_acceptance.common.messages import random_words

REDACTED_MARKER = random_words.REDACTED_MARKER  # replaces a secret
SECRET_NAME_PATTERN = (
    rf"(?:{SECRET_KEYWORDS}){SECRET_NAME_SUFFIX}"  # to be matched without regard to case
)
QUOTE_PATTERN = r"\\{0,7}[\"']"  # also matches quotes escaped in nested JSON

_SECRET_NAME = re.compile(f"(?i){SECRET_NAME_PATTERN}")
_KEYWORD_STARTS = (
    *("access", "api", "auth", "cert", "client-", "credent", "docker", "encrypt", "pass"),
    *("private", "pwd", "secret", "sign", "token", "user"),
)
# A pattern that ignores case takes these for `i` and `s`, but `str.lower` does not.
_IRREGULAR_LETTERS = {"\u0130": "i", "\u0131": "i", "\u017f": "s"}


def fold_case(text: str) -> str:
    """Return the text as a pattern that ignores case sees it, with the same length."""
    for letter, replacement in _IRREGULAR_LETTERS.items():
        text = text.replace(letter, replacement)
    return text.lower()


def find_secret_names(text: str) -> list[int]:
    """Return where the secret-like names start, in order. Searching by pattern is far slower."""
    folded = fold_case(text)
    positions = []
    for start in _KEYWORD_STARTS:
        position = -1
        while (position := folded.find(start, position + 1)) >= 0:
            if _SECRET_NAME.match(text, position):
                positions.append(position)
    return sorted(positions)
