"""Git commands and parsers for their output."""

import re

from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.results import ParseError

_DISABLE_GRAFTS = "GIT_GRAFT_FILE=/dev/null"
_COMMIT_ID_PATTERN = re.compile(r"(?P<id>[0-9a-f]{40}|[0-9a-f]{64})\n?")


def build_git_command(path: str, arguments: str, git_options: str = "") -> str:
    """Return a Git command for a checkout that ignores replace refs and grafts.

    Either of them could substitute a different history for the real one.

    Args:
        path: The path of the checkout on its host. It may start with `~/`.
        arguments: The subcommand and its arguments.
        git_options: Global Git options, with a trailing space.
    """
    return (
        f"{_DISABLE_GRAFTS} git --no-replace-objects {git_options}-C {quote_path(path)} {arguments}"
    )


def parse_commit_id(text: str) -> str:
    """Return the commit ID from the output of `git rev-parse HEAD`."""
    if (match := _COMMIT_ID_PATTERN.fullmatch(text)) is None:
        raise ParseError("not a commit id")
    return match["id"]


def parse_git_status(text: str) -> tuple[str, ...]:
    """Return the lines of `git status --porcelain`. A clean checkout has none."""
    lines = tuple(text.splitlines())
    if any(len(line) < 4 or line[2] != " " or not line[:2].strip() for line in lines):
        raise ParseError("expected a status and a path on each line")
    return lines


def parse_hidden_paths(text: str) -> tuple[str, ...]:
    """Return the paths whose changes Git is configured to ignore.

    The input is the output of `git ls-files -v`, with the normally tracked files filtered out.
    """
    lines = text.splitlines()
    if any(len(line) < 3 or line[1] != " " or not line[0].isalpha() for line in lines):
        raise ParseError("expected a letter and a path on each line")
    return tuple(line[2:] for line in lines)


def parse_git_boolean(text: str) -> bool:
    """Parse `true` or `false`, as printed by `git rev-parse --is-shallow-repository`."""
    if text.strip() not in {"true", "false"}:
        raise ParseError("neither true nor false")
    return text.strip() == "true"


def parse_work_tree_prefix(text: str) -> str | None:
    """Return a directory's path within its work tree, or None if it is outside the work tree.

    The input is the output of `git rev-parse --is-inside-work-tree --show-prefix`. The path is
    empty for the root of the work tree.
    """
    inside, newline, prefix = text.partition("\n")
    if not newline or not prefix.endswith("\n"):
        raise ParseError("expected two lines")
    return prefix.removesuffix("\n") if parse_git_boolean(inside) else None
