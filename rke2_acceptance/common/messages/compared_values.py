"""Replaces the long strings that a test has compared with their lengths, as they may be secret."""

import ast
import re
from contextlib import suppress
from typing import Final

from rke2_acceptance.common.messages.random_words import is_declared_name

_MIN_HIDDEN_LENGTH: Final = 24

_LITERAL: Final = re.compile(r"""(?<![\w'"])b?(?:'(?>[^'\\\n]++|\\.)*+'|"(?>[^"\\\n]++|\\.)*+")""")
_TOKEN: Final = re.compile(rf"(?P<literal>{_LITERAL.pattern})|[][{{}}(),\n]")
_LENGTH: Final = re.compile(r"<[\d,]+ (?:characters|bytes|strings)>|<a command's result")
_COMMAND_RESULT: Final = re.compile(r"CommandResult\((?:.*?\b(?:exit_status|rc)=(-?\d+))?.*")
# Many keys have the form of a UUID.
_NAME: Final = re.compile(r"(?![\da-fA-F-]+$)[\w./:@-]+")
_UNITTEST_DIFF: Final = re.compile(r"(?m)^(?:[-+?] |First differing element ).*")


def hide_long_values(message: str, error: BaseException) -> str:
    """Return the error's message with lengths in place of the long strings that it shows.

    A name stays if the assertion's own message has it among other words, or if the error is about
    a key or a file.
    """
    lines = _COMMAND_RESULT.sub(_describe_result, message).split("\n")
    start = next((at for at, line in enumerate(lines) if line.startswith("assert ")), None)
    if start is None or not isinstance(error, AssertionError):
        text = "\n".join(lines)
        # unittest, `pytest.raises` and `int` show their values in other words.
        shows_values = isinstance(error, AssertionError | ValueError)
        return _hide_literals(_UNITTEST_DIFF.sub("", text)) if shows_values else text
    own_message = "\n".join(lines[:start])
    for operand, strings in _list_long_collections(own_message):
        if own_message.strip(" \n()") == operand or not all(map(_NAME.fullmatch, strings)):
            own_message = own_message.replace(operand, _format_count(strings))
    # As in `assert "MODE=prod" in output, output`. Only the message's first line is ever shown.
    for value in filter(None, map(_parse_long_value, _LITERAL.findall(lines[start]))):
        if not isinstance(value, str) or not value.strip():
            continue
        if not _NAME.fullmatch(value) or own_message.partition("\n")[0] == value:
            for form in (repr(value), value.strip().partition("\n")[0]):
                own_message = own_message.replace(form, _format_length(value), 1)
    if _LENGTH.fullmatch(own_message.partition("\n")[0]):
        own_message = ""
    explanation = (_hide_literals(line) for line in lines[start:] if not line.startswith("  "))
    return "\n".join([own_message, *explanation]).lstrip("\n")


def has_hidden_values(message: str) -> bool:
    """Return whether the message has a placeholder for a value."""
    return bool(_LENGTH.search(message))


def _describe_result(result: re.Match[str]) -> str:
    """Return a placeholder for the repr of a result, which has the command and all its output."""
    status = f", with exit status {result[1]}" if result[1] else ""
    return f"<a command's result{status}>"


def _hide_literals(text: str) -> str:
    """Return the text with each long literal or collection replaced with its length."""
    for operand, strings in _list_long_collections(text):
        text = text.replace(operand, _format_count(strings), 1)

    def hide(literal: re.Match[str]) -> str:
        value = _parse_long_value(literal[0])
        return _format_length(value) if value else literal[0]

    return _LITERAL.sub(hide, text)


def _list_long_collections(text: str) -> list[tuple[str, list[str]]]:
    """Return each outermost collection whose strings are long together, and those strings.

    `.split()` turns a file into short strings. The names of nodes do not count.
    """
    strings: list[str] = []
    opened: list[tuple[int, int]] = []  # the position of a bracket, and of its first string
    with_comma: set[int] = set()
    spans: list[tuple[int, int, list[str]]] = []
    for token in _TOKEN.finditer(text):
        if token["literal"]:
            strings.append(token[0].removeprefix("b")[1:-1])
        elif token[0] in "[{(":
            opened.append((token.start(), len(strings)))
        elif token[0] == "\n":
            opened.clear()
        elif opened and token[0] == ",":
            with_comma.add(opened[-1][0])
        elif opened:
            start, first = opened.pop()
            inner = strings[first:]
            length = sum(len(string) for string in inner if not is_declared_name(string))
            # Without a comma, parentheses only group the parts of a condition.
            is_collection = token[0] != ")" or start in with_comma
            if is_collection and len(inner) > 1 and length >= _MIN_HIDDEN_LENGTH:
                while spans and spans[-1][0] > start:
                    spans.pop()
                # A call keeps its parentheses.
                margin = int(token[0] == ")")
                spans.append((start + margin, token.end() - margin, inner))
    return [(text[start:end], inner) for start, end, inner in spans]


def _format_count(strings: list[str]) -> str:
    """Return the placeholder for a long collection."""
    return f"<{len(strings):,} strings>"


def _parse_long_value(literal: str) -> str | bytes:
    """Return the value of a string or bytes literal, or an empty string if it is short."""
    value: str | bytes = literal[1:-1]
    if len(value) >= _MIN_HIDDEN_LENGTH:
        with suppress(SyntaxError, ValueError):
            value = ast.literal_eval(literal)
    return value if len(value) >= _MIN_HIDDEN_LENGTH else ""


def _format_length(value: str | bytes) -> str:
    """Return the placeholder for a long value."""
    return f"<{len(value):,} {'bytes' if isinstance(value, bytes) else 'characters'}>"
