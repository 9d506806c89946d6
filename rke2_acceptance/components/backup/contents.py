"""Describes the cluster in a snapshot: its identity, nodes, versions and objects.

The API server stores built-in objects as protobuf, unless it is set to use JSON, and custom
resources as JSON. An object that cannot be parsed here only leaves a gap in the description.
"""

import json
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.cluster.queries.kube.custom_resources import UpgradePlan
from rke2_acceptance.cluster.queries.kube.model import Object, decode
from rke2_acceptance.cluster.queries.kube.nodes import Lease, RegisteredNode
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.backup.protobuf import get_bytes, get_integer, list_bytes
lazy from rke2_acceptance.components.backup.keyspace import Keyspace

REGISTRY: Final = "/registry/"
_PROTOBUF_MAGIC: Final = b"k8s\0"
_RESOURCES_BY_DIRECTORY: Final = {
    "minions": "nodes",
    "controllers": "replicationcontrollers",
    "ingress": "ingresses",
}
_MAX_NAME_LENGTH: Final = 320
# These are paths of protobuf field numbers.
_NAME: Final = (2, 1, 1)
_UID: Final = (2, 1, 5)
_LABELS: Final = (2, 1, 11)
_ANNOTATIONS: Final = (2, 1, 12)
_ADDRESSES: Final = (2, 3, 5)
_MACHINE_ID: Final = (2, 3, 7, 1)
_KUBELET_VERSION: Final = (2, 3, 7, 7)
_OPERATING_SYSTEM: Final = (2, 3, 7, 9)
_RENEWAL_SECONDS: Final = (2, 2, 4, 1)


@dataclass(frozen=True, slots=True)
class Contents:
    """What a snapshot holds. It includes no value of a Secret.

    Attributes:
        revision: The revision of etcd.
        etcd_version: The minor version of etcd, such as `3.6`.
        taken_at: The last renewal of a Lease, because the file itself has no date.
        kube_system_uid: The UID that identifies the cluster, or "" if there is none.
        nodes: The kubelet's version by the node's name. It is empty if a node has reported none.
        objects: The number of objects by resource, such as `secrets` or `plans.upgrade.cattle.io`.
        plans: The Plans of the system-upgrade-controller.
        keys: Every key of etcd, with the revision of its last change.
        pod_uids: The UIDs of the pods, or None if one is encrypted or cannot be parsed.
        node_objects: The Nodes that can be parsed. Their annotations may contain secrets.
    """

    revision: int
    etcd_version: str
    taken_at: datetime | None
    kube_system_uid: str
    nodes: dict[str, str]
    objects: dict[str, int]
    plans: tuple[UpgradePlan, ...]
    keys: Mapping[str, int] = field(repr=False)
    pod_uids: frozenset[str] | None = field(default=None, repr=False)
    node_objects: tuple[RegisteredNode, ...] = field(default=(), repr=False)


def describe_contents(keyspace: Keyspace) -> Contents:
    """Return the description of a snapshot's cluster."""

    def read[T](key: str, parse: Callable[[bytes], T]) -> T | None:
        with suppress(KeyError, ValueError, OverflowError, OSError, ParseError):
            return parse(keyspace.read(key))
        return None

    def read_all[T](directory: str, parse: Callable[[bytes], T]) -> dict[str, T | None]:
        prefix = f"{REGISTRY}{directory}/"
        return {key.removeprefix(prefix): read(key, parse) for key in keyspace.list_keys(prefix)}

    renewals = read_all("leases/kube-node-lease", _parse_renewal)
    # The control plane goes on renewing its Leases while all kubelets are down.
    renewals |= read_all("leases/kube-system", _parse_renewal)
    nodes = read_all("minions", _parse_kubelet_version)
    plans = read_all("upgrade.cattle.io/plans", lambda value: decode(value.decode(), UpgradePlan))
    pod_uids = read_all("pods", _parse_uid).values()
    counts = Counter(split_key(key)[0] for key in keyspace if key.startswith(REGISTRY))
    return Contents(
        revision=keyspace.revision,
        etcd_version=keyspace.etcd_version,
        taken_at=max(filter(None, renewals.values()), default=None),
        kube_system_uid=clean_name(read(f"{REGISTRY}namespaces/kube-system", _parse_uid)),
        nodes={clean_name(name): clean_name(version) for name, version in nodes.items()},
        objects={clean_name(resource): count for resource, count in counts.most_common()},
        plans=tuple(filter(None, plans.values())),
        keys=keyspace,
        pod_uids=frozenset(filter(None, pod_uids)) if all(pod_uids) else None,
        node_objects=tuple(filter(None, read_all("minions", _parse_node).values())),
    )


def clean_name(name: str | None) -> str:
    """Return a name from a snapshot in a form that is safe to print."""
    return sanitize(name or "", _MAX_NAME_LENGTH)


def split_key(key: str) -> tuple[str, str]:
    """Return the resource, as kubectl names it, and the `namespace/name` of an object's key."""
    directory, _, name = key.removeprefix(REGISTRY).partition("/")
    if "." in directory:
        resource, _, name = name.partition("/")
        return f"{resource}.{directory}", name
    if directory == "services":
        part, _, name = name.partition("/")
        return ("services" if part == "specs" else part), name
    return _RESOURCES_BY_DIRECTORY.get(directory, directory), name


def is_object(value: bytes) -> bool:
    """Return whether the value is a well-formed Kubernetes object with a name."""
    try:
        if message := get_protobuf(value):
            return bool(get_bytes(message, *_NAME))
        return bool(decode(value.decode(), Object).name)
    except ValueError, ParseError:
        return False


def get_protobuf(value: bytes) -> bytes:
    """Return the protobuf message in a stored object, or nothing if it has another encoding."""
    return value[len(_PROTOBUF_MAGIC) :] if value.startswith(_PROTOBUF_MAGIC) else b""


def _parse_uid(value: bytes) -> str:
    """Return an object's UID."""
    if message := get_protobuf(value):
        return get_bytes(message, *_UID).decode()
    return decode(value.decode(), Object).uid


def _parse_kubelet_version(value: bytes) -> str:
    """Return a Node's version."""
    if message := get_protobuf(value):
        return get_bytes(message, *_KUBELET_VERSION).decode()
    return decode(value.decode(), RegisteredNode).status.node_info.kubelet_version


def _parse_node(value: bytes) -> RegisteredNode:
    """Parse a stored Node. From protobuf, only the fields that the suite needs are read."""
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


def _parse_renewal(value: bytes) -> datetime | None:
    """Return when a Lease was last renewed, if it ever was."""
    if message := get_protobuf(value):
        seconds = get_integer(message, *_RENEWAL_SECONDS)
        return datetime.fromtimestamp(seconds, UTC) if seconds else None
    return decode(value.decode(), Lease).spec.renew_time
