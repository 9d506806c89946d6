"""Defines when a node has returned from a drill: it is as healthy as it was before."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.queries.findings import (
    NO_HINT,
    Finding,
    Level,
    combine_findings,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.inventory.limits import Limits
lazy from rke2_acceptance.cluster.queries.findings import Findings

# The apply log stores these names of a node's parts.
RKE2: Final = "RKE2"
API_SERVER: Final = "API server"
ETCD: Final = "etcd"
CNI_POD: Final = "CNI agent"
KUBE_PROXY_POD: Final = "kube-proxy"
NODE_OBJECT: Final = "Node"
SERVICES: Final = (RKE2, API_SERVER, ETCD)
PODS: Final = (CNI_POD, KUBE_PROXY_POD)
ALL_PARTS: Final = (*SERVICES, *PODS, NODE_OBJECT)
"""Causes come before their symptoms."""

_POD_STATUS_DELAY_SECONDS: Final = 15.0
"""A kubelet that could not report the status of its pods tries again every 10 seconds."""

type Baseline = dict[Node, frozenset[str]]
"""The parts of each node that were healthy before a drill."""


@dataclass(frozen=True, slots=True)
class NodeState:
    """The findings about each part of a node. A pod or Node that does not exist has no entry."""

    parts: Mapping[str, Findings | Unknown] = field(default_factory=dict)

    @property
    def healthy_parts(self) -> frozenset[str]:
        """Return the parts that were measured and have no finding."""
        return frozenset(name for name, result in self.parts.items() if result == ())

    @property
    def unknown_parts(self) -> list[str]:
        """Return the parts that could not be measured."""
        return [name for name, result in self.parts.items() if isinstance(result, Unknown)]

    @property
    def measured_services(self) -> frozenset[str]:
        """Return those of RKE2, the API server and etcd whose state on the node is known."""
        return frozenset(self.parts).intersection(SERVICES).difference(self.unknown_parts)

    @property
    def is_reachable(self) -> bool:
        """Return whether the node has answered the query that needs no privileges."""
        return RKE2 not in self.unknown_parts

    @property
    def is_running(self) -> bool:
        """Return whether RKE2 runs, and no service that could be measured has a finding."""
        return self.is_reachable and self.measured_services <= self.healthy_parts

    @property
    def is_unregistered(self) -> bool:
        """Return whether the API has answered that there is no such Node."""
        return NODE_OBJECT not in self.parts


def check_node_returned(node: Node, state: NodeState, expected: Collection[str]) -> list[Finding]:
    """Return a finding unless all the expected parts of the node are healthy.

    The finding is UNKNOWN if the only parts in question could not be measured.
    """
    missing = [name for name in ALL_PARTS if name in expected and state.parts.get(name) != ()]
    if not missing:
        return []
    # Only the first part is described, because it explains the others.
    name = missing[0]
    result = state.parts.get(name, (f"its {name} existed before the drill, and is missing now",))
    reasons = (result.reason,) if isinstance(result, Unknown) else result
    causes = split_into_findings(*reasons)
    if set(missing).issubset(state.unknown_parts):
        level = Level.UNKNOWN
        observed = f"{node.name} is not confirmed to have returned after the drill"
    else:
        level = Level.FAIL
        observed = f"{node.name} did not return after the drill"
    unit = get_rke2_unit_name(node).removesuffix(".service")
    own_hint = NO_HINT if name in SERVICES else causes[0].hint
    subjects = [Subject(Kind.NETWORK if name in PODS else Kind.RKE2, node.name)]
    if name == NODE_OBJECT:
        subjects.append(Subject(Kind.NODE, node.name))
    finding = Finding(
        observed,
        where=node.name,
        details=[cause.observed for cause in causes],
        hint=own_hint or format_unit_hint(node.name, unit),
        level=level,
        subjects=subjects,
    )
    return [finding]


def check_nodes_returned(states: Mapping[Node, NodeState], baseline: Baseline) -> Findings:
    """Return a finding for each node that is less healthy than its baseline.

    Raises:
        InconclusiveError: There is no such node, but a part could not be measured.
    """
    findings = [
        finding
        for node, expected in baseline.items()
        for finding in check_node_returned(node, states[node], expected)
    ]
    return combine_findings(findings, ())


def describe_unawaited_parts(
    node: Node, state: NodeState, awaited: Collection[str]
) -> Iterator[str]:
    """Yield a note about the unhealthy pods and unmeasured parts that a drill does not wait for."""
    unhealthy = [name for name in PODS if name in state.parts and name not in state.unknown_parts]
    for names, problem in ((unhealthy, "unhealthy"), (state.unknown_parts, "not readable")):
        if parts := ", ".join(name for name in names if name not in awaited):
            yield f"the drill ignores what was already {problem} on {node.name}: {parts}"


def get_pod_status_delay(limits: Limits, baseline: Baseline, restarted: Collection[Node]) -> float:
    """Return for how many seconds the API may still show a restarted node's dead pods as Ready."""
    has_cni = any(CNI_POD in baseline.get(node, ()) for node in restarted)
    return min(limits.ready_holds, _POD_STATUS_DELAY_SECONDS) if has_cni else 0.0
