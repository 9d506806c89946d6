"""Reads the database of an etcd member on a server, and makes a snapshot of it without etcd."""

import hashlib
import shlex
from dataclasses import dataclass
from typing import BinaryIO, Final

from msgspec import field

from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError, require_success
from rke2_acceptance.components.backup.bbolt import HEADER_BYTES, Database, find_meta
from rke2_acceptance.components.backup.errors import SnapshotError, UnverifiableError
from rke2_acceptance.components.backup.image import MAX_BYTES
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.components.backup.bbolt import Meta, RandomAccess
lazy from rke2_acceptance.components.backup.image import Download, Progress

_INDEX_BYTES: Final = 8
# An intact database needs fewer than ten reads, and each one is a round trip.
_MAX_READS: Final = 40


class RecordedMember(JsonModel, frozen=True):
    """An entry of etcd's bucket `members`, or of the same list at its peer port."""

    id: int
    name: str = ""
    is_learner: bool = False
    peer_urls: tuple[str, ...] = field(default=(), name="peerURLs")


@dataclass(frozen=True, slots=True)
class DatabasePosition:
    """How far a member has come in its cluster's log.

    Attributes:
        index: etcd's `consistent_index`, which is the last entry of the log that it has applied.
        members: The members of its cluster at that entry.
        meta: The database's meta page, which changes with every write to the file.
    """

    index: int
    members: tuple[RecordedMember, ...]
    meta: Meta

    def is_same_cluster(self, other: DatabasePosition) -> bool:
        """Return whether the two have a member in common, so that their indexes are comparable.

        A reset can keep the ids of the cluster and of a member, but gives that member a new name.
        A database from before that reset can have a higher index than the present one.
        """
        members = {(member.id, member.name) for member in self.members}
        return any((member.id, member.name) in members for member in other.members)


class RemoteFile:
    """A file on a host, of which only the requested parts are downloaded."""

    size = MAX_BYTES

    def __init__(self, cluster: Cluster, client: BatchClient, host: str, path: str) -> None:
        self._cluster = cluster
        self._client = client
        self._host = host
        self._path = path
        self._read_count = 0

    def read_at(self, offset: int, length: int) -> bytes:
        """Return `length` bytes, or fewer at the end, or raise `InconclusiveError`."""
        self._read_count += 1
        if self._read_count > _MAX_READS:
            raise SnapshotError("its list of members has too many pages")
        command = (
            f"sudo -n dd if={shlex.quote(self._path)} bs={length} skip={offset} count=1 "
            "iflag=skip_bytes status=none"
        )
        request = HostCommand(self._host, command, self._cluster.limits.command, secret=True)
        content = bytearray()

        def append(chunk: bytes) -> None:
            content.extend(chunk[: length - len(content)])

        require_success(self._client.download(request, append))
        if offset and len(content) < length:
            raise SnapshotError("the database is truncated")
        return bytes(content)


def read_position(file: RandomAccess) -> DatabasePosition:
    """Return the position of a database from a few of its pages, or raise `SnapshotError`."""
    meta = find_meta(file.read_at(0, HEADER_BYTES))
    if meta is None:
        raise SnapshotError("the file is not a database of etcd, or its header is destroyed")
    if meta.database_bytes > MAX_BYTES:
        raise UnverifiableError(f"the database exceeds the limit of {MAX_BYTES >> 30} GiB")
    index = b""
    members: tuple[RecordedMember, ...] = ()
    for bucket, entries in Database(file, meta).read_buckets():
        if bucket == b"meta":
            index = {entry.key: entry.value for entry in entries}.get(b"consistent_index", b"")
        elif bucket == b"members":
            members = tuple(_parse_member(entry.value) for entry in entries)
    if len(index) != _INDEX_BYTES or not members:
        raise SnapshotError("the database lacks its consistent_index or its list of members")
    return DatabasePosition(int.from_bytes(index), members, meta)


def _parse_member(value: bytes) -> RecordedMember:
    """Parse an entry of the bucket `members`, or raise `SnapshotError`."""
    try:
        return as_json(RecordedMember)(value.decode())
    except ValueError, ParseError:
        raise SnapshotError("the database has an invalid record of a member") from None


def write_snapshot(download: Download, meta: Meta, target: BinaryIO, progress: Progress) -> str:
    """Write the pages of a database and then their hash, and return the SHA-256 of all that.

    Like etcd's own snapshots, it leaves out the unused end of the file.
    """
    digest = hashlib.sha256()
    remaining = meta.database_bytes

    def append(chunk: bytes) -> None:
        nonlocal remaining
        pages = chunk[:remaining]
        target.write(pages)
        digest.update(pages)
        remaining -= len(pages)
        progress("receiving bytes", meta.database_bytes - remaining, meta.database_bytes)

    download(append)
    if remaining:
        raise SnapshotError("the database is truncated")
    trailer = digest.digest()
    target.write(trailer)
    digest.update(trailer)
    return digest.hexdigest()
