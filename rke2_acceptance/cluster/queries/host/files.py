"""Queries of the owner, mode and content of files. Missing and unreadable files are distinct."""

import re
import shlex
import sys
from dataclasses import dataclass

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    format_request,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, Result

_OCTAL_MODE_PATTERN = re.compile(r"[0-7]{1,4}")
# Each implementation of a tool has its own message, but all include the system's text or number.
_ENOENT = re.compile(r"no such file or directory|\(os error 2\)", re.IGNORECASE)
_SHA256SUM_PATTERN = re.compile(r"\\?(?P<digest>[0-9a-f]{64}) [ *].+\n?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class FileStat:
    """The output of `stat` for one file.

    Attributes:
        mode: The permission bits, including setuid, setgid and the sticky bit.
        kind: The file type as `stat` prints it, such as `regular file` or `directory`.
    """

    mode: int
    user: str
    group: str
    kind: str

    def __str__(self) -> str:
        return f"{self.user}:{self.group} {self.mode:04o} ({self.kind})"


def is_as_strict_as(mode: int, expected: int) -> bool:
    """Return whether the owner may read the file, and nobody may do more than `expected` allows."""
    return bool(mode & 0o400) and not mode & ~expected


def parse_stat(text: str) -> FileStat:
    """Parse the output of `stat -c '%a %U %G %F'`."""
    parts = text.removesuffix("\n").split(" ", 3)
    if len(parts) != 4 or not all(parts) or "\n" in text.removesuffix("\n"):
        raise ParseError("expected mode, user, group and file type")
    mode, user, group, kind = parts
    if not _OCTAL_MODE_PATTERN.fullmatch(mode):
        raise ParseError("the mode is not octal")
    return FileStat(int(mode, 8), user, group, kind.lower())


def build_local_stat_command(path: str) -> str:
    """Return the `stat` command for `parse_stat` on the workstation, which may run macOS."""
    is_macos = sys.platform == "darwin"
    return (
        "/usr/bin/stat -f '%Lp %Su %Sg %HT' " if is_macos else "stat -c '%a %U %G %F' "
    ) + quote_path(path)


def is_file_missing(result: CommandResult) -> bool:
    """Return whether the command printed nothing, and failed because a file does not exist."""
    return not result.stdout.strip() and lacks_only_files(result)


def lacks_only_files(result: CommandResult) -> bool:
    """Return whether the command failed, and each of the tool's errors is about a missing file."""
    if result.rc != 1 or not result.stderr_lines:
        return False
    tool = result.stderr_lines[-1].partition(":")[0]
    return all(_ENOENT.search(line) for line in result.stderr_lines if line.startswith(tool))


def build_cat_request(cluster: Cluster, host: str, path: str) -> HostCommand:
    """Return the request that reads a file as root."""
    return HostCommand(host, f"sudo -n cat {shlex.quote(path)}", cluster.limits.command)


def read_file_content(result: Result) -> str | None:
    """Return the content from the result of `build_cat_request`, or None for a missing file."""
    if is_file_missing(require_executed(result)):
        return None
    return require_success(result).text


def read_file_stat(result: Result) -> FileStat | None:
    """Parse the result of `stat -c '%a %U %G %F'`, or return None for a missing file."""
    if is_file_missing(require_executed(result)):
        return None
    return parse_stdout(require_success(result), parse_stat)


def read_found_paths(result: Result) -> tuple[str, ...]:
    """Return the sorted paths from the result of `find`, or none if the directory is missing."""
    if is_file_missing(require_executed(result)):
        return ()
    return parse_path_list(require_success(result).text)


def parse_path_list(text: str) -> tuple[str, ...]:
    """Return the sorted paths of a listing. A blank line is not a path."""
    return tuple(sorted(line for line in text.splitlines() if line.strip()))


def quote_path(path: str) -> str:
    """Quote a path for a shell, except for a leading `~/`, which the shell should expand."""
    home, slash, rest = path.partition("~/")
    return f"~/{shlex.quote(rest)}" if slash and not home else shlex.quote(path)


def parse_sha256sum(text: str) -> str:
    """Return the digest from the output of `sha256sum`."""
    if (match := _SHA256SUM_PATTERN.fullmatch(text)) is None:
        raise ParseError("expected a SHA-256 digest and a file name")
    return match["digest"]


def require_pipeline_success(result: Result) -> CommandResult:
    """Return the result of a shell pipeline, raising if it failed or wrote to stderr.

    A pipeline's exit status is that of its last command, so an earlier failure shows only on
    stderr.
    """
    output = require_success(result)
    if output.stderr_lines:
        details = [format_request(result.request), stderr_reason(output)]
        raise InconclusiveError(
            Finding(
                "a command in the pipeline wrote to stderr",
                where=output.request.host,
                details=details,
            )
        )
    return output
