"""Snapshot files: the cluster's objects, with etcd's own trailer."""

import hashlib
import json

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.model.world import World

# A page of a database comes first, so that the file looks like one for its size as well.
_FILE_HEADER = b"\0\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0\xed\xda\x0c\xed\2\0\0\0lab snapshot\n"
_PAGE_BYTES = 512
_MIN_BODY_BYTES = 651_264
_CHECKSUM_BYTES = 32


class SnapshotError(Exception):
    """Why a file cannot be restored, in etcd's words."""


def build_snapshot(world: World, cluster: EtcdCluster) -> bytes:
    """The file that a save makes now: size mod 512 is 32, the last 32 bytes hash the rest."""
    objects = world.get_cluster_store(cluster).list_all()
    text = json.dumps({"cluster": cluster.key, "objects": objects}).encode()
    body = _FILE_HEADER + text
    body = body.ljust(max(_MIN_BODY_BYTES, -(-len(body) // _PAGE_BYTES) * _PAGE_BYTES), b"\0")
    return body + hashlib.sha256(body).digest()


def load_snapshot(path: str, content: bytes) -> ObjectStore:
    """The objects in a snapshot; a damaged one is refused as by etcd (captures: k3s-reset.out)."""
    if len(content) < _CHECKSUM_BYTES:
        raise SnapshotError(f"seek {path}: invalid argument")
    if len(content) % _PAGE_BYTES != _CHECKSUM_BYTES:
        raise SnapshotError("snapshot missing hash but --skip-hash-check=false")
    body, trailer = content[:-_CHECKSUM_BYTES], content[-_CHECKSUM_BYTES:]
    expected, got = (" ".join(map(str, each)) for each in (trailer, hashlib.sha256(body).digest()))
    if got != expected:
        raise SnapshotError(f"expected sha256 [{expected}], got [{got}]")
    store = ObjectStore()
    for item in json.loads(body.removeprefix(_FILE_HEADER).rstrip(b"\0"))["objects"]:
        store.put(item)
    return store
