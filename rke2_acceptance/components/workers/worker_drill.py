"""The base class of the worker drills, and the checks of whether their target is cordoned."""

from abc import abstractmethod
from collections.abc import Callable, Sequence
from typing import Any, ClassVar, Final

from rke2_acceptance.cluster.inventory.drill_targets import find_reason_not_to_reboot
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Fix,
    check_all,
    require_no_findings,
)
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.nodes.readiness import (
    NodeHeartbeat,
    build_unregistered_finding,
    check_nodes_ready,
)
from rke2_acceptance.components.nodes.units import check_all_units_running
from rke2_acceptance.components.nodes.unlisted import check_no_unexpected_nodes
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    check_no_pods_on_unknown_nodes,
    check_one_ready_pod_per_node,
)
from rke2_acceptance.components.workers.agents import build_node_finding, check_node_untainted
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.run_drill import Drill
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.drills.availability.gaps import AllowedGap
lazy from rke2_acceptance.drills.context import DrillContext

UNSCHEDULABLE_TAINT: Final = "node.kubernetes.io/unschedulable"
POSITIONS: Final = ("first agent", "second agent")
"""How a test chooses among a drill's candidates without a name, which would suit one cluster."""


class UnsuitableTargetError(DrillRefusedError):
    """The test names a node that its drill must not disrupt. The inventory alone shows that."""

    def __init__(self, reason: str, candidates: Sequence[Node]) -> None:
        names = join_abbreviated([node.name for node in candidates])
        repair = f"set `node=` in the gate's test to one of {names}"
        super().__init__(
            Finding(f"the drill is refused: {reason}", hint=Fix(repair, Effect.HARMLESS))
        )
        self.reason = f"{reason}; {repair}"


def check_node_cordoned(registered_node: RegisteredNode | None, node: Node) -> Findings:
    """Return a finding unless the node is unschedulable and has the matching taint."""
    if registered_node is None:
        return (build_unregistered_finding(node),)
    if not registered_node.unschedulable:
        return (build_node_finding(node, "is not cordoned"),)
    if not any(taint.key == UNSCHEDULABLE_TAINT for taint in registered_node.taints):
        return (
            build_node_finding(node, f"is unschedulable, but has no taint {UNSCHEDULABLE_TAINT}"),
        )
    return ()


def check_node_schedulable(registered_node: RegisteredNode | None, node: Node) -> Findings:
    """Return a finding if the node is cordoned or has a NoSchedule or NoExecute taint."""
    if registered_node and registered_node.unschedulable:
        hint = Fix(f"find out who cordoned it; then, on a server: kubectl uncordon {node.name}")
        return (build_node_finding(node, "is cordoned", hint=hint),)
    return check_node_untainted(
        registered_node, node, lambda taint: taint.effect in {"NoSchedule", "NoExecute"}
    )


class WorkerDrill(Drill):
    """A drill on one worker, during which the API must have no outage.

    Attributes:
        record: A function that adds a fact to the gate's record.
        chosen: The target's name, or one of `POSITIONS`. The only candidate is also the second.
    """

    recovered_message: ClassVar[str] = "the control plane and every node are healthy"
    health_parts: ClassVar[tuple[Part, ...]] = (*Drill.health_parts, Part.CILIUM)

    def __init__(
        self, context: DrillContext, record: Callable[[str, Any], None], node: Node | str
    ) -> None:
        super().__init__(context)
        cluster, client = context.cluster, context.client
        self.record, self._limits = record, cluster.limits
        self.nodes, self.pods = Nodes(cluster, client), Pods(cluster, client)
        self.heartbeats, self.units = NodeHeartbeat(cluster, client), Units(cluster, client)
        self.chosen = str(getattr(node, "name", node))
        if self.chosen not in POSITIONS:
            self._require_named_candidate()

    def _require_named_candidate(self) -> None:
        """Refuse the drill unless the node that the test names is one of its candidates."""
        cluster, name, candidates = self.context.cluster, self.chosen, self.list_candidates()
        agent = next((node for node in cluster.workers if node.name == name), None)
        if agent is None:
            raise UnsuitableTargetError(f"the inventory has no agent named {name}", candidates)
        if agent not in candidates:
            pool = f"{name} has its own `label`, and the drills leave such pools alone"
            reason = None if agent.label else find_reason_not_to_reboot(agent, cluster)
            raise UnsuitableTargetError(reason or pool, candidates)

    @abstractmethod
    def list_candidates(self) -> Sequence[Node]:
        """Return the workers that may be disrupted, or raise `DrillRefusedError` if none may."""

    @property
    def target(self) -> Node:
        """Return the worker to disrupt."""
        workers = self.list_candidates()
        if self.chosen in POSITIONS:
            return workers[min(POSITIONS.index(self.chosen), len(workers) - 1)]
        return self.context.cluster.node(self.chosen)

    @property
    def other_nodes(self) -> Sequence[Node]:
        """Return the target, which is involved in the drill in addition to the servers."""
        return (self.target,)

    def check_health(self) -> Findings:
        """Return the current findings about the control plane, the nodes and the Cilium agents.

        These are the checks of D2.nodes and D2.agents, without waiting for them to be stable.
        """
        cluster = self.context.cluster

        def check_nodes() -> Findings:
            nodes = self.heartbeats.for_all_nodes()
            return check_all(
                lambda: check_no_unexpected_nodes(nodes.registered, cluster),
                lambda: check_nodes_ready(nodes.heartbeats, cluster.limits),
            )

        def check_agents() -> Findings:
            pods = self.pods.via_api()
            return check_all(
                lambda: check_one_ready_pod_per_node(pods, CILIUM_AGENT, cluster.nodes),
                lambda: check_no_pods_on_unknown_nodes(pods, CILIUM_AGENT, cluster),
            )

        return check_all(
            lambda: check_control_plane_health(cluster, self.context.client),
            check_nodes,
            lambda: check_all_units_running(self.units.rke2_by_node()),
            *([check_agents] if cluster.has(Part.CILIUM) else []),
        )

    def require_preconditions(self, *checks: Callable[[], Findings]) -> None:
        """Raise if the target is already cordoned or if any of the checks returns a finding."""
        self.context.or_placeholder(self._require_not_cordoned, None)
        require_no_findings(
            self.context.evaluate(lambda: check_all(*checks)), "the drill was not started"
        )

    def _require_not_cordoned(self) -> None:
        """Refuse the drill if the target is cordoned, since uncordoning would overrule someone."""
        if (
            registered_node := self.nodes.node_object(self.target)
        ) and registered_node.unschedulable:
            (finding,) = check_node_schedulable(registered_node, self.target)
            raise DrillRefusedError(Finding(finding, expected="and the drill would uncordon it"))

    def allowances(self, fault: float, recovery: float) -> Sequence[AllowedGap]:
        """Return no allowed outages, because a worker serves no part of the API."""
        del fault, recovery
        return ()
