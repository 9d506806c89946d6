"""Snapshot files as the hosts that hold them see them, each measured by its own host.

etcd ends a snapshot with the SHA-256 of everything before it, so that a sound file is some whole
pages of 512 bytes and 32 more.
"""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.files import (
    FileStat,
    is_file_missing,
    parse_path_list,
    parse_sha256sum,
    quote_path,
    read_file_stat,
)
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    excerpt,
    format_request,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import CommandResult, Result

TRAILER_BYTES: Final = 32
PAGE_BYTES: Final = 512
COMPRESSED_MESSAGE: Final = (
    "is compressed (.zip): this RKE2 cannot restore it from an absolute path"
)

_STAT_OUTPUT = re.compile(r"(?P<kind>[a-z -]+) (?P<size>\d{1,18}) (?P<modified>\d{1,12})\n?")
_HEX_BYTES = re.compile(r"[0-9a-f]{2}(?: [0-9a-f]{2})*")
_DF_OUTPUT = re.compile(r"\s*\S+\n\s*(?P<bytes>\d{1,18})\s*")
_REGULAR_FILE_KINDS = frozenset({"regular file", "regular empty file"})


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """One file, measured on its host.

    Attributes:
        kind: stat's words: `regular file`, `regular empty file`, `symbolic link`, …
        size: bytes.
        modified: seconds since 1970 on that host's clock.
        sha256: of the whole file, in hex; this and what follows is empty of anything but a
            regular file.
        body_sha256: of all but the last 32 bytes.
        trailer: the last 32 bytes in hex; fewer if the file is shorter.
    """

    host: str
    path: str
    kind: str
    size: int
    modified: int
    sha256: str
    body_sha256: str
    trailer: str


@dataclass(frozen=True, slots=True)
class CopyPermissions:
    """Who may read a copy: the facts of its folder and of the file; None if it is not there."""

    host: str
    path: str
    directory: FileStat | None
    file: FileStat | None


def parse_snapshot_stat(text: str) -> tuple[str, int, int]:
    """Kind, size and time of change by `stat -c '%F %s %Y'`."""
    if (match := _STAT_OUTPUT.fullmatch(text)) is None:
        raise ParseError("not kind, size and time")
    return match["kind"], int(match["size"]), int(match["modified"])


def parse_trailer(text: str) -> str:
    """Bytes by `od -An -tx1`, as hex; none of an empty file."""
    words = " ".join(text.split())
    if (words and not _HEX_BYTES.fullmatch(words)) or len(words) > 3 * TRAILER_BYTES:
        raise ParseError("not at most 32 bytes in hex")
    return words.replace(" ", "")


def parse_available_bytes(text: str) -> int:
    """Bytes by `df -B1 --output=avail`; the heading is in the host's language."""
    if (match := _DF_OUTPUT.fullmatch(text)) is None:
        raise ParseError("not a heading and a number of bytes")
    return int(match["bytes"])


def require_pipeline_success(result: Result) -> CommandResult:
    """The answer of a pipe: its rc is its last command's, so only stderr tells of the first."""
    output = require_success(result)
    if output.stderr_lines:
        rows = [format_request(result.request), stderr_reason(output)]
        raise InconclusiveError(
            Finding("a command of the pipe complains", where=output.request.host, details=rows)
        )
    return output


class SnapshotFiles(Observer):
    """Snapshot files on any host; `host` is an inventory name."""

    def _build_command(self, host: str, command: str, limit: float | None = None) -> HostCommand:
        sudo = "" if host == self.cluster.bastion.name else "sudo -n "
        return HostCommand(host, sudo + command, limit or self.cluster.limits.command)

    @query
    def file_details(self, host: str, path: str) -> Query[SnapshotFile | None]:
        """The file's facts and digests, computed there; None if there is no such file."""
        name, limit = quote_path(path), self.cluster.limits.snapshot_save
        stat, whole, trailer, body = yield (
            self._build_command(host, f"stat -c '%F %s %Y' {name}"),
            self._build_command(host, f"sha256sum {name}", limit),
            self._build_command(host, f"tail -c {TRAILER_BYTES} {name} | od -An -tx1", limit),
            self._build_command(host, f"head -c -{TRAILER_BYTES} {name} | sha256sum", limit),
        )
        if is_file_missing(require_executed(stat)):
            return None
        kind, size, modified = parse_stdout(require_success(stat), parse_snapshot_stat)
        if kind not in _REGULAR_FILE_KINDS:
            return SnapshotFile(host, path, kind, size, modified, "", "", "")
        digests = (
            parse_stdout(require_success(whole), parse_sha256sum),
            parse_stdout(require_pipeline_success(body), parse_sha256sum),
        )
        end = parse_stdout(require_pipeline_success(trailer), parse_trailer)
        return SnapshotFile(host, path, kind, size, modified, *digests, end)

    @query
    def free_bytes(self, host: str, path: str) -> Query[int]:
        """Bytes available on the file system that holds `path`."""
        answer = yield self._build_command(host, f"df -B1 --output=avail {quote_path(path)}")
        return parse_stdout(require_success(answer), parse_available_bytes)

    @query
    def permissions(self, host: str, directory: str, name: str) -> Query[CopyPermissions]:
        """Owner and mode of a copy and of its folder."""
        paths = directory, f"{directory}/{name}"
        answers = yield [
            self._build_command(host, f"stat -c '%a %U %G %F' {quote_path(each)}") for each in paths
        ]
        return CopyPermissions(host, paths[1], *map(read_file_stat, answers))

    @query
    def leftovers_in_tmp(self, node: Node, name_prefix: str) -> Query[tuple[str, ...]]:
        """What lies in that node's /tmp under a snapshot's name; nothing is the good answer."""
        command = f"sudo -n find /tmp -maxdepth 2 -name {shlex.quote(f'{name_prefix}*')}"
        answer = yield self.command_on(node.name, command)
        return parse_path_list(require_success(answer).text)


def check_snapshot_intact(file: SnapshotFile | None, host: str, path: str) -> Findings:
    """The file is a whole etcd snapshot: pages, then the SHA-256 of everything before it."""
    look = "do not restore it; save and copy another one"
    return tuple(
        Finding(
            f"the snapshot {seen}", where=host, details=[f"at {excerpt(path)}", *rows], hint=look
        )
        for seen, *rows in (_list_snapshot_defects(file) if file else [("is not there",)])
    )


def _list_snapshot_defects(file: SnapshotFile) -> Iterator[tuple[str, ...]]:
    if file.path.endswith(".zip"):
        yield (COMPRESSED_MESSAGE,)
    if file.kind != "regular file":
        yield (f"is a {excerpt(file.kind)}, must be a regular file with content",)
    elif file.size % PAGE_BYTES != TRAILER_BYTES:
        size = f"{file.size} bytes are not whole pages of {PAGE_BYTES} and {TRAILER_BYTES} more"
        yield "was cut, or is a database without its hash", size
    elif not file.trailer or file.trailer != file.body_sha256:
        ends, rest = excerpt(file.trailer), excerpt(file.body_sha256)
        yield "fails its SHA-256: it is damaged", f"it ends with {ends}", f"the rest gives {rest}"


def check_copy_matches(original: SnapshotFile, copy: SnapshotFile) -> Findings:
    """Both hosts computed the same SHA-256 by themselves."""
    if original.sha256 and original.sha256 == copy.sha256 and original.size == copy.size:
        return ()
    rows = [f"{e.host}: SHA-256 {excerpt(e.sha256)} of {e.size:,} bytes" for e in (original, copy)]
    look = "copy again and compare before anything else"
    return (Finding("the snapshot and its copy differ", where=copy.host, details=rows, hint=look),)


def check_copy_is_private(permissions: CopyPermissions) -> Findings:
    """The copy is 0600 in a folder that is 0700, both of one owner: it holds every Secret."""
    folder, file = permissions.directory, permissions.file
    if folder is None or file is None:
        return (
            Finding(
                f"{permissions.path} is not there", where=permissions.host, hint="copy it again"
            ),
        )
    found = []
    if folder.kind != "directory" or folder.mode != 0o700:
        found.append(f"its folder is {folder}, must be 0700 (directory)")
    if file.kind != "regular file" or file.mode != 0o600:
        found.append(f"it is {file}, must be 0600 (regular file)")
    if folder.user != file.user:
        found.append(f"it belongs to {excerpt(file.user)}, its folder to {excerpt(folder.user)}")
    seen, look = "the snapshot's copy is not private", "`chmod`, or find out who made it"
    rows = [permissions.path, *found]
    return (Finding(seen, where=permissions.host, details=rows, hint=look),) if found else ()


def check_bastion_is_not_server(cluster: Cluster) -> Findings:
    """The bastion, which takes the copy, is no control plane."""
    target = cluster.bastion
    return tuple(
        f"{target.name} is {node.name}, a control plane: a copy there does not survive it"
        for node in cluster.control_planes
        if target.name == node.name or target.lan_address == node.address
    )


def get_colocation_warning(cluster: Cluster) -> str:
    """The runbook prefers another Proxmox node than cp01's: what is to be said if it is not."""
    source, target = cluster.first_control_plane, cluster.bastion
    if not (source.vm and target.vm):
        return "the copy may lie on the snapshot's own Proxmox node: `proxmox_node` is not set"
    if source.vm.proxmox_node != target.vm.proxmox_node:
        return ""
    return f"{target.name} keeps the copy and runs on {source.vm.proxmox_node}, like {source.name}"


def check_enough_space(free_bytes: int, needed_bytes: int, host: str, path: str) -> Findings:
    """There is as much free space as is needed."""
    seen, right = f"{path} has {free_bytes:,} bytes free", f"{needed_bytes:,} are needed"
    return (
        ()
        if free_bytes >= needed_bytes
        else (Finding(seen, where=host, expected=right, hint="make room"),)
    )


def check_no_snapshot_in_tmp(paths: Iterable[str], host: str) -> Findings:
    """No snapshot lies in that host's /tmp."""
    seen, left = "a snapshot holds every Secret and lies in /tmp", ", ".join(paths)
    return (Finding(seen, where=host, details=[excerpt(left)], hint="remove it"),) if left else ()
