"""Writes a database in etcd's real file format, and reads back what it wrote.

It shares no code with the suite's reader, so that each of them tests the other.
"""

import hashlib
import struct
from collections.abc import Iterator, Mapping, Sequence
from itertools import count

type Entries = Sequence[tuple[bytes, bytes]]

PAGE_BYTES = 4096
_PAGE_HEADER = struct.Struct("<QHHI")
_ELEMENT_BYTES = 16
_BRANCH = 1
_LEAF = 2
_META = 4
_ENTRIES_PER_LEAF = 32


def encode_message(fields: Mapping[int, int | bytes]) -> bytes:
    """Return a protobuf message with these integers and strings."""
    parts = []
    for number, value in fields.items():
        if isinstance(value, int):
            parts += [_encode_varint(number << 3), _encode_varint(value)]
        else:
            parts += [_encode_varint(number << 3 | 2), _encode_varint(len(value)), value]
    return b"".join(parts)


def _encode_varint(value: int) -> bytes:
    """Return a number in protobuf's encoding, which has seven bits in each byte."""
    if value < 0x80:
        return bytes([value])
    return bytes([value & 0x7F | 0x80]) + _encode_varint(value >> 7)


def build_record(revision: int, key: str, value: bytes | None) -> tuple[bytes, bytes]:
    """Return the entry of etcd's history that writes a key, or deletes it if the value is None."""
    position = struct.pack(">QcQ", revision, b"_", 0)
    if value is None:
        return position + b"t", encode_message({1: key.encode()})
    return position, encode_message({1: key.encode(), 2: revision, 3: revision, 4: 1, 5: value})


def build_buckets(records: Entries, etcd_version: str) -> dict[bytes, Entries]:
    """Return the buckets of a database with this history."""
    cluster_version = f"{etcd_version.rpartition('.')[0]}.0"
    return {
        b"cluster": [(b"clusterVersion", cluster_version.encode())],
        b"key": records,
        b"members": [],
        b"members_removed": [],
        b"meta": [],
    }


def write_snapshot(buckets: Mapping[bytes, Entries], min_pages: int = 0) -> bytes:
    """Return a database with these buckets, followed by its SHA-256."""
    file = bytearray(2 * PAGE_BYTES)
    roots = [
        (name, struct.pack("<QQ", _add_tree(file, sorted(entries)), 0))
        for name, entries in sorted(buckets.items())
    ]
    root = _add_leaf(file, roots, flags=1)
    page_count = max(len(file) // PAGE_BYTES, min_pages)
    for number in (0, 1):
        page = build_meta_page(number, root, page_count)
        file[number * PAGE_BYTES : (number + 1) * PAGE_BYTES] = page
    file += bytes(page_count * PAGE_BYTES - len(file))
    file += hashlib.sha256(file).digest()
    return bytes(file)


def build_meta_page(number: int, root: int, page_count: int, version: int = 2) -> bytes:
    """Return page 0 or 1 of a database without a list of free pages."""
    fields = struct.pack(
        "<III4xQ8xqQQ", 0xED0CDAED, version, PAGE_BYTES, root, -1, page_count, 2 - number
    )
    checksum = 0xCBF29CE484222325
    for byte in fields:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    page = _PAGE_HEADER.pack(number, _META, 0, 0) + fields + struct.pack("<Q", checksum)
    return page.ljust(PAGE_BYTES, b"\0")


def _add_tree(file: bytearray, entries: Entries) -> int:
    """Append leaves and, if there are several, a branch above them. Return the root's number."""
    if len(entries) <= _ENTRIES_PER_LEAF:
        return _add_leaf(file, entries)
    starts = range(0, len(entries), _ENTRIES_PER_LEAF)
    table = bytearray()
    keys = bytearray()
    for start in starts:
        key = entries[start][0]
        child = _add_leaf(file, entries[start : start + _ENTRIES_PER_LEAF])
        position = len(starts) * _ELEMENT_BYTES - len(table) + len(keys)
        table += struct.pack("<IIQ", position, len(key), child)
        keys += key
    return _add_page(file, _BRANCH, len(starts), table + keys)


def _add_leaf(file: bytearray, entries: Entries, flags: int = 0) -> int:
    """Append a leaf page, and return its number."""
    table = bytearray()
    data = bytearray()
    for key, value in entries:
        position = len(entries) * _ELEMENT_BYTES - len(table) + len(data)
        table += struct.pack("<IIII", flags, position, len(key), len(value))
        data += key + value
    return _add_page(file, _LEAF, len(entries), table + data)


def _add_page(file: bytearray, page_type: int, elements: int, content: bytearray) -> int:
    """Append a page with as many overflow pages as it needs, and return its number."""
    number = len(file) // PAGE_BYTES
    overflow = (_PAGE_HEADER.size + len(content) - 1) // PAGE_BYTES
    page = _PAGE_HEADER.pack(number, page_type, elements, overflow) + content
    file += page.ljust((1 + overflow) * PAGE_BYTES, b"\0")
    return number


def read_values(body: bytes) -> Iterator[bytes]:
    """Yield the values in the history of a database from `write_snapshot`, oldest first."""
    offset = 0
    while offset < len(body):
        _, page_type, elements, overflow = _PAGE_HEADER.unpack_from(body, offset)
        for index in range(elements if page_type == _LEAF else 0):
            element = offset + _PAGE_HEADER.size + index * _ELEMENT_BYTES
            _, position, key_size, value_size = struct.unpack_from("<IIII", body, element)
            start = element + position + key_size
            is_revision = key_size == 17
            if is_revision:
                yield _get_value(body[start : start + value_size])
        offset += (1 + overflow) * PAGE_BYTES


def _get_value(record: bytes) -> bytes:
    """Return field 5 of a record, which is its last."""
    position = 0
    while True:
        field, wire_type = divmod(record[position], 8)
        number = 0
        for shift in count(0, 7):
            position += 1
            number |= (record[position] & 0x7F) << shift
            if record[position] < 0x80:
                break
        if field == 5:
            return record[position + 1 :]
        position += 1 + (number if wire_type else 0)
