"""Git's commands and what they print."""

from __future__ import annotations

import re

from rke2_acceptance.queries.host.files import quote_path
from rke2_acceptance.queries.results import ParseError

_DISABLE_GRAFTS = "GIT_GRAFT_FILE=/dev/null"
_COMMIT_ID_PATTERN = re.compile(r"(?P<id>[0-9a-f]{40}|[0-9a-f]{64})\n?")


def build_git_command(path: str, arguments: str, git_options: str = "") -> str:
    """A Git command about a checkout; histories that somebody put in place of others do not count.

    Replacements are one way to do that, the older file of grafts is another.

    Args:
        path: the checkout, as it is typed there.
        arguments: the command and its arguments.
        git_options: Git's own, with a space at the end.
    """
    return (
        f"{_DISABLE_GRAFTS} git --no-replace-objects {git_options}-C {quote_path(path)} {arguments}"
    )


def parse_commit_id(text: str) -> str:
    """`git rev-parse HEAD`."""
    if (match := _COMMIT_ID_PATTERN.fullmatch(text)) is None:
        raise ParseError("not a commit id")
    return match["id"]


def parse_git_status(text: str) -> tuple[str, ...]:
    """`git status --porcelain`: nothing is a clean checkout."""
    lines = tuple(text.splitlines())
    if any(len(line) < 4 or line[2] != " " or not line[:2].strip() for line in lines):
        raise ParseError("a line is not a state and a path")
    return lines


def parse_hidden_paths(text: str) -> tuple[str, ...]:
    """`git ls-files -v` without what Git looks at: the paths that it was told to leave alone."""
    lines = text.splitlines()
    if any(len(line) < 3 or line[1] != " " or not line[0].isalpha() for line in lines):
        raise ParseError("a line is not a letter and a path")
    return tuple(line[2:] for line in lines)


def parse_git_boolean(text: str) -> bool:
    """`git rev-parse --is-shallow-repository`."""
    if text.strip() not in {"true", "false"}:
        raise ParseError("neither true nor false")
    return text.strip() == "true"


def parse_work_tree_prefix(text: str) -> str | None:
    """`git rev-parse --is-inside-work-tree --show-prefix`: the folder's path in the work tree.

    Empty is the work tree itself; None is another place than the work tree that Git looks at.
    """
    inside, newline, prefix = text.partition("\n")
    if not newline or not prefix.endswith("\n"):
        raise ParseError("not two lines")
    return prefix.removesuffix("\n") if parse_git_boolean(inside) else None
