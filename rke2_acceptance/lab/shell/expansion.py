"""Expands shell words: variables, substitutions, field splitting and globs."""

import fnmatch
import posixpath
import re
from collections.abc import Awaitable, Callable
from functools import partial

from rke2_acceptance.lab.shell.streams import ShellExitError, Streams
lazy from rke2_acceptance.lab.shell.interpreter import Shell

WordPart = str | Callable[["Shell", Streams], Awaitable[str]]
Word = list[tuple[WordPart, bool]]
"""The literal and expandable parts of a word, each with whether it is quoted."""
_SEPARATORS = re.compile(r"[ \t\n]+")
_GLOB_CHARACTERS = re.compile(r"[*?\[]")
_PLAIN = re.compile(r"[^ \t\n*?\[]+")


async def expand_variable(name: str, fallback: str | None, shell: Shell, io: Streams) -> str:
    """Return the value of `${name:-fallback}`."""
    if name.isidentifier() and (value := shell.variables.get(name)):
        return value
    special_variables = {
        str(index): argument for index, argument in enumerate([shell.script_name, *shell.arguments])
    }
    special_variables |= dict.fromkeys("@*", " ".join(shell.arguments))
    special_variables |= {"?": str(shell.status), "#": str(len(shell.arguments)), "$": "40999"}
    special_variables["!"] = max(shell.session.background_jobs, default="")
    if shell.nounset and fallback is None and name not in special_variables | shell.variables:
        raise ShellExitError(shell.fail(io, f"{name}: unbound variable"))
    return special_variables.get(name) or shell.variables.get(name) or fallback or ""


ALL_ARGUMENTS: Word = [(partial(expand_variable, "@", ""), True)]


async def expand_to_string(word: Word, shell: Shell, io: Streams) -> str:
    """Expand a word to one string without splitting or globbing, as in an assignment."""
    return "".join([part if isinstance(part, str) else await part(shell, io) for part, _ in word])


async def expand_to_arguments(unexpanded: list[Word], shell: Shell, io: Streams) -> list[str]:
    """Expand words to arguments. Each word may yield any number of them."""
    result: list[str] = []
    for word in unexpanded:
        # Most words are one literal, which needs neither splitting nor globbing.
        if len(word) == 1 and isinstance(literal := word[0][0], str) and _PLAIN.fullmatch(literal):
            result.append(literal)
            continue
        fields: list[list[str]] = [[]]
        pattern = False
        for piece, quoted in word:
            text = piece if isinstance(piece, str) else await piece(shell, io)
            first, *others = [text] if quoted else _SEPARATORS.split(text)
            fields[-1] += [first] if first or quoted else []
            fields += [[field] if field else [] for field in others]
            pattern |= isinstance(piece, str) and not quoted and bool(_GLOB_CHARACTERS.search(text))
        for text in (
            shell.arguments if word is ALL_ARGUMENTS else map("".join, filter(None, fields))
        ):
            result += _expand_glob(shell, text) if pattern else [text]
    return result


def _expand_glob(shell: Shell, pattern: str) -> list[str]:
    """Return the sorted paths that match, or the pattern itself if none does."""
    matches = ["/" if pattern.startswith("/") else ""]
    for part in pattern.strip("/").split("/"):
        paths = (
            posixpath.join(base, name)
            for base in matches
            for name in _list_matching_names(shell, base, part)
        )
        matches = list(filter(shell.exists, paths))
    return sorted(matches) or [pattern]


def _list_matching_names(shell: Shell, folder: str, pattern: str) -> list[str]:
    """Return the directory's names that match a glob, or the pattern if it is no glob."""
    if not _GLOB_CHARACTERS.search(pattern):
        return [pattern]
    entry, files = shell.find_entry(folder), shell.host.files
    if not entry or not entry.allows(shell.user, 4):
        return []
    names = files.list_directory(files.resolve(shell.make_absolute(folder), shell.user)[0])
    return [name for name in fnmatch.filter(names, pattern) if pattern[0] == "." or name[0] != "."]
