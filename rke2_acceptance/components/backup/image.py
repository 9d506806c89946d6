"""Receives a snapshot from a file, a stream or a ZIP archive, and checks its SHA-256 trailer."""

import hashlib
import io
import os
import stat
import struct
import tarfile
import zipfile
import zlib
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, replace
from typing import IO, BinaryIO, Final

from rke2_acceptance.components.backup.bbolt import HEADER_BYTES, Meta, RandomAccess, find_meta
from rke2_acceptance.components.backup.errors import SnapshotError, UnverifiableError
from rke2_acceptance.components.backup.storage import EncryptedSpool, RegularFile

type Progress = Callable[[str, int, int], object]
"""Is called with an activity, how much of it is done, and its total, which is 0 if unknown."""
type Download = Callable[[Callable[[bytes], None]], object]
"""Passes all bytes of a snapshot, in pieces, to the function that it is called with."""

MAX_BYTES: Final = 32 * 2**30
"""The largest snapshot that is read, which is four times what etcd recommends as its quota."""
_MAX_UNUSED_BYTES: Final = 64 * 2**20
_MAX_COMPRESSION_RATIO: Final = 200
_ALWAYS_UNPACKED_BYTES: Final = 128 * 2**20
_CHUNK_BYTES: Final = 2**18
_TRAILER_BYTES: Final = hashlib.sha256().digest_size
_ZIP_MAGIC: Final = (b"PK\3\4", b"PK\5\6")
_TAR_MAGIC_OFFSET: Final = 257
_OTHER_FORMATS: Final = {
    b"\x1f\x8b": "gzip data",
    b"\x28\xb5\x2f\xfd": "zstd data",
    b"\xfd7zXZ": "xz data",
    b"age-encryption": "a file that is encrypted with age",
    b"SQLite format": "an SQLite database",
    b"PK": "an archive inside an archive",
    b"<": "XML or HTML, such as the error page of a download",
}
_SEE_MANUAL: Final = 'See "Going back to the saved state" in docs/restoring.md.'
_COPY_AGAIN: Final = "Do not restore this file. Copy the snapshot again, or verify another one."


@dataclass(frozen=True, slots=True)
class FileDigest:
    """The size and the SHA-256 of the unpacked snapshot, and the archive's if it came in one."""

    size: int
    sha256: str
    archive_sha256: str = ""

    @property
    def stored_sha256(self) -> str:
        """Return what `sha256sum` prints for the file as it is stored."""
        return self.archive_sha256 or self.sha256


@dataclass(frozen=True, slots=True)
class Image:
    """An unpacked snapshot whose trailer matches."""

    file: RandomAccess
    meta: Meta
    digest: FileDigest


def open_image(source: BinaryIO | Download, stack: ExitStack, progress: Progress) -> Image:
    """Return the unpacked snapshot, which is readable until the stack is closed.

    Raises:
        SnapshotError: It is not a snapshot, or is incomplete or damaged.
    """
    file: RandomAccess
    if not callable(source) and stat.S_ISREG(os.fstat(source.fileno()).st_mode):
        file = RegularFile(source)
        receiver = _Receiver(None, "reading", progress)
    else:
        file = spool = stack.enter_context(closing(EncryptedSpool()))
        receiver = _Receiver(spool, "receiving", progress)
    if callable(source):
        source(receiver.add)
    else:
        receiver.add_all(source)
    if not receiver.header.startswith(_ZIP_MAGIC):
        return receiver.finish(file)
    image = _unpack(file, stack.enter_context(closing(EncryptedSpool())), progress)
    return replace(image, digest=replace(image.digest, archive_sha256=receiver.compute_sha256()))


def open_database(download: Download, stack: ExitStack) -> Image:
    """Return a copy of etcd's own file, which has no hash, or raise `SnapshotError`."""
    spool = stack.enter_context(closing(EncryptedSpool()))

    def append(chunk: bytes) -> None:
        if spool.size > MAX_BYTES:
            raise UnverifiableError(f"the database exceeds the limit of {MAX_BYTES >> 30} GiB")
        spool.append(chunk)

    download(append)
    meta = _require_meta(spool.read_at(0, HEADER_BYTES))
    if spool.size < meta.database_bytes:
        raise SnapshotError("the database is truncated")
    return Image(spool, meta, FileDigest(spool.size, ""))


class _Receiver:
    """Hashes a file as it arrives, and refuses it as soon as it cannot be a snapshot."""

    def __init__(self, spool: EncryptedSpool | None, activity: str, progress: Progress) -> None:
        self.header = b""
        self._spool = spool
        self._activity = activity
        self._progress = progress
        self._body_hash = hashlib.sha256()
        self._trailer = b""
        self._size = 0
        self._expected_size = 0

    def add_all(self, stream: IO[bytes]) -> None:
        """Take the rest of a stream."""
        while chunk := stream.read(_CHUNK_BYTES):
            self.add(chunk)

    def add(self, chunk: bytes) -> None:
        """Take the next piece of the file."""
        if len(self.header) < HEADER_BYTES:
            self.header += chunk
            if len(self.header) >= HEADER_BYTES and not self.header.startswith(_ZIP_MAGIC):
                self._expected_size = _require_meta(self.header).database_bytes + _TRAILER_BYTES
        self._size += len(chunk)
        if max(self._size, self._expected_size) > MAX_BYTES:
            raise UnverifiableError(f"the snapshot exceeds the limit of {MAX_BYTES >> 30} GiB")
        if self._expected_size and self._size > self._expected_size + _MAX_UNUSED_BYTES:
            raise SnapshotError("the file goes on far beyond its database", fix=_COPY_AGAIN)
        unhashed = self._trailer + chunk
        self._body_hash.update(memoryview(unhashed)[:-_TRAILER_BYTES])
        self._trailer = unhashed[-_TRAILER_BYTES:]
        if self._spool:
            self._spool.append(chunk)
        self._progress(f"{self._activity} bytes", self._size, self._expected_size)

    def compute_sha256(self) -> str:
        """Return the digest of everything that has arrived."""
        digest = self._body_hash.copy()
        digest.update(self._trailer)
        return digest.hexdigest()

    def finish(self, file: RandomAccess) -> Image:
        """Return the image, or raise unless a whole database and its hash have arrived."""
        meta = _require_meta(self.header)
        expected = meta.database_bytes + _TRAILER_BYTES
        sizes = f"it has {self._size:,} bytes, expected {expected:,}"
        if self._size >= meta.database_bytes and self._size % meta.page_size == 0:
            observed = "the file is a database without a hash, which RKE2 does not restore"
            raise SnapshotError(
                observed,
                "it may be a copy of etcd's own file, member/snap/db",
                fix=f"Use a snapshot, or if there is none, make this file into one. {_SEE_MANUAL}",
            )
        if self._size < expected:
            raise SnapshotError("the file is truncated", sizes, fix=_COPY_AGAIN)
        if self._size % meta.page_size != _TRAILER_BYTES:
            raise SnapshotError("bytes have been added to the file", sizes, fix=_COPY_AGAIN)
        if self._trailer != self._body_hash.digest():
            observed = "the file is corrupt: the SHA-256 hash at its end does not match its content"
            raise SnapshotError(observed, fix=_COPY_AGAIN)
        return Image(file, meta, FileDigest(self._size, self.compute_sha256()))


def _require_meta(header: bytes) -> Meta:
    """Return the database's meta page, or raise an error that says what the file is instead."""
    if meta := find_meta(header):
        return meta
    if not header:
        raise SnapshotError("the file is empty", fix=_COPY_AGAIN)
    if header[_TAR_MAGIC_OFFSET:].startswith(b"ustar"):
        raise _describe_tar(header)
    for magic, description in _OTHER_FORMATS.items():
        if header.startswith(magic):
            raise SnapshotError(
                f"the file is not an etcd snapshot: it looks like {description}",
                fix="If a snapshot is inside, unpack or decrypt it, and verify the result.",
            )
    raise SnapshotError("the file is not an etcd snapshot, or its header is destroyed")


def _describe_tar(header: bytes) -> SnapshotError:
    """Return the error for a tar archive, which may be what a restore has saved."""
    name = ""
    with (
        suppress(tarfile.TarError, ValueError, OverflowError),
        tarfile.open(fileobj=io.BytesIO(header[:HEADER_BYTES]), mode="r:") as archive,
    ):
        name = next((member.name for member in archive), "")
    if name.partition("/")[0] == "etcd":
        return SnapshotError(
            "the file is a tar archive of a server's etcd directory, and not a snapshot",
            "a restore saves this when etcd has no quorum",
            fix=f"Keep it: its database can be made into a snapshot. {_SEE_MANUAL}",
        )
    if name.startswith("before-restore-"):
        return SnapshotError(
            "the file is a tar archive with the snapshot that was saved before a restore",
            fix=f"Unpack it with `tar -xvf`, and name the file that was inside. {_SEE_MANUAL}",
        )
    return SnapshotError(
        "the file is not an etcd snapshot: it looks like a tar archive",
        fix="If a snapshot is inside, unpack it, and verify the result.",
    )


def _unpack(file: RandomAccess, spool: EncryptedSpool, progress: Progress) -> Image:
    """Return the snapshot in a ZIP archive."""
    receiver = _Receiver(spool, "unpacking", progress)
    try:
        with zipfile.ZipFile(_ArchiveReader(file)) as archive:
            member = _require_one_member(archive, file.size)
            with archive.open(member) as stream:
                receiver.add_all(stream)
    except zipfile.BadZipFile, zlib.error, struct.error, EOFError, RuntimeError, ValueError:
        raise SnapshotError("the ZIP archive is truncated or damaged", fix=_COPY_AGAIN) from None
    image = receiver.finish(spool)
    # Python accepts a member that is shorter than the archive says, but Go does not.
    if spool.size != member.file_size:
        raise SnapshotError("the ZIP archive states a wrong size", fix=_COPY_AGAIN)
    return image


def _require_one_member(archive: zipfile.ZipFile, archive_size: int) -> zipfile.ZipInfo:
    """Return the archive's only member, or raise if RKE2 or the suite would not unpack it."""
    fix = "If you trust the archive, unpack the snapshot yourself, and verify the result."
    members = archive.infolist()
    if len(members) != 1:
        observed = f"the ZIP archive has {len(members)} members, but RKE2 requires exactly one"
        raise SnapshotError(observed, fix=fix)
    member = members[0]
    is_encrypted = member.flag_bits & 1
    if is_encrypted or member.compress_type not in {zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED}:
        observed = "the ZIP archive is encrypted or compressed in a way that RKE2 cannot read"
        raise SnapshotError(observed, fix=fix)
    if member.file_size > max(_ALWAYS_UNPACKED_BYTES, _MAX_COMPRESSION_RATIO * archive_size):
        raise SnapshotError(
            f"the ZIP archive would unpack to {member.file_size:,} bytes, like a zip bomb",
            f"the limit is {_MAX_COMPRESSION_RATIO} times the archive's size",
            fix=fix,
        )
    return member


class _ArchiveReader(io.RawIOBase):
    """The file object for `zipfile`, which would otherwise load a directory of any size."""

    def __init__(self, file: RandomAccess) -> None:
        self._file = file
        self._position = 0

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        origins = {os.SEEK_SET: 0, os.SEEK_CUR: self._position, os.SEEK_END: self._file.size}
        self._position = min(max(origins[whence] + offset, 0), self._file.size)
        return self._position

    def read(self, size: int = -1) -> bytes:
        if size > _CHUNK_BYTES:
            raise SnapshotError("the directory of the ZIP archive is too large for one member")
        data = self._file.read_at(self._position, _CHUNK_BYTES if size < 0 else size)
        self._position += len(data)
        return data
