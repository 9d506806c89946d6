"""A parser for the syntax of keepalived.conf: quotes, comments, conditions, blocks, includes.

It handles only what can change the meaning of a statement. Definitions (`$NAME=`, `~SEQ`),
predefined parameters and line continuation are rejected rather than guessed at; see
keepalived.conf(5). keepalived replaces only defined names, so any other `$` or `~` is an ordinary
character. The parser is needed because `keepalived -t` prints no values, and searching for keys is
misleading if there is an `include` or an `@host` line.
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
_BRACED_VARIABLE = r"\$\{\w*\}"
_QUOTED_STRING = rf""""(?:{_ESCAPE}|[^"\\])*"|'(?:{_ESCAPE}|[^'\\])*'"""
# A token is made of escapes, braced variables, plain characters and quoted strings.
_TOKEN_PART = rf"""{_ESCAPE}|{_BRACED_VARIABLE}|[^\s{{}}#!"'\\]|{_QUOTED_STRING}"""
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
    """The tokens of a line and the statements in its braces. Without braces, `body` is None."""

    tokens: tuple[str, ...]
    body: tuple[ConfigStatement, ...] | None = None

    @property
    def key(self) -> str:
        """Return the statement's keyword, which is its first token."""
        return self.tokens[0]


@dataclass(frozen=True, slots=True)
class Token:
    """One token. A brace has a syntactic meaning only if it is not quoted."""

    text: str
    quoted: bool = False

    @property
    def brace(self) -> str:
        """Return `{` or `}` if the token is an unquoted brace, or else an empty string."""
        return self.text if not self.quoted and self.text in {"{", "}"} else ""


def list_include_patterns(text: str) -> tuple[str, ...]:
    """Return the file patterns of the text's include lines, as they are written."""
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
    """Parse a file and everything that it includes, as it applies to the host `host_id`.

    `include_matches` maps an including file and a pattern to the matching paths in `files`, in
    order.
    """
    count = 0

    def read_lines(file_path: str, depth: int) -> Iterator[list[Token]]:
        nonlocal count
        if depth > _MAX_INCLUDE_DEPTH:
            raise ParseError(f"includes are nested deeper than {_MAX_INCLUDE_DEPTH}")
        for line in files[file_path].split("\n"):
            count += 1
            if count > _MAX_TOTAL_LINES:
                raise ParseError(
                    f"with everything included it has more than {_MAX_TOTAL_LINES} lines"
                )
            tokens = tokenize_line(line)
            if pattern := _get_include_pattern(tokens):
                for included in include_matches[file_path, pattern]:
                    yield from read_lines(included, depth + 1)
            else:
                yield _apply_host_condition(tokens, host_id)

    return _build_statement_tree(read_lines(path, 0))


def tokenize_line(line: str) -> list[Token]:
    """Split one line into tokens, leaving out its comment."""
    tokens: list[Token] = []
    matches = list(_TOKEN.finditer(line))
    has_comment = matches and matches[-1].lastgroup is None
    if _UNSUPPORTED_EXPANSION.search(line[: matches[-1].start()] if has_comment else line):
        raise ParseError(
            "unsupported syntax: a definition, a repetition or a predefined parameter "
            "($NAME=, ~SEQ, $_PWD)"
        )
    for token in matches:
        if token["odd"]:
            raise ParseError("unsupported syntax: an open quote, a continued line or an escape")
        if token["word"]:
            parts = re.findall(_TOKEN_PART, token["word"]) or [token["word"]]
            unquoted = [part[1:-1] if part[0] in "\"'" else part for part in parts]
            tokens.append(
                Token(re.sub(r"\\(.)", r"\1", "".join(unquoted)), quoted=unquoted != parts)
            )
    return tokens


def _get_include_pattern(line_tokens: list[Token]) -> str:
    """Return the file pattern of an include line, or an empty string for any other line."""
    if not line_tokens or line_tokens[0].quoted or line_tokens[0].text not in _INCLUDE_KEYWORDS:
        return ""
    if len(line_tokens) != 2 or not line_tokens[1].text or line_tokens[1].brace:
        raise ParseError("an include does not name one file")
    return line_tokens[1].text


def _apply_host_condition(line_tokens: list[Token], host_id: str) -> list[Token]:
    """Strip a line's `@id` or `@^id` condition, or return no tokens if it excludes this host."""
    if not line_tokens or line_tokens[0].quoted or not line_tokens[0].text.startswith("@"):
        return line_tokens
    condition = line_tokens[0].text[1:]
    condition_id = condition.removeprefix("^")
    if not condition_id:
        raise ParseError("a condition names no id")
    return line_tokens[1:] if (condition_id == host_id) != condition.startswith("^") else []


def _build_statement_tree(lines: Iterable[list[Token]]) -> tuple[ConfigStatement, ...]:
    """Build nested statements: a line ends a statement, and `{` opens the last one's body."""
    stack: list[list[ConfigStatement]] = [[]]
    headers: list[tuple[str, ...]] = []
    for line in lines:
        tokens: list[str] = []
        for token in line:
            if token.brace == "{":
                headers.append(_take_block_header(tokens, stack[-1]))
                stack.append([])
            elif token.brace == "}":
                if not headers:
                    raise ParseError("a closing brace without its opening one")
                stack[-1].extend(_build_line_statements(tokens))
                body = stack.pop()
                stack[-1].append(ConfigStatement(headers.pop(), tuple(body)))
            else:
                tokens.append(token.text)
                continue
            tokens = []
        stack[-1].extend(_build_line_statements(tokens))
    if headers:
        raise ParseError("an opening brace is never closed")
    return tuple(stack[0])


def _build_line_statements(line_tokens: list[str]) -> list[ConfigStatement]:
    """Return a list with one statement for the line's tokens, or none for an empty line."""
    return [ConfigStatement(tuple(line_tokens))] if line_tokens else []


def _take_block_header(line_tokens: list[str], preceding: list[ConfigStatement]) -> tuple[str, ...]:
    """Return the header of a block: the tokens before its brace, or else the previous line.

    In the second case the previous line is removed from `preceding`.
    """
    if line_tokens:
        return tuple(line_tokens)
    if not preceding or preceding[-1].body is not None:
        raise ParseError("an opening brace that belongs to nothing")
    return preceding.pop().tokens
