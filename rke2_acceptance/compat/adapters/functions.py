"""Functions and methods of release 0.1 that were removed or changed their signature."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING, cast

from rke2_acceptance.components.cilium import release
from rke2_acceptance.components.workers import agents

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.components.workers.worker_drill import WorkerDrill
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.queries.kube.pods import PodList
    from rke2_acceptance.queries.kube.workloads import DaemonSet


def joined(seen: RegisteredNode | None, node: Node, cluster: Cluster | None = None) -> Findings:
    """Return findings unless the worker is registered with the expected address and versions.

    The versions are not checked if `cluster` is None.
    """
    return agents.check_worker_joined(
        seen, node, cluster or cast("Cluster", SimpleNamespace(versions={}))
    )


class Installed(list[str]):
    """The objects of Cilium that were found."""

    @property
    def names(self) -> tuple[str, ...]:
        """Return the names of the Cilium objects as a tuple."""
        return tuple(self)


def installed(daemonsets: Sequence[DaemonSet], pods: PodList) -> Installed:
    """Return the DaemonSet and the pods of Cilium's agent that exist."""
    return Installed(release.list_cilium_objects(daemonsets, pods))


def forbid_touched(drill: WorkerDrill) -> None:
    """Raise `DrillRefusedError` if the worker that is to be tested is already cordoned."""
    drill.context.or_placeholder(drill._require_not_cordoned, None)
