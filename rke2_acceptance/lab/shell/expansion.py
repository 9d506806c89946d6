"""Expands shell words: variables, substitutions, field splitting and globs."""

from __future__ import annotations

import fnmatch
import posixpath
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.lab.shell.streams import ShellExitError, Streams

if TYPE_CHECKING:
    from rke2_acceptance.lab.shell.interpreter import Shell

WordPart = str | Callable[["Shell", Streams], Awaitable[str]]
Word = list[tuple[WordPart, bool]]
"""Texts and what yields a text, each with whether it is quoted."""
_GLOB_CHARACTERS = re.compile(r"[*?\[]")


async def expand_variable(name: str, fallback: str | None, shell: Shell, io: Streams) -> str:
    """What `${name:-fallback}` stands for."""
    known = {str(at): each for at, each in enumerate([shell.script_name, *shell.arguments])}
    known |= dict.fromkeys("@*", " ".join(shell.arguments))
    known |= {"?": str(shell.status), "#": str(len(shell.arguments)), "$": "40999"}
    known["!"] = max(shell.session.background_jobs, default="")
    if shell.nounset and fallback is None and name not in known | shell.variables:
        raise ShellExitError(shell.fail(io, f"{name}: unbound variable"))
    return known.get(name) or shell.variables.get(name) or fallback or ""


ALL_ARGUMENTS: Word = [(partial(expand_variable, "@", ""), True)]


async def expand_to_string(word: Word, shell: Shell, io: Streams) -> str:
    """One word as one string, as in an assignment: neither split nor globbed."""
    return "".join([each if isinstance(each, str) else await each(shell, io) for each, _ in word])


async def expand_to_arguments(unexpanded: list[Word], shell: Shell, io: Streams) -> list[str]:
    """The arguments these words become: each may be none, one or several."""
    result: list[str] = []
    for word in unexpanded:
        found: list[list[str]] = [[]]
        pattern = False
        for piece, quoted in word:
            text = piece if isinstance(piece, str) else await piece(shell, io)
            first, *others = [text] if quoted else re.split(r"[ \t\n]+", text)
            found[-1] += [first] if first or quoted else []
            found += [[each] if each else [] for each in others]
            pattern |= isinstance(piece, str) and not quoted and bool(_GLOB_CHARACTERS.search(text))
        for text in shell.arguments if word is ALL_ARGUMENTS else map("".join, filter(None, found)):
            result += _expand_glob(shell, text) if pattern else [text]
    return result


def _expand_glob(shell: Shell, pattern: str) -> list[str]:
    """The paths that match, sorted; the pattern itself when none does."""
    found = ["/" if pattern.startswith("/") else ""]
    for part in pattern.strip("/").split("/"):
        paths = (
            posixpath.join(base, name)
            for base in found
            for name in _list_matching_names(shell, base, part)
        )
        found = list(filter(shell.exists, paths))
    return sorted(found) or [pattern]


def _list_matching_names(shell: Shell, folder: str, pattern: str) -> list[str]:
    if not _GLOB_CHARACTERS.search(pattern):
        return [pattern]
    entry, files = shell.find_entry(folder), shell.host.files
    if not entry or not entry.allows(shell.user, 4):
        return []
    names = files.list_directory(files.resolve(shell.make_absolute(folder), shell.user)[0])
    return [name for name in fnmatch.filter(names, pattern) if pattern[0] == "." or name[0] != "."]
