"""Causes that the findings of several checks refer to, so that one problem gets one card."""

from collections.abc import Callable
from typing import Final

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.components.etcd.causes import (
    ALARM_CAUSES,
)

API_CAUSE: Final = "api"
"""The Kubernetes API cannot be queried."""
ETCD_NOSPACE_CAUSE: Final = ALARM_CAUSES["NOSPACE"]
"""etcd refuses all writes, so Leases, heartbeats and every status go stale."""
ETCD_QUORUM_CAUSE: Final = "etcd quorum"
"""etcd has no quorum or no leader, so the Kubernetes API fails too."""
ETCD_SLOW_DISK_CAUSE: Final = "etcd disk"
"""etcd waits for its disk, so requests time out, and leaders lose their Leases and exit."""


def workload_cause(workload: object) -> str:
    """Return the cause that all findings about the workload `namespace/name` share."""
    return f"workload {workload}"


def etcd_member_cause(node: str) -> str:
    """Return the cause that stands for an unhealthy etcd member on that node."""
    return f"etcd member {node}"


def full_disk_cause(node: str) -> str:
    """Return the cause that stands for a file system without space or inodes on that node."""
    return f"full disk {node}"


def read_only_disk_cause(node: str) -> str:
    """Return the cause that stands for a read-only file system on that node."""
    return f"read-only disk {node}"


def memory_cause(node: str) -> str:
    """Return the cause that stands for a node that is short of memory."""
    return f"memory {node}"


def list_etcd_outage_causes(node: str) -> tuple[str, ...]:
    """Return the causes that would explain why the etcd member on that node is unhealthy."""
    return ETCD_QUORUM_CAUSE, node_cause(node), full_disk_cause(node), read_only_disk_cause(node)


def list_dead_member_ids(*nodes: str) -> tuple[str, ...]:
    """Return the ids of the findings that etcd hangs or is not running on one of these nodes.

    Unlike a node's cause, an id in `symptom_of` only groups cards. No roll excuses by it.
    """
    return tuple(f"{code} {node}" for node in nodes for code in ("H10.unresponsive", "H10.stopped"))


def list_dead_node_ids(*nodes: str) -> tuple[str, ...]:
    """Return the ids of the findings that one of these nodes is NotReady."""
    return tuple(f"H16.not-ready {node}" for node in nodes)


def keepalived_cause(node: str) -> str:
    """Return the cause that stands for a keepalived that is not running on that node."""
    return f"keepalived {node}"


def list_blamed_nodes(finding: Finding, *kinds: Callable[[str], str]) -> set[str]:
    """Return the finding's suspects, or else the nodes of its causes of these kinds."""
    return set(finding.suspects) or {
        cause.removeprefix(prefix)
        for cause in (finding.cause, *finding.symptom_of)
        for prefix in (kind("") for kind in kinds)
        if cause.startswith(prefix)
    }
