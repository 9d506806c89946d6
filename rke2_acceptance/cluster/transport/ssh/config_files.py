"""Reads the files of an SSH configuration, for what `ssh -G` does not report."""

import glob
import re
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.transport.errors import TransportError

_MAX_INCLUDE_DEPTH: Final = 8
_SETTING: Final = re.compile(r"[ \t]*(\w+)[ \t=]+([^#]*)")


class ConfigLine(NamedTuple):
    """One setting, as an editor shows it.

    Attributes:
        keyword: The keyword in lower case.
        values: Its arguments, without quotes.
        hidden_in: Its file if it follows a bare CR, which ssh does not take for a line end.
    """

    keyword: str
    values: list[str]
    hidden_in: Path | None


def read_config_lines(config: Path | None, depth: int = 0) -> Iterator[ConfigLine]:
    """Yield the settings of this file, or of the user's own, and of the files that it includes."""
    text = ""
    # ssh itself reports an unreadable file.
    with suppress(OSError, ValueError, RuntimeError):
        config = config or Path("~/.ssh/config").expanduser()
        text = config.read_bytes().decode(errors="replace") if config.is_file() else ""
    for line in text.split("\n"):
        for index, part in enumerate(line.strip().split("\r")):
            if setting := _SETTING.match(part):
                keyword = setting[1].lower()
                values = [value.strip('"') for value in re.findall(r'"[^"]*"|\S+', setting[2])]
                yield ConfigLine(keyword, values, config if index else None)
                if keyword == "include" and depth < _MAX_INCLUDE_DEPTH:
                    yield from _read_included_files(values, depth + 1)


def _read_included_files(patterns: list[str], depth: int) -> Iterator[ConfigLine]:
    """Yield the settings of the files that an `Include` names."""
    for pattern in patterns:
        with suppress(RuntimeError, ValueError):
            absolute = Path("~/.ssh").expanduser() / Path(pattern).expanduser()
            for included in sorted(glob.glob(str(absolute))):  # noqa: PTH207
                yield from read_config_lines(Path(included), depth)


def require_visible_settings(lines: Iterable[ConfigLine], host: str) -> None:
    """Raise `TransportError` if a bare CR hides a setting that may be meant for the host."""
    applies = True
    for keyword, values, path in lines:
        if keyword in {"host", "match"}:
            applies = keyword == "match" or any(fnmatch(host, pattern) for pattern in values)
        if path and applies:
            observed = f"{path} has lines that end with a bare carriage return (CR)"
            raise TransportError(
                observed,
                f"ssh needs LF or CRLF, so it would ignore settings for {host}",
                hint=Fix(rf"perl -pi -e 's/\r\n?/\n/g' {shlex.quote(str(path))}"),
                cause=observed,
            )
