"""Parses a service's unit and its environment files as systemd does. Both may contain secrets."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.components.nodes.private_files import PrivateFile, sort_drop_ins

_DROP_IN_HEADER: Final = re.compile(rb"(?m)^# (/\S*service\.d/[^/\n]+\.conf)\n")
_QUOTED: Final = r""""(?>[^"\\]|\\.)*+"|'(?>[^'\\]|\\.)*+'"""
_WORD: Final = re.compile(rf"""\s*+((?>{_QUOTED}|\\.|[^\s"'\\])++)""", re.DOTALL)
_ESCAPE: Final = r"\\(?:x[0-9a-fA-F]{2}|[0-3][0-7]{2}|.)"
_ESCAPED_CHARACTERS: Final = dict(zip("abfnrstv\\\"' ;", "\a\b\f\n\r \t\v\\\"' ;", strict=True))
_VARIABLE_NAME: Final = "[A-Za-z_][A-Za-z0-9_]*"
# In an environment file, quotes count only at the start of a value, and may span lines.
_QUOTED_VALUE: Final = r"""(?:'([^']*+)'?|"((?>[^"\\]|\\.)*+)"?)[ \t]*+"""
_ASSIGNMENT: Final = re.compile(
    r"(?ms)^[ \t]*+(?P<name>[^#;=\s][^=\n]*+)=[ \t]*+"
    rf"(?P<quoted>(?:{_QUOTED_VALUE})*)(?P<plain>(?>[^\\\n]|\\.)*+)"
)
_MAX_COMMAND_LENGTH: Final = 2 * 1024 * 1024
"""Linux starts no longer command by default."""


@dataclass(frozen=True, slots=True)
class Service:
    """The effective `[Service]` section of a unit and its drop-ins.

    Attributes:
        commands: The words of each `ExecStart`, without its prefixes.
        environment: The variables that `Environment` sets.
        unset: The names and assignments in `UnsetEnvironment`.
        environment_files: The path of each `EnvironmentFile`, and whether it must exist.
        drop_ins: The paths of the drop-ins.
    """

    commands: tuple[tuple[str, ...], ...] = field(default=(), repr=False)
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    unset: frozenset[str] = field(default=frozenset(), repr=False)
    environment_files: tuple[tuple[str, bool], ...] = ()
    drop_ins: tuple[str, ...] = ()

    def build_environment(self, files: Iterable[PrivateFile]) -> dict[str, str]:
        """Return the variables of the process. Those in files override those in the unit."""
        variables = dict(self.environment)
        for file in files:
            variables |= parse_environment_file(file)
        return {
            name: value
            for name, value in variables.items()
            if self.unset.isdisjoint((name, f"{name}={value}"))
        }


@without_traceback
def parse_service(
    listing: PrivateFile,
    unit: str,
    host: str,
    drop_ins: Iterable[PrivateFile] = (),
    *,
    strict: bool = False,
) -> Service:
    """Parse the output of `systemctl cat`, together with drop-ins that it may not have loaded yet.

    Raises:
        ParseError: A quote is not closed in a command or, with `strict`, in a variable.
    """
    main, *parts = _DROP_IN_HEADER.split(listing.read_bytes())
    loaded = [
        PrivateFile(path.decode(errors="replace"), data)
        for path, data in zip(parts[::2], parts[1::2], strict=True)
    ]
    stem = unit.removesuffix(".service")
    specifiers = {"%%": "%", "%n": unit, "%N": stem, "%p": stem, "%H": host}
    specifiers |= {"%l": host.partition(".")[0], "%E": "/etc", "%S": "/var/lib", "%t": "/run"}
    # Drop-ins cannot revive a unit that is missing or masked.
    if b"[Service]" not in main:
        return Service()
    settings: dict[str, list[str]] = {}
    ordered = sort_drop_ins([*loaded, *drop_ins])
    for file in (PrivateFile(unit, main), *ordered):
        for key, value in _list_service_settings(file.read_text()):
            if value:
                resolved = re.sub("%.", lambda match: specifiers.get(match[0], match[0]), value)
                settings.setdefault(key, []).append(resolved)
            else:
                settings.pop(key, None)

    def list_words(key: str) -> list[str]:
        return [
            word for value in settings.get(key, ()) for word in split_words(value, strict=strict)
        ]

    assignments = (word.partition("=") for word in list_words("Environment") if "=" in word)
    return Service(
        tuple(map(_parse_command, settings.get("ExecStart", ()))),
        {name: value for name, _, value in assignments},
        frozenset(list_words("UnsetEnvironment")),
        tuple(
            (value.removeprefix("-"), not value.startswith("-"))
            for value in settings.get("EnvironmentFile", ())
            if value.startswith(("/", "-/"))
        ),
        tuple(file.path for file in ordered),
    )


def _list_service_settings(text: str) -> Iterator[tuple[str, str]]:
    """Yield the keys and values in the `[Service]` sections of one file."""
    section = ""
    continued: list[str] = []
    for raw_line in re.split(r"\r\n?|\n", f"{text}\n"):
        line = raw_line.removeprefix("\ufeff")
        if line.lstrip().startswith(("#", ";")):
            continue
        trailing_backslashes = len(line) - len(line.rstrip("\\"))
        if trailing_backslashes % 2:
            continued.append(line[:-1])
            continue
        line = " ".join([*continued, line]).strip()
        continued = []
        key, separator, value = line.partition("=")
        if line.startswith("["):
            section = line
        elif separator and section == "[Service]":
            yield key.strip(), value.strip()


def split_words(text: str, *, strict: bool = False) -> list[str]:
    """Split a value into unquoted words. They end at an unclosed quote, which `strict` refuses."""
    words = []
    position = 0
    while match := _WORD.match(text, position):
        words.append(re.sub(f"(?s){_QUOTED}|{_ESCAPE}", _unquote, match[1]))
        position = match.end()
    if strict and text[position:].strip():
        raise ParseError("a quote is not closed")
    return words


def _unquote(match: re.Match[str]) -> str:
    """Return the text that a quoted string or an escape sequence stands for."""
    if not match[0].startswith("\\"):
        return re.sub(_ESCAPE, _unquote, match[0][1:-1])
    code = match[0][1:]
    if len(code) == 1:
        return _ESCAPED_CHARACTERS.get(code, match[0])
    return chr(int(code[1:], 16) if code.startswith("x") else int(code, 8))


def _parse_command(value: str) -> tuple[str, ...]:
    """Return the program and the arguments of an `ExecStart`."""
    first, *arguments = split_words(value, strict=True)
    program = first.lstrip("@-:+!|")
    prefixes = first.removesuffix(program)
    # With `@`, the second word is the name of the process. With `:`, variables are not expanded.
    if "@" in prefixes:
        arguments = arguments[1:]
    if ":" in prefixes:
        arguments = [word.replace("$", "$$") for word in arguments]
    return (program, *arguments)


def expand_variables(words: Iterable[str], variables: Mapping[str, str]) -> list[str]:
    """Expand a command's words: `$NAME` as a whole word is split, and `${NAME}` is not."""
    remaining = _MAX_COMMAND_LENGTH

    def look_up(match: re.Match[str]) -> str:
        nonlocal remaining
        value = variables.get(match[1], "") if match[1] else "$"
        remaining -= len(value)
        if remaining < 0:
            raise ParseError("it is too long once its variables are expanded")
        return value

    expanded = []
    for word in words:
        if match := re.fullmatch(rf"\$({_VARIABLE_NAME})", word):
            expanded += split_words(look_up(match))
        else:
            expanded.append(re.sub(rf"\$\$|\$\{{({_VARIABLE_NAME})\}}", look_up, word))
    return expanded


@without_traceback
def parse_environment_file(file: PrivateFile) -> dict[str, str]:
    """Parse an `EnvironmentFile`. Unlike a shell, it has no `export` and no trailing comments."""

    def unquote(match: re.Match[str]) -> str:
        return match[1] or re.sub(r'\\\n|\\(["\\`$])', r"\1", match[2] or "")

    variables = {}
    for match in _ASSIGNMENT.finditer(file.read_text().replace("\r", "\n")):
        name = match["name"].rstrip()
        if re.fullmatch(_VARIABLE_NAME, name):
            quoted = re.sub(f"(?s){_QUOTED_VALUE}", unquote, match["quoted"])
            variables[name] = quoted + re.sub(r"\\\n|\\(.)", r"\1", match["plain"].rstrip(" \t"))
    return variables
