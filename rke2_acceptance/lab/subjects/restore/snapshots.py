"""Snapshot files: the cluster's objects, with etcd's own trailer."""

import hashlib
import json

from rke2_acceptance.lab.api.objects import Store
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.etcd.etcd import EtcdCluster

# A page of a database comes first, so that the file looks like one for its size as well.
_MAGIC = b"\0\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0\xed\xda\x0c\xed\2\0\0\0lab snapshot\n"
_PAGE = 512
_LEAST = 651_264
_TRAILER = 32


class SnapshotError(Exception):
    """Why a file cannot be restored, in etcd's words."""


def capture(world: World, cluster: EtcdCluster) -> bytes:
    """The file that a save makes now: size mod 512 is 32, the last 32 bytes hash the rest."""
    objects = world.store_of(cluster).everything()
    text = json.dumps({"cluster": cluster.key, "objects": objects}).encode()
    body = _MAGIC + text
    body = body.ljust(max(_LEAST, -(-len(body) // _PAGE) * _PAGE), b"\0")
    return body + hashlib.sha256(body).digest()


def restored(path: str, content: bytes) -> Store:
    """The objects in a snapshot; a damaged one is refused as by etcd (captures: k3s-reset.out)."""
    if len(content) < _TRAILER:
        raise SnapshotError(f"seek {path}: invalid argument")
    if len(content) % _PAGE != _TRAILER:
        raise SnapshotError("snapshot missing hash but --skip-hash-check=false")
    body, trailer = content[:-_TRAILER], content[-_TRAILER:]
    expected, got = (" ".join(map(str, each)) for each in (trailer, hashlib.sha256(body).digest()))
    if got != expected:
        raise SnapshotError(f"expected sha256 [{expected}], got [{got}]")
    store = Store()
    for item in json.loads(body.removeprefix(_MAGIC).rstrip(b"\0"))["objects"]:
        store.put(item)
    return store
