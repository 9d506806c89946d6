"""Tells the platform's workers from the agents of other pools, which have their own `label`."""

import re
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Cluster, Node

MIN_PLATFORM_WORKERS: Final = 3
"""The runbook's workers. With fewer, a `label` could excuse one that has lost the worker label."""
_SYSTEM_TAINT: Final = re.compile(
    r"node\.([\w.-]+\.)?kubernetes\.io/.*|node-role\.kubernetes\.io/(control-plane|master|etcd)"
    r"|([\w.-]+\.)?cilium\.io/.*|.*/cilium-agent-not-ready"
)


def list_platform_workers(cluster: Cluster) -> tuple[Node, ...]:
    """Return the agents that have no `label` of their own, in inventory order."""
    return tuple(node for node in cluster.workers if node.label is None)


def is_pool_taint(node: Node, key: str) -> bool:
    """Return whether the node may have this taint. Those of Kubernetes and Cilium are faults."""
    return node.label is not None and not _SYSTEM_TAINT.fullmatch(key)
