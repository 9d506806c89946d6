"""The language of keepalived.conf: lines, quotes, comments, conditions, blocks, includes.

Only what can change what a statement means is followed. Definitions (`$NAME=`, `~SEQ`), the
predefined parameters and line continuation are refused rather than guessed (keepalived.conf(5)).
keepalived replaces only names that are defined, so any other `$` or `~` is an ordinary character.
`keepalived -t` tells no values, and the bare keys mislead beside an `include` or an `@host` line.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

_INCLUDE_KEYWORDS = {"include", "includer", "includem", "includew", "includeb", "includea"}
_ESCAPE = r"""\\[\\"' ]"""
# Of a word: an escape, a plain character, or a text in either quotes.
_BRACED_VARIABLE = r"\$\{\w*\}"
_TOKEN_PART = rf"""{_ESCAPE}|{_BRACED_VARIABLE}|[^\s{{}}#!"'\\]|"(?:{_ESCAPE}|[^"\\])*"|'(?:{_ESCAPE}|[^'\\])*'"""
_TOKEN = re.compile(rf"[#!].*|(?P<word>[{{}}]|(?:{_TOKEN_PART})+)|(?P<odd>\S)")
_PREDEFINED_PARAMETER = r"_(?:PWD|INSTANCE|RANDOM|ENV|HASH|BANG)"
_UNSUPPORTED_EXPANSION = re.compile(
    rf"\A\s*(?:@\S+\s+)*(?:\$[A-Za-z_]|~)|\$(?:\{{{_PREDEFINED_PARAMETER}\b|{_PREDEFINED_PARAMETER}(?![^\s,)]))"
)
_MAX_INCLUDE_DEPTH = 8
_MAX_TOTAL_LINES = 20_000
_MAX_FILE_LENGTH = 1024 * 1024


@dataclass(frozen=True, slots=True)
class ConfigStatement:
    """A line's words, and what stands between its braces; None without braces."""

    tokens: tuple[str, ...]
    body: tuple[ConfigStatement, ...] | None = None

    @property
    def key(self) -> str:
        """The keyword."""
        return self.tokens[0]


@dataclass(frozen=True, slots=True)
class Token:
    """One token; a brace counts only when it was not quoted."""

    text: str
    quoted: bool = False

    @property
    def brace(self) -> str:
        """`{` or `}`, or empty."""
        return self.text if not self.quoted and self.text in {"{", "}"} else ""


def list_include_patterns(text: str) -> tuple[str, ...]:
    """The file patterns a text includes, as they are written."""
    if len(text) > _MAX_FILE_LENGTH:
        raise ParseError("a file is too long to be a configuration")
    return tuple(
        pattern
        for line in text.split("\n")
        if (pattern := _get_include_pattern(tokenize_line(line)))
    )


def parse_config_statements(
    path: str,
    files: Mapping[str, str],
    include_matches: Mapping[tuple[str, str], tuple[str, ...]],
    host_id: str,
) -> tuple[ConfigStatement, ...]:
    """The statements of a file with everything it includes, on the host of that `host_id`.

    `include_matches` gives, by including file and pattern, the paths of `files` that match, in order.
    """
    count = 0

    def lines(of: str, depth: int) -> Iterator[list[Token]]:
        nonlocal count
        if depth > _MAX_INCLUDE_DEPTH:
            raise ParseError(f"includes are nested deeper than {_MAX_INCLUDE_DEPTH}")
        for line in files[of].split("\n"):
            count += 1
            if count > _MAX_TOTAL_LINES:
                raise ParseError(
                    f"with everything included it has more than {_MAX_TOTAL_LINES} lines"
                )
            words = tokenize_line(line)
            if pattern := _get_include_pattern(words):
                for each in include_matches[of, pattern]:
                    yield from lines(each, depth + 1)
            else:
                yield _apply_host_condition(words, host_id)

    return _build_statement_tree(lines(path, 0))


def tokenize_line(line: str) -> list[Token]:
    """The words of one line, without its comment."""
    words: list[Token] = []
    found = list(_TOKEN.finditer(line))
    has_comment = found and found[-1].lastgroup is None
    if _UNSUPPORTED_EXPANSION.search(line[: found[-1].start()] if has_comment else line):
        raise ParseError(
            "a definition, a repetition or a predefined parameter ($NAME=, ~SEQ, $_PWD)"
        )
    for token in found:
        if token["odd"]:
            raise ParseError("an open quote, a continued line or an escape")
        if token["word"]:
            parts = re.findall(_TOKEN_PART, token["word"]) or [token["word"]]
            bare = [each[1:-1] if each[0] in "\"'" else each for each in parts]
            words.append(Token(re.sub(r"\\(.)", r"\1", "".join(bare)), quoted=bare != parts))
    return words


def _get_include_pattern(line_tokens: list[Token]) -> str:
    """What an include line names; empty for any other line."""
    if not line_tokens or line_tokens[0].quoted or line_tokens[0].text not in _INCLUDE_KEYWORDS:
        return ""
    if len(line_tokens) != 2 or not line_tokens[1].text or line_tokens[1].brace:
        raise ParseError("an include does not name one file")
    return line_tokens[1].text


def _apply_host_condition(line_tokens: list[Token], host_id: str) -> list[Token]:
    """A line's words, without its condition (`@id`, `@^id`); none if that excludes this host."""
    if not line_tokens or line_tokens[0].quoted or not line_tokens[0].text.startswith("@"):
        return line_tokens
    condition = line_tokens[0].text[1:]
    wanted = condition.removeprefix("^")
    if not wanted:
        raise ParseError("a condition names no id")
    return line_tokens[1:] if (wanted == host_id) != condition.startswith("^") else []


def _build_statement_tree(lines: Iterable[list[Token]]) -> tuple[ConfigStatement, ...]:
    """Statements from lines: a line ends a statement, `{` opens the last one's body."""
    stack: list[list[ConfigStatement]] = [[]]
    heads: list[tuple[str, ...]] = []
    for line in lines:
        words: list[str] = []
        for word in line:
            if word.brace == "{":
                heads.append(_take_block_header(words, stack[-1]))
                stack.append([])
            elif word.brace == "}":
                if not heads:
                    raise ParseError("a closing brace without its opening one")
                stack[-1].extend(_build_line_statements(words))
                body = stack.pop()
                stack[-1].append(ConfigStatement(heads.pop(), tuple(body)))
            else:
                words.append(word.text)
                continue
            words = []
        stack[-1].extend(_build_line_statements(words))
    if heads:
        raise ParseError("an opening brace is never closed")
    return tuple(stack[0])


def _build_line_statements(line_tokens: list[str]) -> list[ConfigStatement]:
    return [ConfigStatement(tuple(line_tokens))] if line_tokens else []


def _take_block_header(line_tokens: list[str], preceding: list[ConfigStatement]) -> tuple[str, ...]:
    """What a brace belongs to: its own line's words, else the line before."""
    if line_tokens:
        return tuple(line_tokens)
    if not preceding or preceding[-1].body is not None:
        raise ParseError("an opening brace that belongs to nothing")
    return preceding.pop().tokens
