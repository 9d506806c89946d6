"""The interface between an emulated program and its arguments, output, host and user."""

import json
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache

from rke2_acceptance.lab.model.filesystem import FileError
lazy from rke2_acceptance.lab.shell.interpreter import Shell
lazy from rke2_acceptance.lab.shell.streams import Streams

INVALID_OPTION_TEMPLATE = "{name}: invalid option -- '{letter}'"
UNRECOGNIZED_OPTION_TEMPLATE = "{name}: unrecognized option '{flag}'"
_SPANISH_TRANSLATIONS = {
    "regular file": "fichero regular",
    "No such file or directory": "No existe el fichero o el directorio",
    "File exists": "El fichero ya existe",
    "Permission denied": "Permiso denegado",
}


class UsageError(Exception):
    """An argument that the real program rejects or that the lab does not model."""

    def __init__(self, text: str, rc: int = 1) -> None:
        super().__init__(text)
        self.text = text
        self.rc = rc


def gnu_quote(text: str) -> str:
    """Return the text in the quotation marks that GNU tools use in a UTF-8 locale."""
    return f"\u2018{text}\u2019"


@dataclass
class Invocation:
    """One run of a program. `rc` is its exit status unless the program returns one."""

    shell: Shell
    argv: tuple[str, ...]
    streams: Streams

    def __post_init__(self) -> None:
        self.name, self.arguments = self.argv[0].rpartition("/")[2], self.argv[1:]
        self.world, self.host, self.user = self.shell.world, self.shell.host, self.shell.user
        self.files = self.host.files
        self.rc = 0

    async def run(self, program: Callable[[Invocation], Awaitable[int | None]]) -> int:
        """Run the program and return its exit status. A `UsageError` is logged as unmodelled."""
        try:
            rc = await program(self)
        except UsageError as error:
            reason = error.text.splitlines()[0].removeprefix(f"{self.name}: ")
            self.record_unsupported(f"{self.name}: {reason}")
            return self.fail(error.text, error.rc)
        return self.rc if rc is None else int(rc)

    def parse_options(
        self,
        flags: str = "",
        value_flags: str = "",
        error_template: str = INVALID_OPTION_TEMPLATE
        + "\nTry '{name} --help' for more information.",
        rc: int = 1,
        *,
        stop_at_first: bool = False,
    ) -> ParsedOptions:
        """Parse the program's arguments. Flags are specified as in `-a -q|--quiet`."""
        return parse_arguments(
            self.arguments,
            flags=flags.split(),
            value_flags=value_flags.split(),
            error_template=error_template,
            name=self.name,
            rc=rc,
            stop_at_first=stop_at_first,
        )

    def print_lines(self, *lines: str) -> None:
        """Print each line on stdout, followed by a newline."""
        self.write("".join(f"{line}\n" for line in lines))

    def write(self, text: str | bytes) -> None:
        """Write text or bytes to stdout unchanged."""
        self.streams.out += text.encode(errors="surrogateescape") if isinstance(text, str) else text

    def print_error(self, text: str) -> None:
        """Print a line on stderr, translated for the locale."""
        self.streams.err += f"{self.translate(text)}\n".encode()

    def fail(self, text: str, rc: int = 1) -> int:
        """Print an error on stderr, set the exit status to `rc`, and return it."""
        self.print_error(text)
        self.rc = rc
        return rc

    @contextmanager
    def report_file_errors(self, description: str, rc: int = 1) -> Iterator[None]:
        """Report a `FileError` in the block as GNU tools do, and continue after the block."""
        try:
            yield
        except FileError as error:
            self.fail(f"{self.name}: {description}: {error.reason}", rc)

    def translate(self, text: str) -> str:
        """Translate the known messages in the text if the locale is Spanish."""
        variables = self.shell.variables
        if (variables.get("LC_ALL") or variables.get("LANG", "")).startswith("es"):
            for english, spanish in _SPANISH_TRANSLATIONS.items():
                text = text.replace(english, spanish)
        return text

    def record_unsupported(self, description: str) -> None:
        """Record that the command used something that the lab does not model."""
        self.shell.session.unsupported.append(description)

    def record_absent(self, description: str) -> None:
        """Record that the command asked for software that the lab has not installed."""
        self.shell.session.absent.append(description)

    def make_absolute(self, path: str) -> str:
        """Return the path made absolute against the working directory."""
        return self.shell.make_absolute(path)

    def read_file(self, path: str) -> bytes:
        """Return a file's content; raise `FileError` if the user cannot read it."""
        return self.files.read(self.make_absolute(path), self.user)


@dataclass(slots=True)
class ParsedOptions:
    """Parsed arguments. `values` has each flag's last value, which is empty if it takes none."""

    values: dict[str, str]
    positional: list[str]
    flags_in_order: list[tuple[str, str]] = field(default_factory=list)

    def __contains__(self, flag: str) -> bool:
        return flag in self.values

    def get(self, *flags: str) -> str | None:
        """Return the value of the first of these flags that was given."""
        return next((self.values[flag] for flag in flags if flag in self.values), None)

    def get_all(self, flag: str) -> list[str]:
        """Return all values of a repeatable flag."""
        return [value for name, value in self.flags_in_order if name == flag]


def parse_arguments(
    arguments: Sequence[str],
    *,
    flags: Collection[str] = (),
    value_flags: Collection[str] = (),
    error_template: str = UNRECOGNIZED_OPTION_TEMPLATE,
    name: str = "",
    rc: int = 1,
    clustered: bool = True,
    stop_at_first: bool = False,
) -> ParsedOptions:
    """Parse arguments as getopt does: `-abc` (if `clustered`), `-nVALUE`, `--long=VALUE`, `--`.

    A flag with several spellings, such as `-q|--quiet`, is stored under the first. An unknown flag
    raises a `UsageError` with the text `error_template` and the status `rc`.
    """
    flags = _map_flag_aliases(tuple(flags))
    value_flags = _map_flag_aliases(tuple(value_flags))
    parsed_flags: list[tuple[str, str]] = []
    rest: list[str] = []
    queue = list(arguments)
    while queue and not (stop_at_first and rest) and (word := queue.pop(0)) != "--":
        if not word.startswith("-") or word == "-":
            rest.append(word)
            continue
        flag, mark, value = word.partition("=")
        if clustered and word not in flags and flag not in value_flags:
            while word[:2] in flags and word[2:3] not in ("", "-"):
                parsed_flags.append((word[:2], ""))
                word = "-" + word[2:]
        if word in flags:
            parsed_flags.append((word, ""))
        elif mark and flag in value_flags and word[2:] != "=":
            parsed_flags.append((flag, value))
        elif word in value_flags:
            if not queue:
                raise UsageError(f"{name}: option requires an argument -- '{word.lstrip('-')}'")
            parsed_flags.append((word, queue.pop(0)))
        elif word[:2] in value_flags:
            parsed_flags.append((word[:2], word[2:]))
        else:
            raise UsageError(
                error_template.format(name=name, flag=flag, letter=flag.lstrip("-")[:1]), rc
            )
    parsed_flags = [(value_flags.get(flag) or flags[flag], value) for flag, value in parsed_flags]
    return ParsedOptions(dict(parsed_flags), rest + queue, parsed_flags)


@cache
def _map_flag_aliases(flags: tuple[str, ...]) -> Mapping[str, str]:
    """Map every spelling of a flag, as in `-n|--namespace`, to its first spelling."""
    return {
        name: spellings.partition("|")[0] for spellings in flags for name in spellings.split("|")
    }


def parse_go_flags(
    program: str, arguments: Sequence[str], flags: str = "", value_options: str = ""
) -> ParsedOptions:
    """Parse the arguments of a Go program.

    `flags` and `value_options` list its options without and with a value, separated by spaces.
    """
    flag_names, error_template = flags.split(), "Error: unknown flag: {flag}"
    return parse_arguments(
        arguments,
        flags=flag_names,
        value_flags=value_options.split(),
        name=program,
        error_template=error_template,
        clustered=False,
    )


def format_compact_json(document: object) -> str:
    """Return the document as JSON without whitespace, as Go writes it."""
    return json.dumps(document, separators=(",", ":"))


def format_table(rows: Sequence[Sequence[str]], gap: str = " ") -> list[str]:
    """Return the lines of a table in which each column is as wide as its widest cell."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [gap.join(map(str.ljust, row, widths, strict=True)).rstrip(" ") for row in rows]
