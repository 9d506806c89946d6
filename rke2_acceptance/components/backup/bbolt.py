"""A read-only reader of bbolt, the B+ tree in which etcd stores its data.

It validates each page that it reads, and reads none twice, so its cost is linear for any input.
Pages that cannot be reached from the root hold deleted data, and are ignored.

The suite reads snapshots itself, because `etcdutl` accepts some files on which etcd cannot start,
knows nothing of the token, and is not on every workstation. The only bbolt library for Python is
unmaintained and opens files for writing.
"""

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple, Protocol

from rke2_acceptance.components.backup.errors import CorruptDatabaseError, UnverifiableError

HEADER_BYTES: Final = 128 * 1024
"""How much of a file's start contains both meta pages, with the largest page size."""

_MAGIC: Final = 0xED0CDAED
_VERSION: Final = 2
_PAGE_SIZES: Final = tuple(1024 << shift for shift in range(7))
_NO_FREELIST: Final = 2**64 - 1
_BRANCH: Final = 1
_LEAF: Final = 2
_FREELIST: Final = 16
# Even a tree with only two children in each branch is flatter than this.
_MAX_DEPTH: Final = 32
# A page holds at most four large values, which etcd limits to 1.5 MiB by default.
_MAX_BYTES_BY_TYPE: Final = {_BRANCH: 2**18, _LEAF: 48 * 2**20, _FREELIST: 48 * 2**20}

_PAGE_HEADER: Final = struct.Struct("<QHHI")
_META: Final = struct.Struct("<III4xQ8xQQQQ")
_BRANCH_ELEMENT: Final = struct.Struct("<IIQ")
_LEAF_ELEMENT: Final = struct.Struct("<IIII")
_BUCKET_HEADER: Final = struct.Struct("<Q8x")
_ELEMENT_BYTES: Final = 16


class RandomAccess(Protocol):
    """Bytes that can be read at any offset."""

    size: int

    def read_at(self, offset: int, length: int) -> bytes:
        """Return `length` bytes, or fewer at the end."""


class Meta(NamedTuple):
    """The content of a meta page."""

    magic: int
    version: int
    page_size: int
    root: int
    freelist: int
    page_count: int
    transaction: int
    checksum: int

    @property
    def database_bytes(self) -> int:
        """Return the size of all pages together."""
        return self.page_size * self.page_count


class Entry(NamedTuple):
    """A key with its value, and the offset of that value in the file."""

    key: bytes
    value: bytes
    offset: int


def find_meta(header: bytes) -> Meta | None:
    """Return the newest valid meta page in the start of a file, or None if there is none."""
    candidates = []
    for offset in (0, *_PAGE_SIZES):
        start = offset + _PAGE_HEADER.size
        fields = header[start : start + _META.size].ljust(_META.size, b"\0")
        meta = Meta(*_META.unpack(fields))
        is_in_place = meta.page_size in _PAGE_SIZES and offset in {0, meta.page_size}
        if meta.magic == _MAGIC and is_in_place and meta.checksum == _fnv1a(fields[:-8]):
            candidates.append(meta)
    return max(candidates, key=lambda meta: meta.transaction, default=None)


def _fnv1a(data: bytes) -> int:
    """Return the 64-bit FNV-1a hash."""
    digest = 0xCBF29CE484222325
    for byte in data:
        digest = (digest ^ byte) * 0x100000001B3 % 2**64
    return digest


class Database:
    """One pass over a database whose file has all the pages that its meta page counts."""

    def __init__(self, file: RandomAccess, meta: Meta) -> None:
        if meta.version != _VERSION:
            raise UnverifiableError(f"the database has the unknown format version {meta.version}")
        self._file = file
        self._meta = meta
        self._is_used = bytearray(meta.page_count)

    def read_buckets(self) -> Iterator[tuple[bytes, Iterator[Entry]]]:
        """Yield the name and the sorted entries of each bucket. etcd does not nest buckets.

        Raises:
            CorruptDatabaseError: A page is invalid. Iterating over the entries can raise this too.
        """
        self._claim_free_pages()
        for bucket in _require_sorted(self._walk(self._meta.root, has_buckets=True)):
            yield bucket.key, _require_sorted(self._read_bucket(bucket))

    def _read_bucket(self, bucket: Entry) -> Iterator[list[Entry]]:
        """Yield the leaves of a bucket. A small bucket has its only leaf inside its value."""
        if len(bucket.value) < _BUCKET_HEADER.size:
            raise CorruptDatabaseError("a bucket has no header")
        (root,) = _BUCKET_HEADER.unpack_from(bucket.value)
        page = bucket.value[_BUCKET_HEADER.size :]
        if root and not page:
            yield from self._walk(root, has_buckets=False)
            return
        if root or len(page) < _PAGE_HEADER.size or _PAGE_HEADER.unpack_from(page)[1] != _LEAF:
            raise CorruptDatabaseError("an inline bucket has no leaf page")
        yield self._parse_leaf(page, bucket.offset + _BUCKET_HEADER.size, has_buckets=False)

    def _walk(self, root: int, *, has_buckets: bool) -> Iterator[list[Entry]]:
        """Yield the leaves of a tree from left to right."""
        pending = [(b"", root, 0)]
        while pending:
            expected_key, number, depth = pending.pop()
            page_type, page = self._read_page(number)
            if page_type == _LEAF:
                offset = number * self._meta.page_size
                entries = self._parse_leaf(page, offset, has_buckets=has_buckets)
                first_key = entries[0].key if entries else None
                yield entries
            elif page_type == _BRANCH and depth < _MAX_DEPTH:
                children = _parse_branch(page, number)
                first_key = children[0][0]
                pending += [(key, child, depth + 1) for key, child in reversed(children)]
            else:
                raise CorruptDatabaseError(f"page {number} does not belong in its tree")
            # With sorted leaves, this proves that a search finds every key.
            if depth and first_key != expected_key:
                raise CorruptDatabaseError(f"page {number} does not start with its parent's key")

    def _read_page(self, number: int) -> tuple[int, bytes]:
        """Return the type of a page, and its content including its overflow pages."""
        page_size = self._meta.page_size
        self._claim(number, 1)
        page = self._file.read_at(number * page_size, page_size)
        stored_number, page_type, _, overflow = _PAGE_HEADER.unpack_from(page)
        length = (1 + overflow) * page_size
        if stored_number != number or length > _MAX_BYTES_BY_TYPE.get(page_type, 0):
            problem = "has an invalid header" if any(page) else "contains only zeros"
            raise CorruptDatabaseError(f"page {number} {problem}")
        if overflow:
            self._claim(number + 1, overflow)
            page = self._file.read_at(number * page_size, length)
        return page_type, page

    def _claim(self, first: int, count: int) -> None:
        """Mark pages as used, and raise if one does not exist or is used already."""
        end = first + count
        if first < 2 or end > len(self._is_used):
            raise CorruptDatabaseError(f"page {end - 1} is referenced, but is not a data page")
        if (used := self._is_used.find(1, first, end)) >= 0:
            raise CorruptDatabaseError(f"page {used} is referenced twice")
        self._is_used[first:end] = b"\1" * count

    def _claim_free_pages(self) -> None:
        """Mark the free pages, if the database lists them, so that no tree can use one."""
        if self._meta.freelist == _NO_FREELIST:
            return
        page_type, page = self._read_page(self._meta.freelist)
        count = _PAGE_HEADER.unpack_from(page)[2]
        start = _PAGE_HEADER.size
        if count == 0xFFFF:
            (count,) = struct.unpack_from("<Q", page, start)
            start += 8
        if page_type != _FREELIST or start + 8 * count > len(page):
            raise CorruptDatabaseError("the list of free pages is invalid")
        for (number,) in struct.iter_unpack("<Q", page[start : start + 8 * count]):
            self._claim(number, 1)

    def _parse_leaf(self, page: bytes, offset: int, *, has_buckets: bool) -> list[Entry]:
        """Return the entries of the leaf page that is at this offset of the file."""
        number = offset // self._meta.page_size
        table = _get_element_table(page, number)
        element = _PAGE_HEADER.size
        start = element + len(table)
        entries = []
        for flags, position, key_size, value_size in _LEAF_ELEMENT.iter_unpack(table):
            middle = start + key_size
            end = middle + value_size
            # bbolt leaves no gaps, so this also finds a damaged count or size.
            if flags != has_buckets or element + position != start or end > len(page):
                raise CorruptDatabaseError(f"page {number} has an invalid element")
            entries.append(Entry(page[start:middle], page[middle:end], offset + middle))
            element += _ELEMENT_BYTES
            start = end
        return entries


def _parse_branch(page: bytes, number: int) -> list[tuple[bytes, int]]:
    """Return the first key and the page number of each child of a branch page."""
    table = _get_element_table(page, number)
    element = _PAGE_HEADER.size
    start = element + len(table)
    children = []
    for position, key_size, child in _BRANCH_ELEMENT.iter_unpack(table):
        end = start + key_size
        if element + position != start or end > len(page):
            raise CorruptDatabaseError(f"page {number} has an invalid element")
        children.append((page[start:end], child))
        element += _ELEMENT_BYTES
        start = end
    if not children:
        raise CorruptDatabaseError(f"page {number} is a branch without children")
    return children


def _get_element_table(page: bytes, number: int) -> bytes:
    """Return the part of a page that locates its keys."""
    end = _PAGE_HEADER.size + _PAGE_HEADER.unpack_from(page)[2] * _ELEMENT_BYTES
    if end > len(page):
        raise CorruptDatabaseError(f"page {number} counts more elements than it can hold")
    return page[_PAGE_HEADER.size : end]


def _require_sorted(leaves: Iterator[list[Entry]]) -> Iterator[Entry]:
    """Yield the entries of the leaves, and raise unless their keys ascend."""
    previous = b""
    for leaf in leaves:
        for entry in leaf:
            if entry.key <= previous:
                raise CorruptDatabaseError(f"the key before byte {entry.offset} is out of order")
            previous = entry.key
            yield entry
