"""What is mounted on a node, to find volumes that must not lose their server (design, Drills)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.queries.findings import Finding, Findings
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
    """A node's mounts, in the kernel's order."""

    node: str
    mounts: tuple[Mount, ...]


class Mounts(Observer):
    """The mounts of nodes."""

    @query
    def for_node(self, node: Node) -> Query[NodeMounts]:
        """Everything mounted on that node."""
        answer = yield self.command_on(node.name, "cat /proc/mounts")
        return NodeMounts(node.name, parse_stdout(require_success(answer), parse_mounts))


def parse_mounts(text: str) -> tuple[Mount, ...]:
    """`/proc/mounts`."""
    mounts = tuple(_parse_mount_line(line) for line in text.splitlines())
    if not any(mount.target == "/" for mount in mounts):
        raise ParseError("no root file system")
    return mounts


def _parse_mount_line(line: str) -> Mount:
    parts = line.split(" ")
    if len(parts) != 6 or not all(parts):
        raise ParseError("a line is not six fields")
    return Mount(
        *(_OCTAL_ESCAPE.sub(lambda octal: chr(int(octal[1], 8)), part) for part in parts[:3])
    )


def check_no_volumes_mounted(node_mounts: NodeMounts) -> Findings:
    """No CSI, RBD or CephFS volume is mounted: `rke2-killall.sh` would tear it from its pod."""
    rows = [
        excerpt(f"{each.source} on {each.target}")
        for each in node_mounts.mounts
        if _VOLUME_DEVICE_PATTERN.match(each.source)
        or _VOLUME_MOUNT_POINT_PATTERN.search(each.target)
        or each.kind in _CEPH_FILESYSTEM_TYPES
    ]
    seen = f"rke2-killall.sh is not run on a node with {format_count(len(rows), 'volume')} mounted"
    look = f"move the pods that use them off {node_mounts.node}"
    return (Finding(seen, where=node_mounts.node, details=rows[:5], hint=look),) if rows else ()
