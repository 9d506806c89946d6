"""Decides which values from the command line or the environment an error may repeat.

A value that is refused can be anything, for example the content of a file in place of its path.
So the decision goes by what people write, such as names, numbers and paths, and not by what
secrets look like.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import os
import re
from typing import Final

ORDINARY_NAME: Final = re.compile(
    r"\w{1,4}|\d{1,8}|(?:k[38]s|rke2)?"
    r"(?:[A-Z]{1,8}|[A-Z]?[a-z]{1,24}|[A-Z]{0,4}(?:[A-Z][a-z]{2,14}){1,4})\d{0,4}"
)
"""Matches what people write, such as `NAS` or `kubernetesmaster01`, but hardly a random text."""

_WORD: Final = re.compile(r"[A-Za-z0-9]+")
_OTHER_PLAIN_WORD: Final = re.compile(
    r"[a-z0-9]{1,7}|\d{10}|\d{8}T\d{6}Z|[a-z]{3,14}(?:[A-Z][a-z]{2,14}){1,4}"
)
"""Matches an abbreviation, a timestamp, or the name of a field such as `hostPath`."""
_MIXED_WORD: Final = re.compile(r"(?=.*[A-Z])(?=.*[a-z]).*\d[A-Za-z].*")
_STRUCTURED_TEXT: Final = re.compile(r"[\n\r{}\"]|:[^\s/][^\s]*@|://.*@")
"""Matches a sign of a document, or of a login with a password."""
_FILE_NAME: Final = re.compile(r".*[\w-]\.[a-z]{2,10}|\.{0,2}/.*|~/.*")
_MAX_PLAIN_WORD_LENGTH: Final = 18
_MAX_PLAIN_LENGTH: Final = 200


def list_generated_words(text: str) -> list[str]:
    """Return the runs of letters and digits that are neither words nor numbers."""
    return [
        word
        for word in _WORD.findall(text)
        if _MIXED_WORD.fullmatch(word)
        or not (ORDINARY_NAME.fullmatch(word) or _OTHER_PLAIN_WORD.fullmatch(word))
    ]


def is_plain_text(text: str) -> bool:
    """Return whether the text is one short line of words, numbers and punctuation."""
    if len(text) > _MAX_PLAIN_LENGTH or _STRUCTURED_TEXT.search(text):
        return False
    if any(len(word) > _MAX_PLAIN_WORD_LENGTH for word in _WORD.findall(text)):
        return False
    return not list_generated_words(text)


def is_plain_value(value: str) -> bool:
    """Return whether a value is plain text, apart from a path at its start that exists."""
    return is_plain_text(_remove_existing_path(value))


def looks_like_file_path(value: str) -> bool:
    """Return whether a value is plain, and evidently the path of a file even if that is missing."""
    rest = _remove_existing_path(value)
    return is_plain_text(rest) and (rest != value or bool(_FILE_NAME.fullmatch(value)))


def _remove_existing_path(value: str) -> str:
    """Return the value without its longest beginning that names a file or a directory."""
    path = value
    # Unlike pathlib, `os.path` accepts any text without raising.
    while path and not os.path.lexists(os.path.expanduser(path)):  # noqa: PTH111
        path = path.rpartition("/")[0]
    return value.removeprefix(path)
