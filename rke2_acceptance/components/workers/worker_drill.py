"""What the drills on a worker share: whom they hurt, and what must be true before and after."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.components.nodes.readiness import check_no_unexpected_nodes, check_nodes_ready
from rke2_acceptance.components.nodes.units import check_all_units_running
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    check_no_pods_on_unknown_nodes,
    check_one_ready_pod_per_node,
)
from rke2_acceptance.components.workers.cordon import check_node_schedulable
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.run_drill import Drill
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, check_all, require_no_findings
from rke2_acceptance.queries.host.units import Units
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.kube.pods import Pods

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rke2_acceptance.drills.availability.allowance import AllowedGap
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Node


class WorkerDrill(Drill):
    """A drill on one worker: no user of the API may feel it.

    Attributes:
        record: puts a fact into the gate's record.
        worker_index: the target's among the inventory's workers, from 0; the last where there are fewer.
    """

    worker_index: ClassVar[int]
    recovered_message: ClassVar[str] = "the control planes and every node are healthy"

    def __init__(self, context: DrillContext, record: Callable[[str, Any], None]) -> None:
        super().__init__(context)
        cluster, client = context.cluster, context.client
        self.record, self._limits = record, cluster.limits
        self.nodes, self.pods = Nodes(cluster, client), Pods(cluster, client)
        self.heartbeats, self.units = NodeHeartbeat(cluster, client), Units(cluster, client)

    @property
    def target(self) -> Node:
        """The worker that is hurt; undecided if the inventory has none."""
        if not (workers := self.context.cluster.workers):
            raise InconclusiveError(Finding("the inventory names no worker for the drill"))
        return workers[min(self.worker_index, len(workers) - 1)]

    @property
    def other_nodes(self) -> Sequence[Node]:
        """The target."""
        return (self.target,)

    def check_health(self) -> Findings:
        """The control planes, D2.nodes and D2.agents as they are now, for however short a time."""
        cluster = self.context.cluster

        def nodes() -> Findings:
            seen = self.heartbeats.for_all_nodes()
            return check_all(
                lambda: check_no_unexpected_nodes(seen.registered_names, cluster),
                lambda: check_nodes_ready(seen.heartbeats, cluster.limits),
            )

        def agents() -> Findings:
            seen = self.pods.via_api()
            return check_all(
                lambda: check_one_ready_pod_per_node(seen, CILIUM_AGENT, cluster.nodes),
                lambda: check_no_pods_on_unknown_nodes(seen, CILIUM_AGENT, cluster),
            )

        return check_all(
            lambda: check_control_plane_health(cluster, self.context.client),
            nodes,
            lambda: check_all_units_running(self.units.rke2_by_node()),
            agents,
        )

    def require_preconditions(self, *checks: Callable[[], Findings]) -> None:
        """Nobody has cordoned the target, and none of these finds anything."""
        self.context.or_placeholder(self._require_not_cordoned, None)
        require_no_findings(
            self.context.evaluate(lambda: check_all(*checks)), "the drill is not begun"
        )

    def _require_not_cordoned(self) -> None:
        """Bringing back a node that somebody has cordoned would undo a decision."""
        if (seen := self.nodes.node_object(self.target)) and seen.unschedulable:
            (finding,) = check_node_schedulable(seen, self.target)
            raise DrillRefusedError(Finding(finding, expected="and the drill would uncordon it"))

    def allowances(self, fault: float, recovery: float) -> Sequence[AllowedGap]:
        """None: a worker serves no part of the API."""
        del fault, recovery
        return ()
