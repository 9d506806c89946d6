"""Snapshot files, which contain the cluster's objects followed by etcd's checksum."""

import hashlib
import json

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.model.world import World

# The file starts with the header of a database page, so that it resembles a real snapshot.
_FILE_HEADER = b"\0\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0\xed\xda\x0c\xed\2\0\0\0lab snapshot\n"
_PAGE_BYTES = 512
_MIN_BODY_BYTES = 651_264
_CHECKSUM_BYTES = 32


class SnapshotError(Exception):
    """A snapshot cannot be restored. The message is the one that etcd prints."""


def build_snapshot(world: World, cluster: EtcdCluster) -> bytes:
    """Return the content of a snapshot of the cluster's current objects.

    Its size modulo 512 is 32, and the last 32 bytes are the SHA-256 digest of the rest.
    """
    objects = world.get_cluster_store(cluster).list_all()
    text = json.dumps({"cluster": cluster.key, "objects": objects}).encode()
    body = _FILE_HEADER + text
    body = body.ljust(max(_MIN_BODY_BYTES, -(-len(body) // _PAGE_BYTES) * _PAGE_BYTES), b"\0")
    return body + hashlib.sha256(body).digest()


def load_snapshot(path: str, content: bytes) -> ObjectStore:
    """Return the objects in a snapshot, or raise SnapshotError if it is corrupt.

    The errors are those of etcd (captures: k3s-reset.out).
    """
    if len(content) < _CHECKSUM_BYTES:
        raise SnapshotError(f"seek {path}: invalid argument")
    if len(content) % _PAGE_BYTES != _CHECKSUM_BYTES:
        raise SnapshotError("snapshot missing hash but --skip-hash-check=false")
    body, trailer = content[:-_CHECKSUM_BYTES], content[-_CHECKSUM_BYTES:]
    expected, actual = (
        " ".join(map(str, digest)) for digest in (trailer, hashlib.sha256(body).digest())
    )
    if actual != expected:
        raise SnapshotError(f"expected sha256 [{expected}], got [{actual}]")
    store = ObjectStore()
    for item in json.loads(body.removeprefix(_FILE_HEADER).rstrip(b"\0"))["objects"]:
        store.put(item)
    return store
