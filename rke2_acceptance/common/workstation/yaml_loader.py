"""Loads YAML with libyaml, whose syntax is that of kubectl, Helm and RKE2.

Pass a file as bytes. libyaml itself handles CRLF, byte order marks and UTF-16.
"""

import re
import unicodedata
from collections.abc import Callable
from typing import Any, Final

import yaml

from rke2_acceptance.common.workstation.small_file import decode_text

FastSafeLoader: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
"""libyaml's safe loader where it is available, which is about ten times faster than PyYAML's."""

YAML_ERRORS: Final = (
    yaml.YAMLError,
    AttributeError,
    LookupError,
    OverflowError,
    RecursionError,
    TypeError,
    ValueError,
)
"""What PyYAML raises for bad text. A value such as `!!bool maybe` gives a built-in exception."""

MAX_DEPTH: Final = 100
_PASTED_CHARACTER: Final = re.compile(r"^[\xab\xbb\u2018-\u201f]|[^\S\x00-\x7f]")
"""A typographic quote at the start, or a space outside ASCII. YAML takes both as part of a word."""
_LINE_WITH_PASTED_CHARACTER: Final = re.compile(
    r"(?m)^(?:[^#\n]*?([\xa0\xad\u2000-\u200f\u202f\u205f\u2060\u3000])"
    r"|(?:[^#\n]*?[:-])? *+([\xab\xbb\u2018-\u201f]))"
)


class _RefusedEventError(yaml.MarkedYAMLError):
    """The syntax is valid, but this file must not use it."""


def load_yaml(content: bytes | str) -> Any:
    """Return the first document as Python data, or None. Raise one of `YAML_ERRORS` if invalid."""
    _check_events(content, MAX_DEPTH)
    return next(yaml.load_all(content, FastSafeLoader), None)


def compose_yaml(
    content: bytes | str,
    *checks: Callable[[yaml.Event], str],
    max_depth: int = MAX_DEPTH,
) -> yaml.Node | None:
    """Return the root node of the only document, or None. Raise `YAMLError` if it is invalid.

    Each of `checks` returns the reason to refuse an event of the parser, or an empty string.
    """
    _check_events(content, max_depth, *checks)
    node: yaml.Node | None = yaml.compose(content, FastSafeLoader)
    return node


def _check_events(
    content: bytes | str, max_depth: int, *checks: Callable[[yaml.Event], str]
) -> None:
    """Check the first document before it is composed, because deep nesting would crash C code."""
    depth = 0
    for event in yaml.parse(content, FastSafeLoader):
        mark: Any = event.start_mark
        if isinstance(event, yaml.DocumentEndEvent):
            return
        depth += isinstance(event, yaml.CollectionStartEvent)
        depth -= isinstance(event, yaml.CollectionEndEvent)
        if depth > max_depth:
            too_deep = f"found more than {max_depth} levels of nesting"
            raise _RefusedEventError(problem=too_deep, problem_mark=mark)
        for check in checks:
            if problem := check(event):
                raise _RefusedEventError(problem=problem, problem_mark=mark)


def check_pasted_characters(event: yaml.Event) -> str:
    """Return a problem if a word processor seems to have changed the quotes or the spaces."""
    if not isinstance(event, yaml.ScalarEvent) or event.style:
        return ""
    if not (match := _PASTED_CHARACTER.search(event.value)):
        return ""
    return (
        f"found a typographic quote or space (U+{ord(match[0]):04X}) in unquoted text, "
        "expected straight quotes and ordinary spaces"
    )


def locate_pasted_character(text: str) -> str:
    """Return a clause for an error about an invisible character or a typographic quote, if any.

    Both are hard to see, and the error that they cause is often about another line or field.
    """
    if not (match := _LINE_WITH_PASTED_CHARACTER.search(text)):
        return ""
    where = "in line " + str(text.count("\n", 0, match.start()) + 1)
    if match[1]:
        name = f"{unicodedata.name(match[1]).lower()} (U+{ord(match[1]):04X})"
        return f"; found a {name} {where}: delete it, or type an ordinary space"
    return f"; found a typographic quote (U+{ord(match[2]):04X}) {where}: type a straight one"


def get_error_line(error: yaml.YAMLError, content: bytes) -> int:
    """Return the 1-based line of an error in this content."""
    if isinstance(error, yaml.reader.ReaderError):
        return decode_text(content[: error.position], "replace").count("\n") + 1
    if not isinstance(error, yaml.MarkedYAMLError):
        return 1
    # An unclosed quote or bracket is noticed only later, often at the end of the file.
    is_unclosed = re.search("quoted|simple key|flow sequence", error.context or "")
    mark = error.context_mark if is_unclosed else error.problem_mark
    return mark.line + 1 if mark else 1


def describe_yaml_error(error: yaml.YAMLError, content: bytes = b"") -> str:
    """Describe an error of `compose_yaml`. libyaml's messages never quote the file."""
    if isinstance(error, _RefusedEventError):
        return str(error.problem)
    if not isinstance(error, yaml.MarkedYAMLError):
        return "found a control character or another encoding, expected text saved as UTF-8"
    message = ": ".join(filter(None, ("is not valid YAML", error.context, error.problem)))
    if "cannot start any token" in message:
        return f"{message}, such as a tab or a backtick"
    if error.context == "while scanning an alias":
        return f"{message}; put a pattern that starts with `*` in quotes"
    return message + locate_pasted_character(decode_text(content, "replace"))
