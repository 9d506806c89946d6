"""Files of a host: owner and mode, content, and the difference between absent and unreadable."""

from __future__ import annotations

import re
import shlex
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import CommandResult, Result

_OCTAL_MODE_PATTERN = re.compile(r"[0-7]{1,4}")
_NO_SUCH_FILE_SUFFIX = ": No such file or directory"
_SHA256SUM_PATTERN = re.compile(r"\\?(?P<digest>[0-9a-f]{64}) [ *].+\n?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class FileStat:
    """What `stat` says.

    Attributes:
        mode: permission bits, with setuid, setgid and sticky.
        kind: stat's words: `regular file`, `directory`, …
    """

    mode: int
    user: str
    group: str
    kind: str

    def __str__(self) -> str:
        return f"{self.user}:{self.group} {self.mode:04o} ({self.kind})"


def parse_stat(text: str) -> FileStat:
    """`stat -c '%a %U %G %F'`."""
    parts = text.removesuffix("\n").split(" ", 3)
    if len(parts) != 4 or not all(parts) or "\n" in text.removesuffix("\n"):
        raise ParseError("not mode, user, group and kind")
    mode, user, group, kind = parts
    if not _OCTAL_MODE_PATTERN.fullmatch(mode):
        raise ParseError("the mode is not octal")
    return FileStat(int(mode, 8), user, group, kind.lower())


def build_local_stat_command(path: str) -> str:
    """The command for `parse_stat` on the controller, which may be a Mac."""
    mac = sys.platform == "darwin"
    return (
        "/usr/bin/stat -f '%Lp %Su %Sg %HT' " if mac else "stat -c '%a %U %G %F' "
    ) + quote_path(path)


def is_file_missing(result: CommandResult) -> bool:
    """Whether the tool itself answered that there is no such file."""
    return (
        result.rc == 1
        and not result.stdout.strip()
        and result.stderr_text.endswith(_NO_SUCH_FILE_SUFFIX)
    )


def build_cat_request(cluster: Cluster, host: str, path: str) -> HostCommand:
    """Ask for a file's content."""
    return HostCommand(host, f"sudo -n cat {shlex.quote(path)}", cluster.limits.command)


def read_file_content(result: Result) -> str | None:
    """Read the answer to `build_cat_request`; None if there is no such file."""
    if is_file_missing(require_executed(result)):
        return None
    return require_success(result).text


def read_file_stat(result: Result) -> FileStat | None:
    """Read the answer to `stat -c '%a %U %G %F' …`; None if there is no such file."""
    if is_file_missing(require_executed(result)):
        return None
    return parse_stdout(require_success(result), parse_stat)


def read_found_paths(result: Result) -> tuple[str, ...]:
    """Read the answer to `find …`: paths sorted by their bytes; none if the folder is absent."""
    if is_file_missing(require_executed(result)):
        return ()
    return parse_path_list(require_success(result).text)


def parse_path_list(text: str) -> tuple[str, ...]:
    """Return the sorted paths of a listing. A blank line is not a path."""
    return tuple(sorted(line for line in text.splitlines() if line.strip()))


def quote_path(path: str) -> str:
    """A path as it is typed in a shell: `~/` stays the home folder, the rest is literal."""
    home, slash, rest = path.partition("~/")
    return f"~/{shlex.quote(rest)}" if slash and not home else shlex.quote(path)


def parse_sha256sum(text: str) -> str:
    """The digest of `sha256sum`."""
    if (match := _SHA256SUM_PATTERN.fullmatch(text)) is None:
        raise ParseError("not a SHA-256 and a name")
    return match["digest"]
