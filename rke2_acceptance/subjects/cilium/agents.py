"""Whether Cilium's agents serve the nodes that they run on (gate E.3)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.findings import Finding, Findings
from rke2_acceptance.subjects.nodes.readiness import AGENT_NOT_READY
from rke2_acceptance.subjects.pods.placement import unregistered

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.asking.kube.nodes import Registered
    from rke2_acceptance.inventory.cluster import Cluster, Node

AGENT_LOGS: Final = "kubectl -n kube-system logs -l k8s-app=cilium"
OPERATOR_LOGS: Final = "kubectl -n kube-system logs -l io.cilium/app=operator"
SHOW_CONFIG: Final = "kubectl -n kube-system get cm cilium-config -o yaml"


def members(seen: Registered, cluster: Cluster) -> list[Node]:
    """The inventory's nodes that are registered: as far as the cluster has been applied."""
    return [node for node in cluster.nodes if node.name in seen.names]


def served(seen: Registered, nodes: Iterable[Node]) -> Findings:
    """Each of these nodes is registered, and none waits for its agent.

    Cilium's operator takes its taint away once the agent can serve pods, which may be later than
    pod and node are Ready.
    """
    findings: list[str] = []
    for node in nodes:
        if (found := seen.node(node.name)) is None:
            findings += unregistered([node], ())
        elif any(taint.key == AGENT_NOT_READY for taint in found.taints):
            still = f"{node.name} still has the taint {AGENT_NOT_READY}"
            # It is the operator that takes the taint away, once the agent runs.
            findings.append(Finding(still, where=node.name, look=f"{AGENT_LOGS}\n{OPERATOR_LOGS}"))
    return tuple(findings)
