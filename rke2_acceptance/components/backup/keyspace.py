"""Reads etcd's buckets: the current value of each key, the alarms and the version."""

import json
import re
import struct
from collections.abc import Iterator, Mapping
from typing import Final

from rke2_acceptance.components.backup.bbolt import Database
from rke2_acceptance.components.backup.errors import CorruptDatabaseError
from rke2_acceptance.components.backup.protobuf import get_integer, split_message
lazy from rke2_acceptance.components.backup.bbolt import Entry
lazy from rke2_acceptance.components.backup.image import Image, Progress

ENCRYPTED_PREFIX: Final = b"k8s:enc:"

_REQUIRED_BUCKETS: Final = {b"key", b"meta", b"members", b"members_removed", b"cluster"}
_ALARM_NAMES: Final = {1: "NOSPACE", 2: "CORRUPT"}
_REVISION: Final = re.compile(rb"([\0-\x7f].{7})_[\0-\x7f].{7}(t?)", re.DOTALL)
_VERSION: Final = re.compile(rb"3\.\d{1,2}\.\d{1,3}")
_INTEGER: Final = re.compile(rb".{8}", re.DOTALL)
_MEMBER_ID: Final = re.compile(rb"[0-9a-f]{1,16}")
# etcd panics at its start if one of these values has another form.
_FORMS: Final = {
    (b"auth", b"authRevision"): _INTEGER,
    (b"cluster", b"clusterVersion"): _VERSION,
    (b"meta", b"consistent_index"): _INTEGER,
    (b"meta", b"finishedCompactRev"): _REVISION,
    (b"meta", b"scheduledCompactRev"): _REVISION,
    (b"meta", b"storageVersion"): _VERSION,
    (b"meta", b"term"): _INTEGER,
}
# The fields of etcd's message KeyValue.
_NAME_FIELD: Final = 1
_REVISION_FIELD: Final = 3
_VALUE_FIELD: Final = 5
_INTEGER_FIELDS: Final = frozenset({2, 3, 4, 6})
# A revision, an offset and a length need less than half the memory of a tuple when packed.
_LOCATION: Final = struct.Struct("<QQI")
_RECORDS_PER_REPORT: Final = 1024


class Keyspace(Mapping[str, int]):
    """The keys that exist in a snapshot, each with the revision of its last change.

    Creating it validates the whole database. Values stay in the file until they are read.

    Attributes:
        revision: The revision at which the snapshot was taken.
        etcd_version: The minor version of the etcd cluster, such as `3.6`.
        alarms: The names of the alarms that are set.
        encrypted_keys: The keys whose values the API server has encrypted.
        members: The JSON document of each member.
    """

    def __init__(self, image: Image, progress: Progress) -> None:
        self.revision = 0
        self.etcd_version = ""
        self.alarms: set[str] = set()
        self.encrypted_keys: set[str] = set()
        self.members: list[bytes] = []
        self._file = image.file
        self._locations: dict[str, bytes] = {}
        missing = set(_REQUIRED_BUCKETS)
        for bucket, entries in Database(image.file, image.meta).read_buckets():
            missing.discard(bucket)
            for count, entry in enumerate(entries, 1):
                try:
                    if bucket == b"key":
                        self._apply_change(entry)
                    else:
                        self._read_setting(bucket, entry)
                except ValueError, RecursionError:
                    problem = f"the record at byte {entry.offset} is invalid"
                    raise CorruptDatabaseError(problem) from None
                if count % _RECORDS_PER_REPORT == 0:
                    progress("checking records", count, 0)
        if missing:
            raise CorruptDatabaseError(f"etcd's bucket `{min(missing).decode()}` is missing")

    def __getitem__(self, key: str) -> int:
        revision: int = _LOCATION.unpack(self._locations[key])[0]
        return revision

    def __iter__(self) -> Iterator[str]:
        return iter(self._locations)

    def __len__(self) -> int:
        return len(self._locations)

    def list_keys(self, prefix: str) -> list[str]:
        """Return the keys that start with the prefix, in order."""
        return sorted([key for key in self._locations if key.startswith(prefix)])

    def read(self, key: str) -> bytes:
        """Return the value of a key. The image must still be open."""
        _, offset, length = _LOCATION.unpack(self._locations[key])
        return self._file.read_at(offset, length)

    def _apply_change(self, entry: Entry) -> None:
        """Apply a record of the history, which writes or deletes a key, or raise `ValueError`."""
        match = _REVISION.fullmatch(entry.key)
        if match is None:
            raise ValueError("its key is not a revision")
        self.revision = int.from_bytes(match[1])
        record = entry.value
        if not record:
            # `etcdutl snapshot restore --bump-revision` leaves an empty record.
            return
        integers, spans = split_message(record)
        if _NAME_FIELD not in spans or _NAME_FIELD in integers or _VALUE_FIELD in integers:
            raise ValueError("its name or its value is not a string")
        key = record[spans[_NAME_FIELD]].decode(errors="backslashreplace")
        self.encrypted_keys.discard(key)
        is_deletion = match[2]
        if is_deletion:
            self._locations.pop(key, None)
            return
        if integers.get(_REVISION_FIELD) != self.revision or not _INTEGER_FIELDS.isdisjoint(spans):
            raise ValueError("it states another revision than its key")
        value = spans.get(_VALUE_FIELD) or slice(0, 0)
        length = value.stop - value.start
        self._locations[key] = _LOCATION.pack(self.revision, entry.offset + value.start, length)
        if record.startswith(ENCRYPTED_PREFIX, value.start):
            self.encrypted_keys.add(key)

    def _read_setting(self, bucket: bytes, entry: Entry) -> None:
        """Read an entry of etcd's own state, or raise `ValueError`. Unknown ones are ignored."""
        form = _FORMS.get((bucket, entry.key))
        if form and not form.fullmatch(entry.value):
            raise ValueError("its value has the wrong form")
        if bucket in {b"members", b"members_removed"} and not _MEMBER_ID.fullmatch(entry.key):
            raise ValueError("its key is not a member's ID")
        match bucket, entry.key:
            case b"alarm", _:
                self.alarms.add(_ALARM_NAMES.get(get_integer(entry.key, 2), "unnamed"))
            case b"cluster", b"clusterVersion":
                self.etcd_version = entry.value.decode().rpartition(".")[0]
            case b"meta", b"finishedCompactRev":
                self.revision = max(self.revision, int.from_bytes(entry.value[:8]))
            case b"members", _:
                json.loads(entry.value)
                self.members.append(entry.value)
            case (b"meta", b"confState") | (b"cluster", b"downgrade"):
                json.loads(entry.value)
            case b"lease", _:
                integers, _ = split_message(entry.value)
                if integers.get(1) != int.from_bytes(entry.key) or 2 not in integers:
                    raise ValueError("the lease lacks its ID or its lifetime")
