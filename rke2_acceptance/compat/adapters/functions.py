"""Functions, methods and the `Gate` of release 0.1 that were removed or changed their signature."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast

from rke2_acceptance.components.cilium import release
from rke2_acceptance.components.workers import agents
from rke2_acceptance.procedures import gates

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
    from rke2_acceptance.cluster.queries.findings import Findings
    from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.cluster.queries.kube.pods import PodList
    from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet
    from rke2_acceptance.components.workers.worker_drill import WorkerDrill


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


class _MatchesEveryGate(type):
    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, gates.Gate)


class Gate(gates.Gate, metaclass=_MatchesEveryGate):
    """A gate that keeps its `asks`. The batch is built from `queries` instead."""

    asks: tuple[str, ...] = ()

    def __init__(self, *args: Any, asks: tuple[str, ...] = (), **kwargs: Any) -> None:
        if len(args) > 5 and not isinstance(args[5], str):
            asks, args = args[5], (*args[:5], "", *args[6:])
        super().__init__(*args, **kwargs)
        object.__setattr__(self, "asks", asks)
