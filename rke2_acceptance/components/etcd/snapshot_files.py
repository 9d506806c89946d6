"""Queries and checks of snapshot files. Each host measures its own file.

etcd ends a snapshot with the SHA-256 of everything before it, so an intact file is a whole number
of 512-byte pages followed by 32 bytes.
"""

import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix
from rke2_acceptance.cluster.queries.host.files import (
    FileStat,
    is_file_missing,
    lacks_only_files,
    parse_path_list,
    parse_sha256sum,
    quote_path,
    read_file_stat,
    require_pipeline_success,
)
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.settings import require_setting
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Result
lazy from rke2_acceptance.cluster.queries.results import Unknown

TRAILER_BYTES: Final = 32
PAGE_BYTES: Final = 512
COMPRESSED_MESSAGE: Final = (
    "is compressed (.zip): some releases cannot restore it from an absolute path"
)

_STAT_OUTPUT = re.compile(r"(?P<kind>[a-z -]+) (?P<size>\d{1,18}) (?P<modified>\d{1,12})\n?")
_HEX_BYTES = re.compile(r"[0-9a-f]{2}(?: [0-9a-f]{2})*")
_DF_OUTPUT = re.compile(r"\s*\S+\n\s*(?P<bytes>\d{1,18})\s*")
_ZIP_END = re.compile("504b0506.{36}$")
_DAMAGED_ARCHIVE = re.compile("crc error|format violated|unexpected end|not in gzip|more than one")
_REGULAR_FILE_KINDS = frozenset({"regular file", "regular empty file"})


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """The metadata and digests of one file, as computed on its host.

    Attributes:
        kind: The file type that `stat` prints, such as `regular file` or `symbolic link`.
        size: The size in bytes.
        modified: The modification time in epoch seconds, on that host's clock.
        sha256: The hex digest of the whole file. This and the next two fields are empty unless it
            is a regular file.
        body_sha256: The hex digest of all but the last 32 bytes.
        trailer: The last 32 bytes in hex, or fewer if the file is shorter.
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
class StoredFile:
    """The size and the modification time of a regular file in a directory of snapshots."""

    size: int
    modified: datetime


@dataclass(frozen=True, slots=True)
class CopyPermissions:
    """The owner and mode of a snapshot copy and of its directory, each None if it is missing."""

    host: str
    path: str
    directory: FileStat | None
    file: FileStat | None


def parse_snapshot_stat(text: str) -> tuple[str, int, int]:
    """Parse `stat -c '%F %s %Y'` into the file type, the size and the modification time."""
    if (match := _STAT_OUTPUT.fullmatch(text)) is None:
        raise ParseError("not kind, size and time")
    return match["kind"], int(match["size"]), int(match["modified"])


def parse_trailer(text: str) -> str:
    """Parse the output of `od -An -tx1` into a hex string, which is empty for an empty file."""
    hex_bytes = " ".join(text.split())
    if (hex_bytes and not _HEX_BYTES.fullmatch(hex_bytes)) or len(hex_bytes) > 3 * TRAILER_BYTES:
        raise ParseError("not at most 32 bytes in hex")
    return hex_bytes.replace(" ", "")


def parse_available_bytes(text: str) -> int:
    """Parse `df -B1 --output=avail` into bytes, ignoring the heading, which is localized."""
    if (match := _DF_OUTPUT.fullmatch(text)) is None:
        raise ParseError("not a heading and a number of bytes")
    return int(match["bytes"])


class SnapshotFiles(Observer):
    """Queries of snapshot files on any host, which is given by its inventory name."""

    def _build_command(self, host: str, command: str, limit: float | None = None) -> HostCommand:
        """Build a command for a host, with sudo unless the host is the bastion."""
        bastion = self.cluster.bastion
        sudo = "" if bastion and host == bastion.name else "sudo -n "
        return HostCommand(host, sudo + command, limit or self.cluster.limits.command)

    @query
    def file_details(self, host: str, path: str) -> Query[SnapshotFile | None]:
        """Return the file's metadata and digests, or None if it does not exist."""
        name, limit = quote_path(path), self.cluster.limits.snapshot_save
        stat, checksum, trailer, body = yield (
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
            parse_stdout(require_success(checksum), parse_sha256sum),
            parse_stdout(require_pipeline_success(body), parse_sha256sum),
        )
        trailer_hex = parse_stdout(require_pipeline_success(trailer), parse_trailer)
        return SnapshotFile(host, path, kind, size, modified, *digests, trailer_hex)

    @query
    def details_at_idle_priority(
        self, paths: Mapping[str, str]
    ) -> Query[dict[str, SnapshotFile | Unknown | None]]:
        """Return the `file_details` of one file on each host, but with an empty `sha256`.

        This is for routine checks, which must not compete with etcd for its disk. It reads each
        file only once.
        """
        queries = {host: or_unknown(self._hash_once(host, path)) for host, path in paths.items()}
        return dict((yield queries))

    def _hash_once(self, host: str, path: str) -> Query[SnapshotFile | None]:
        """Query a file's metadata, the digest of its body and its trailer with one command."""
        name = shlex.quote(f"/{path.lstrip('/')}")
        script = (
            f'stat -c "%F %s %Y" {name} && test -f {name}'
            f" && head -c -{TRAILER_BYTES} {name} | sha256sum"
            f" && tail -c {TRAILER_BYTES} {name} | od -An -tx1"
        )
        command = f"ionice -c 3 nice -n 19 sh -c {shlex.quote(script)}"
        result = yield self._build_command(host, command, self.cluster.limits.snapshot_save)
        if is_file_missing(require_executed(result)):
            return None

        def parse(text: str) -> SnapshotFile:
            stat, _, rest = text.partition("\n")
            body, _, trailer = rest.partition("\n")
            digests = ("", parse_sha256sum(body), parse_trailer(trailer))
            return SnapshotFile(host, path, *parse_snapshot_stat(stat), *digests)

        return parse_stdout(require_pipeline_success(result), parse)

    @query
    def is_archive_intact(self, host: str, path: str) -> Query[bool]:
        """Return whether the snapshot in a ZIP archive unpacks, and matches its trailer.

        Few servers have `unzip`, but `gzip` also reads an archive with one member.
        """
        unpack = f"gzip -cd {shlex.quote(path)}"
        script = (
            f"{unpack} | head -c -{TRAILER_BYTES} | sha256sum"
            f" && {unpack} | tail -c {TRAILER_BYTES} | od -An -tx1"
        )
        command = f"ionice -c 3 nice -n 19 sh -c {shlex.quote(script)}"
        result = yield self._build_command(host, command, self.cluster.limits.snapshot_save)
        output = require_success(result)
        if _DAMAGED_ARCHIVE.search(output.stderr_text):
            return False

        def has_matching_trailer(text: str) -> bool:
            body, _, trailer = text.partition("\n")
            return parse_sha256sum(body) == parse_trailer(trailer)

        # gzip wrongly complains about the length of a ZIP64 member, so a matching hash decides.
        if parse_stdout(output, has_matching_trailer):
            return True
        require_pipeline_success(output)
        return False

    @query
    def on_server(self, node: Node) -> Query[dict[str, StoredFile]]:
        """Return the files in a server's default and configured snapshot directories, by path."""
        script = 'stat -c "%F %s %Y %n" "$1"/server/db/snapshots/* "${2:-/nonexistent}"/*'
        configured, _ = yield self.observer_for(Installation).moved_directories.subquery(node)
        command = f"sudo -n sh -c '{script}' sh {DATA_DIR} {configured}"
        return _read_stored_files((yield self.command_on(node.name, command)))

    @query
    def on_admin_host(self) -> Query[dict[str, StoredFile]]:
        """Return the files in the admin host's directory for copies, by path."""
        directory = self.cluster.operations.get("snapshots", "~/rke2-snapshots")
        command = f"stat -c '%F %s %Y %n' {directory}/*"
        return _read_stored_files((yield self.command_on(self.cluster.admin_host, command)))

    @query
    def free_bytes(self, host: str, path: str) -> Query[int]:
        """Return the bytes available on the file system that contains `path`."""
        result = yield self._build_command(host, f"df -B1 --output=avail {quote_path(path)}")
        return parse_stdout(require_success(result), parse_available_bytes)

    @query
    def permissions(self, host: str, directory: str, name: str) -> Query[CopyPermissions]:
        """Return the owner and mode of a snapshot copy and of its directory."""
        paths = directory, f"{directory}/{name}"
        results = yield [
            self._build_command(host, f"stat -c '%a %U %G %F' {quote_path(path)}") for path in paths
        ]
        return CopyPermissions(host, paths[1], *map(read_file_stat, results))

    @query
    def leftovers_in_tmp(self, node: Node, name_prefix: str) -> Query[tuple[str, ...]]:
        """Return the paths in the node's /tmp whose names start with the snapshot's prefix."""
        command = f"sudo -n find /tmp -maxdepth 2 -name {shlex.quote(f'{name_prefix}*')}"
        result = yield self.command_on(node.name, command)
        return parse_path_list(require_success(result).text)


def _read_stored_files(result: Result) -> dict[str, StoredFile]:
    """Return the regular files in the output of `stat`, by path."""
    output = require_executed(result)
    # The pattern of an empty directory is passed on as it is, and `stat` does not find it.
    if not lacks_only_files(output):
        require_success(output)
    rows = re.findall(r"(?m)^regular (?:empty )?file (\d+) (\d{1,11}) (.+)", output.text)
    return {
        posixpath.normpath(path): StoredFile(int(size), datetime.fromtimestamp(int(modified), UTC))
        for size, modified, path in rows
    }


def is_complete_archive(file: SnapshotFile) -> bool:
    """Return whether the file is a compressed snapshot that ends with a ZIP archive's end record.

    That says nothing about its content, which `SnapshotFiles.is_archive_intact` verifies.
    """
    return file.path.endswith(".zip") and bool(_ZIP_END.search(file.trailer))


def check_snapshot_intact(file: SnapshotFile | None, host: str, path: str) -> Findings:
    """Return findings unless the file is a complete etcd snapshot with a correct checksum."""
    hint = Fix("do not restore it; save and copy another one")
    return tuple(
        Finding(
            f"the snapshot {observed}",
            where=host,
            details=[f"at {excerpt(path)}", *details],
            hint=hint,
        )
        for observed, *details in (_list_snapshot_defects(file) if file else [("does not exist",)])
    )


def _list_snapshot_defects(file: SnapshotFile) -> Iterator[tuple[str, ...]]:
    """Yield a description, followed by its details, for each defect of a snapshot file."""
    if file.path.endswith(".zip"):
        yield (COMPRESSED_MESSAGE,)
    if file.kind != "regular file":
        yield (f"is a {excerpt(file.kind)}, expected a non-empty regular file",)
    elif file.size % PAGE_BYTES != TRAILER_BYTES:
        size = f"{file.size} bytes is not a multiple of {PAGE_BYTES} plus {TRAILER_BYTES}"
        yield "is truncated, or is a database without its hash", size
    elif not file.trailer or file.trailer != file.body_sha256:
        stored, computed = excerpt(file.trailer), excerpt(file.body_sha256)
        yield (
            "is corrupt: its SHA-256 does not match",
            f"it ends with {stored}",
            f"the content hashes to {computed}",
        )


def check_copy_matches(original: SnapshotFile, copy: SnapshotFile) -> Findings:
    """Return a finding unless the snapshot and its copy have the same size and SHA-256."""
    if original.sha256 and original.sha256 == copy.sha256 and original.size == copy.size:
        return ()
    details = [
        f"{file.host}: SHA-256 {excerpt(file.sha256)} of {file.size:,} bytes"
        for file in (original, copy)
    ]
    hint = Fix("copy again and compare before anything else")
    return (
        Finding("the snapshot and its copy differ", where=copy.host, details=details, hint=hint),
    )


def check_copy_is_private(permissions: CopyPermissions) -> Findings:
    """Return a finding unless the copy has mode 0600 in a 0700 directory of the same owner.

    A snapshot contains every Secret.
    """
    directory, file = permissions.directory, permissions.file
    if directory is None or file is None:
        return (
            Finding(
                f"{permissions.path} does not exist",
                where=permissions.host,
                hint=Fix("copy it again"),
            ),
        )
    problems = []
    if directory.kind != "directory" or directory.mode != 0o700:
        problems.append(f"its directory is {directory}, expected 0700 (directory)")
    if file.kind != "regular file" or file.mode != 0o600:
        problems.append(f"it is {file}, expected 0600 (regular file)")
    if directory.user != file.user:
        problems.append(
            f"it belongs to {excerpt(file.user)}, its directory to {excerpt(directory.user)}"
        )
    observed, hint = (
        "the snapshot's copy is not private",
        Fix("`chmod` it, or find out who created it"),
    )
    details = [permissions.path, *problems]
    return (
        (Finding(observed, where=permissions.host, details=details, hint=hint),) if problems else ()
    )


def check_bastion_is_not_server(cluster: Cluster) -> Findings:
    """Return a finding if the bastion, which stores the copy, is also a server."""
    target = require_setting(cluster.bastion, "bastion")
    return tuple(
        Finding(f"{target.name} is {node.name}, a server: a copy there would be lost with it")
        for node in cluster.control_planes
        if target.name == node.name or target.lan_address == node.address
    )


def get_colocation_warning(cluster: Cluster) -> str:
    """Return a warning if the bastion may share the first server's Proxmox node, or else "".

    The runbook prefers to keep the copy on a different Proxmox node.
    """
    source, target = cluster.first_control_plane, require_setting(cluster.bastion, "bastion")
    if not (source.vm and target.vm):
        return "the copy may be on the snapshot's own Proxmox node: `proxmox_node` is not set"
    if source.vm.proxmox_node != target.vm.proxmox_node:
        return ""
    return f"{target.name} keeps the copy and runs on {source.vm.proxmox_node}, like {source.name}"


def check_enough_space(free_bytes: int, needed_bytes: int, host: str, path: str) -> Findings:
    """Return a finding if fewer bytes are free than are needed."""
    observed, expected = f"{path} has {free_bytes:,} bytes free", f"{needed_bytes:,} are needed"
    return (
        ()
        if free_bytes >= needed_bytes
        else (Finding(observed, where=host, expected=expected, hint=Fix("free some disk space")),)
    )


def check_no_snapshot_in_tmp(paths: Iterable[str], host: str) -> Findings:
    """Return a finding if any snapshot files were found in the host's /tmp."""
    observed, leftovers = "a snapshot, which contains every Secret, is in /tmp", ", ".join(paths)
    return (
        (Finding(observed, where=host, details=[excerpt(leftovers)], hint=Fix("remove it")),)
        if leftovers
        else ()
    )
