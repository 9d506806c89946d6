"""Compares and formats the taints of nodes."""

from collections.abc import Iterable

lazy from kubernetes.client import V1Taint

from rke2_acceptance.cluster.inventory.pools import is_pool_taint
from rke2_acceptance.components.nodes.readiness import NOT_READY_TAINTS
from rke2_acceptance.components.nodes.settings import require_setting
from rke2_acceptance.components.workers.agents import (
    format_taint,
)
lazy from rke2_acceptance.api import Cluster, Node


def get_control_plane_taint(cluster: Cluster) -> str:
    """Return the taint that the inventory expects on servers, as `key=value:effect`."""
    return format_taint(require_setting(cluster.control_plane_taint, "control_plane_taint"))


def has_taint(taints: Iterable[str], expected: str) -> bool:
    """Return whether one of the taints keeps pods away at least as strictly as the expected one."""
    name, strictness = _parse_taint(expected)
    return any(
        other_name == name and other_strictness >= strictness
        for other_name, other_strictness in map(_parse_taint, taints)
    )


def _parse_taint(taint: str) -> tuple[str, int]:
    """Return what identifies a taint of the form `key=value:effect`, and how strict it is."""
    name, _, effect = taint.rpartition(":")
    if name.startswith("node-role.kubernetes.io/"):
        # The key names the role, and the value has no meaning.
        name = name.partition("=")[0]
    return name, {"PreferNoSchedule": 1, "NoSchedule": 2, "NoExecute": 3}.get(effect, 0)


def are_not_ready_taints(taints: Iterable[V1Taint] | None) -> bool:
    """Return whether Kubernetes or Cilium has set all of these because the node is not ready."""
    return all(taint.key in NOT_READY_TAINTS for taint in taints or ())


def list_unexpected_taints(node: Node, taints: Iterable[V1Taint] | None) -> list[V1Taint]:
    """Return an agent's taints, without those that it may have if it has its own `label`."""
    return [taint for taint in taints or () if not is_pool_taint(node, taint.key)]


def format_taints(taints: Iterable[V1Taint] | None) -> list[str]:
    """Return each of a node's taints as `key=value:effect`."""
    return [format_taint(taint) for taint in taints or ()]
