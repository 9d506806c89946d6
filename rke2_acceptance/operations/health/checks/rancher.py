"""The part of H30 that looks for Rancher's agents. H13 checks the agent on each host."""

from collections.abc import Iterator
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.kube.lists import get_objects
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.workloads import WORKLOAD_KINDS
from rke2_acceptance.components.nodes.rancher import CLUSTER_AGENT, SERVER, detect_rancher
from rke2_acceptance.operations.health.api_findings import needs_api
lazy from rke2_acceptance.operations.health.context import HealthContext

# Scaling Fleet's agent down is a way to pause its deployments, so that is only a warning.
_LEVEL_BY_AGENT: Final = {CLUSTER_AGENT: Level.FAIL, "cattle-fleet-system/fleet-agent": Level.WARN}


@needs_api
def check_agents(ctx: HealthContext) -> Iterator[Finding]:
    """Yield Rancher's agents that were deleted or scaled to zero.

    An agent whose pods are unavailable is reported like any other workload.
    """
    workloads = {
        str(workload.metadata): workload
        for kind in WORKLOAD_KINDS
        for workload in get_objects(ctx, kind)
    }
    parts = ctx.cluster.parts | detect_rancher(get_objects(ctx, RegisteredNode), workloads.values())
    if Part.RANCHER not in parts:
        return
    if CLUSTER_AGENT not in workloads and SERVER not in workloads:
        yield Finding(
            "Rancher's cluster agent is missing, so Rancher cannot reach the cluster",
            code="H30.rancher-agent",
            where=CLUSTER_AGENT,
            diagnose=("kubectl -n cattle-system get deployments",),
            fix=(
                Fix("Apply the cluster's registration manifest from Rancher again."),
                Fix("If the cluster has left Rancher on purpose, waive this finding."),
            ),
        )
    for name, level in _LEVEL_BY_AGENT.items():
        agent = workloads.get(name)
        if agent and agent.desired == 0:
            scale = agent.metadata.kubectl("scale", agent.kind_name.lower())
            yield Finding(
                "Rancher's agent is scaled to zero",
                code="H30.rancher-agent",
                where=name,
                level=level,
                expected="expected at least one replica",
                fix=(Fix(f"{scale} --replicas=1"),),
            )
