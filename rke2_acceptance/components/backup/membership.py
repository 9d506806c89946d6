"""Reads which machines a cluster has from a snapshot, or from a copy of etcd's own database.

This needs no token, because neither Node objects nor etcd's members are encrypted.
"""

from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import field

from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.backup.contents import describe_contents
from rke2_acceptance.components.backup.errors import SnapshotError
from rke2_acceptance.components.backup.image import open_database, open_image
from rke2_acceptance.components.backup.keyspace import Keyspace
from rke2_acceptance.components.backup.verify import ignore_progress
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.components.backup.image import Download, Image

_UNREADABLE: Final = (SnapshotError, InconclusiveError, OSError)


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
    contents = describe_contents(keyspace)
    members = []
    for value in keyspace.members:
        with suppress(ValueError, ParseError):
            members.append(as_json(StoredMember)(value.decode()))
    return Membership(contents.kube_system_uid, contents.node_objects, tuple(members))
