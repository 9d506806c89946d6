"""What a program of the lab sees of its process: arguments, streams, host, and who runs it."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model.filesystem import FileError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence

    from rke2_acceptance.lab.shell.interpreter import Shell
    from rke2_acceptance.lab.shell.streams import Streams

INVALID_OPTION_TEMPLATE = "{name}: invalid option -- '{letter}'"
UNRECOGNIZED_OPTION_TEMPLATE = "{name}: unrecognized option '{flag}'"
_SPANISH_TRANSLATIONS = {
    "regular file": "fichero regular",
    "No such file or directory": "No existe el fichero o el directorio",
    "File exists": "El fichero ya existe",
    "Permission denied": "Permiso denegado",
}


class UsageError(Exception):
    """An argument the real tool refuses, or that the lab's tool does not know."""

    def __init__(self, text: str, rc: int = 1) -> None:
        super().__init__(text)
        self.text = text
        self.rc = rc


def gnu_quote(text: str) -> str:
    """Text in the quotation marks that GNU tools print in a UTF-8 locale."""
    return f"\u2018{text}\u2019"


@dataclass
class Invocation:
    """One program that runs; `rc` is its exit status unless it returns one."""

    shell: Shell
    argv: tuple[str, ...]
    streams: Streams

    def __post_init__(self) -> None:
        self.name, self.arguments = self.argv[0].rpartition("/")[2], self.argv[1:]
        self.world, self.host, self.user = self.shell.world, self.shell.host, self.shell.user
        self.files = self.host.files
        self.rc = 0

    async def run(self, program: Callable[[Invocation], Awaitable[int | None]]) -> int:
        """The program's exit status; what it refuses is logged as unknown to the lab."""
        try:
            rc = await program(self)
        except UsageError as error:
            self.record_unsupported(f"{self.name}: {error.text.splitlines()[0]}")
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
        """Its arguments by `parse_arguments`, of flags as in `-a -q|--quiet`."""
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
        """Lines on stdout."""
        self.write("".join(f"{line}\n" for line in lines))

    def write(self, text: str | bytes) -> None:
        """Text on stdout as it is."""
        self.streams.out += text.encode(errors="surrogateescape") if isinstance(text, str) else text

    def print_error(self, text: str) -> None:
        """One line on stderr."""
        self.streams.err += f"{self.translate(text)}\n".encode()

    def fail(self, text: str, rc: int = 1) -> int:
        """Complain, and make `rc` the exit status."""
        self.print_error(text)
        self.rc = rc
        return rc

    @contextmanager
    def report_file_errors(self, description: str, rc: int = 1) -> Iterator[None]:
        """Tell a file's error as GNU tools do, and go on behind the block."""
        try:
            yield
        except FileError as error:
            self.fail(f"{self.name}: {description}: {error.reason}", rc)

    def translate(self, text: str) -> str:
        """In the language of its environment, as far as the lab knows one."""
        variables = self.shell.variables
        if (variables.get("LC_ALL") or variables.get("LANG", "")).startswith("es"):
            for english, spanish in _SPANISH_TRANSLATIONS.items():
                text = text.replace(english, spanish)
        return text

    def record_unsupported(self, description: str) -> None:
        """Record that the lab met something it does not know."""
        self.shell.session.unsupported.append(description)

    def make_absolute(self, path: str) -> str:
        """A path as seen from the working directory."""
        return self.shell.make_absolute(path)

    def read_file(self, path: str) -> bytes:
        """A file's content, if its user may read it."""
        return self.files.read(self.make_absolute(path), self.user)


@dataclass(slots=True)
class ParsedOptions:
    """Each flag's last value (empty if it takes none), the other arguments, all flags in order."""

    values: dict[str, str]
    positional: list[str]
    flags_in_order: list[tuple[str, str]] = field(default_factory=list)

    def __contains__(self, flag: str) -> bool:
        return flag in self.values

    def get(self, *flags: str) -> str | None:
        """The value of the first of these flags that was given."""
        return next((self.values[flag] for flag in flags if flag in self.values), None)

    def get_all(self, flag: str) -> list[str]:
        """All values of a flag that may be repeated."""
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
    """Sort arguments as getopt does: `-abc` (if `clustered`), `-nVALUE`, `--long=VALUE`, `--`.

    A flag of several spellings, `-q|--quiet`, is found under its first.
    An unknown flag is a `UsageError` with the text `error_template` and the status `rc`.
    """
    flags, value_flags = _map_flag_aliases(flags), _map_flag_aliases(value_flags)
    given: list[tuple[str, str]] = []
    rest: list[str] = []
    queue = list(arguments)
    while queue and not (stop_at_first and rest) and (word := queue.pop(0)) != "--":
        if not word.startswith("-") or word == "-":
            rest.append(word)
            continue
        flag, mark, value = word.partition("=")
        if clustered and word not in flags and flag not in value_flags:
            while word[:2] in flags and word[2:3] not in ("", "-"):
                given.append((word[:2], ""))
                word = "-" + word[2:]
        if word in flags:
            given.append((word, ""))
        elif mark and flag in value_flags and word[2:] != "=":
            given.append((flag, value))
        elif word in value_flags:
            if not queue:
                raise UsageError(f"{name}: option requires an argument -- '{word.lstrip('-')}'")
            given.append((word, queue.pop(0)))
        elif word[:2] in value_flags:
            given.append((word[:2], word[2:]))
        else:
            raise UsageError(
                error_template.format(name=name, flag=flag, letter=flag.lstrip("-")[:1]), rc
            )
    given = [((flags | value_flags)[flag], value) for flag, value in given]
    return ParsedOptions(dict(given), rest + queue, given)


def _map_flag_aliases(flags: Collection[str]) -> dict[str, str]:
    return {name: each.partition("|")[0] for each in flags for name in each.split("|")}
