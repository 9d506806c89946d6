"""The suite's own fixed text, which is public and which redaction therefore never removes.

The text is read from the compiled modules and the data files, so a new message is covered as soon
as it is written. It is loaded only when something is about to be redacted.
"""

import re
from collections.abc import Iterable, Iterator
from functools import cache, lru_cache
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType
from typing import Final

import yaml

from rke2_acceptance.common.workstation.installation import PACKAGE_DIR, SUITE_DIR
from rke2_acceptance.common.workstation.yaml_loader import FastSafeLoader

_EXCLUDED_DIRECTORIES: Final = (
    PACKAGE_DIR / "lab",
    PACKAGE_DIR / "suite",
    PACKAGE_DIR / "records" / "applylog" / "redaction",
)
"""The lab's passwords must count as secrets, and so must the examples in this package."""

_MAX_PHRASE_LENGTH: Final = 4096


def list_source_files() -> list[Path]:
    """Return the modules and data files whose text can reach the console, the log or a report."""
    excluded = tuple(f"{directory}/" for directory in _EXCLUDED_DIRECTORIES)
    files = (*PACKAGE_DIR.rglob("*.py"), *PACKAGE_DIR.rglob("*.yaml"))
    package = (path for path in files if not str(path).startswith(excluded))
    return [*package, *(SUITE_DIR / "tests").rglob("*.py"), *(SUITE_DIR / "fixtures").rglob("*.py")]


def is_suite_text(text: str) -> bool:
    """Return whether the text is part of one of the suite's string literals."""
    return len(text) <= _MAX_PHRASE_LENGTH and _occurs_in_literals(text, whole_words=False)


def is_suite_phrase(text: str) -> bool:
    """Return whether one of the suite's string literals has the text, up to the end of a word."""
    return len(text) <= _MAX_PHRASE_LENGTH and _occurs_in_literals(text, whole_words=True)


def is_suite_word(word: str) -> bool:
    """Return whether the suite's string literals have this word, in upper or lower case."""
    return word.lower() in _load_vocabulary()


@lru_cache(maxsize=4096)
def _occurs_in_literals(text: str, *, whole_words: bool) -> bool:
    """Return whether the text occurs in a string literal of this package's source."""
    # The set rules out almost every real secret without a search through all the literals.
    tokens = re.findall(r"[A-Za-z]+", text)
    if not all(map(is_suite_word, tokens[1:] if whole_words else tokens[1:-1])):
        return False
    literals, start = _load_literals(), -1
    while (start := literals.find(text, start + 1)) >= 0:
        end = start + len(text)
        if not (whole_words and literals[end - 1 : end + 1].isalnum()):
            return True
    return False


@cache
def _load_vocabulary() -> frozenset[str]:
    """Return every word in this package's string literals, in lower case."""
    # Most words are repeated, and splitting is much faster than the regular expression.
    distinct = " ".join(set(_load_literals().split()))
    return frozenset(map(str.lower, re.findall(r"[A-Za-z]+", distinct)))


@cache
def _load_literals() -> str:
    """Return all string literals of this package, separated by NUL characters."""
    strings: set[str] = set()
    for path in list_source_files():
        try:
            strings.update(_read_strings(path))
        except OSError, SyntaxError, ValueError, yaml.YAMLError:
            # A broken file only means that more is redacted. pytest reports the file itself.
            continue
    return "\0".join(strings) + "\0"


def _read_strings(path: Path) -> Iterable[str]:
    """Return the strings of a module or of a data file."""
    if path.suffix == ".yaml":
        tokens = yaml.scan(path.read_text("utf-8"), FastSafeLoader)
        return [token.value for token in tokens if isinstance(token, yaml.ScalarToken)]
    return _extract_strings(SourceFileLoader(path.stem, str(path)).get_code(path.stem))


def _extract_strings(code: CodeType | None) -> Iterator[str]:
    """Yield every string in compiled code, including nested code and tuples."""
    pending: list[object] = [code]
    while pending:
        constant = pending.pop()
        if isinstance(constant, str):
            yield constant
        elif isinstance(constant, CodeType):
            pending += constant.co_consts
        elif isinstance(constant, tuple | frozenset):
            pending += constant
