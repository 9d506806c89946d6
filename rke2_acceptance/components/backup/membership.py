"""Reads which machines a cluster has from a snapshot, or from a copy of etcd's own database.

This needs no token, because neither Node objects nor etcd's members are encrypted.
"""

from __future__ import annotations

import json
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec import field

from rke2_acceptance.components.backup.contents import REGISTRY, describe_contents, get_protobuf
from rke2_acceptance.components.backup.errors import SnapshotError
from rke2_acceptance.components.backup.image import open_database, open_image
from rke2_acceptance.components.backup.keyspace import Keyspace
from rke2_acceptance.components.backup.protobuf import get_bytes, list_bytes
from rke2_acceptance.components.backup.verify import ignore_progress
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube.model import decode
from rke2_acceptance.queries.kube.nodes import RegisteredNode
from rke2_acceptance.queries.results import ParseError
from rke2_acceptance.queries.secrets import without_traceback

if TYPE_CHECKING:
    from rke2_acceptance.components.backup.image import Download, Image

_UNREADABLE: Final = (SnapshotError, InconclusiveError, OSError)
# These are paths of protobuf field numbers.
_NAME: Final = (2, 1, 1)
_LABELS: Final = (2, 1, 11)
_ANNOTATIONS: Final = (2, 1, 12)
_ADDRESSES: Final = (2, 3, 5)
_MACHINE_ID: Final = (2, 3, 7, 1)
_OPERATING_SYSTEM: Final = (2, 3, 7, 9)


class StoredMember(JsonModel, frozen=True):
    """A member as etcd stores it, and as its peer port lists it."""

    peer_urls: tuple[str, ...] = field(name="peerURLs")
    name: str = ""


@dataclass(frozen=True, slots=True)
class Membership:
    """The UID of kube-system, the Nodes and the etcd members in a database. All are untrusted."""

    uid: str = ""
    nodes: tuple[RegisteredNode, ...] = ()
    members: tuple[StoredMember, ...] = ()


@without_traceback
def read_snapshot_membership(source: Path | Download) -> Membership:
    """Return the machines in a snapshot, or none if it cannot be read."""
    with suppress(*_UNREADABLE), ExitStack() as stack:
        stream = stack.enter_context(source.open("rb")) if isinstance(source, Path) else source
        return _read_membership(open_image(stream, stack, ignore_progress))
    return Membership()


@without_traceback
def read_database_membership(download: Download) -> Membership:
    """Return the machines in etcd's file `member/snap/db`, or none if it cannot be read."""
    with suppress(*_UNREADABLE), ExitStack() as stack:
        return _read_membership(open_database(download, stack))
    return Membership()


def _read_membership(image: Image) -> Membership:
    """Return the machines in an open database, without those whose records cannot be parsed."""
    keyspace = Keyspace(image, ignore_progress)
    nodes = []
    for key in keyspace.list_keys(f"{REGISTRY}minions/"):
        with suppress(ValueError, ParseError):
            nodes.append(parse_stored_node(keyspace.read(key)))
    members = []
    for value in keyspace.members:
        with suppress(ValueError, ParseError):
            members.append(as_json(StoredMember)(value.decode()))
    return Membership(describe_contents(keyspace).kube_system_uid, tuple(nodes), tuple(members))


def parse_stored_node(value: bytes) -> RegisteredNode:
    """Parse a stored Node. From protobuf, only the fields that discovery needs are read."""
    message = get_protobuf(value)
    if not message:
        return decode(value.decode(), RegisteredNode)

    def list_pairs(path: tuple[int, ...]) -> list[tuple[str, str]]:
        entries = list_bytes(message, *path)
        return [(get_bytes(entry, 1).decode(), get_bytes(entry, 2).decode()) for entry in entries]

    metadata = {
        "name": get_bytes(message, *_NAME).decode(),
        "labels": dict(list_pairs(_LABELS)),
        "annotations": dict(list_pairs(_ANNOTATIONS)),
    }
    status = {
        "addresses": [{"type": kind, "address": text} for kind, text in list_pairs(_ADDRESSES)],
        "nodeInfo": {
            "machineID": get_bytes(message, *_MACHINE_ID).decode(),
            "operatingSystem": get_bytes(message, *_OPERATING_SYSTEM).decode(),
        },
    }
    return decode(json.dumps({"metadata": metadata, "status": status}), RegisteredNode)
