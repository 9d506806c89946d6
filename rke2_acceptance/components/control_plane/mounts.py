"""Queries of a node's mounts, to find volumes that stopping its containers would break."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.queries.findings import Finding, Findings, Fix
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import ParseError, excerpt, parse_stdout, require_success

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node

_OCTAL_ESCAPE = re.compile(r"\\([0-7]{3})")
_VOLUME_DEVICE_PATTERN = re.compile(r"/dev/(?:rbd|nbd)\d")
_VOLUME_MOUNT_POINT_PATTERN = re.compile(
    r"/(?:kubernetes\.io~(?:csi|rbd)|plugins/kubernetes\.io/(?:csi|rbd))/"
)
_CEPH_FILESYSTEM_TYPES = frozenset({"ceph", "fuse.ceph", "fuse.ceph-fuse"})


@dataclass(frozen=True, slots=True)
class Mount:
    """One mounted file system."""

    source: str
    target: str
    kind: str


@dataclass(frozen=True, slots=True)
class NodeMounts:
    """The mounts of one node, in the order in which the kernel lists them."""

    node: str
    mounts: tuple[Mount, ...]


class Mounts(Observer):
    """Queries of the file systems that are mounted on nodes."""

    @query
    def for_node(self, node: Node) -> Query[NodeMounts]:
        """Return every file system that is mounted on the node."""
        result = yield self.command_on(node.name, "cat /proc/mounts")
        return NodeMounts(node.name, parse_stdout(require_success(result), parse_mounts))


def parse_mounts(text: str) -> tuple[Mount, ...]:
    """Parse the contents of `/proc/mounts`."""
    mounts = tuple(_parse_mount_line(line) for line in text.splitlines())
    if not any(mount.target == "/" for mount in mounts):
        raise ParseError("no root file system")
    return mounts


def _parse_mount_line(line: str) -> Mount:
    """Parse the source, mount point and file system type from a line of the mount table."""
    parts = line.split(" ")
    if len(parts) != 6 or not all(parts):
        raise ParseError("a line does not have six fields")
    return Mount(
        *(_OCTAL_ESCAPE.sub(lambda octal: chr(int(octal[1], 8)), part) for part in parts[:3])
    )


def check_no_volumes_mounted(node_mounts: NodeMounts) -> Findings:
    """Return a finding if a CSI, RBD or CephFS volume is mounted on the node.

    `rke2-killall.sh` would unmount such a volume from under its pod.
    """
    volumes = [
        excerpt(f"{mount.source} on {mount.target}")
        for mount in node_mounts.mounts
        if _VOLUME_DEVICE_PATTERN.match(mount.source)
        or _VOLUME_MOUNT_POINT_PATTERN.search(mount.target)
        or mount.kind in _CEPH_FILESYSTEM_TYPES
    ]
    observed = (
        f"refusing to run rke2-killall.sh on a node with {format_count(len(volumes), 'volume')} "
        f"mounted"
    )
    hint = Fix(f"move the pods that use them off {node_mounts.node}")
    return (
        (Finding(observed, where=node_mounts.node, details=volumes[:5], hint=hint),)
        if volumes
        else ()
    )
