"""Finds the alias that the operator's SSH configuration has for a discovered node.

Such an alias may carry another user, port or host key name. `ssh -G` cannot list aliases, so their
names are read from the files. It is then given only the operator's own words or an IP address.
"""

from __future__ import annotations

import glob
import re
from contextlib import suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

_MAX_INCLUDE_DEPTH: Final = 8
_ALIAS_PATTERN: Final = re.compile(r"\w[\w.:-]*", re.ASCII)


@dataclass(slots=True)
class Aliases:
    """The `Host` lines of an SSH configuration.

    Attributes:
        host_names: The `HostName` of each alias, or the alias itself if its block has none.
        address_patterns: The patterns that are meant for addresses, such as `10.0.1.*`.
    """

    host_names: dict[str, str] = field(default_factory=dict)
    address_patterns: list[str] = field(default_factory=list)

    def find(self, name: str, address: str) -> str | None:
        """Return the alias for the node with this name and address, or None if there is none.

        An alias that only has the same address may belong to another cluster on the same private
        range, so it is used only if the configuration has no second one.
        """
        for alias in self.host_names:
            if alias in {name, name.partition(".")[0]}:
                return alias
        same_address = [alias for alias, host in self.host_names.items() if host == address]
        if len(same_address) == 1:
            return same_address[0]
        matches = any(fnmatchcase(address, pattern) for pattern in self.address_patterns)
        return address if matches or address in same_address else None


def read_aliases(config: Path | None) -> Aliases:
    """Return the aliases in this file, or in the user's own, and in the files that it includes."""
    aliases = Aliases()
    block: list[str] = []
    for keyword, values in _read_lines(config or Path("~/.ssh/config").expanduser(), depth=0):
        if keyword == "host":
            block = [value for value in values if _ALIAS_PATTERN.fullmatch(value)]
            aliases.host_names |= {name: name for name in block if name not in aliases.host_names}
            aliases.address_patterns += (
                value for value in values if re.fullmatch(r"[0-9a-f]+[.:][0-9a-f.:*?]+", value)
            )
        elif keyword == "match":
            block = []
        elif keyword == "hostname" and values:
            # As in ssh, the first value wins.
            unset = (name for name in block if aliases.host_names[name] == name)
            aliases.host_names |= dict.fromkeys(unset, values[0])
    return aliases


def _read_lines(path: Path, depth: int) -> Iterator[tuple[str, list[str]]]:
    """Yield the keyword and the values of each line. ssh itself reports an unreadable file."""
    text = ""
    with suppress(OSError, ValueError):
        text = path.read_text("utf-8", errors="replace") if path.is_file() else ""
    for keyword, rest in re.findall(r"(?m)^[ \t]*(\w+)[ \t=]+([^#\n]*)", text):
        values = [value.strip('"') for value in re.findall(r'"[^"]*"|\S+', rest)]
        if keyword.lower() != "include":
            yield keyword.lower(), values
        elif depth < _MAX_INCLUDE_DEPTH:
            for pattern in values:
                with suppress(RuntimeError, ValueError):
                    absolute = Path("~/.ssh").expanduser() / Path(pattern).expanduser()
                    for included in sorted(glob.glob(str(absolute))):  # noqa: PTH207
                        yield from _read_lines(Path(included), depth + 1)
