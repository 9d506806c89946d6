"""The health checks that the session passes to the drill engine."""

from collections.abc import Sequence

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.control_plane.servers import Servers
from rke2_acceptance.components.nodes.killall import Killall, check_killall_is_safe
from rke2_acceptance.components.nodes.restore_guard import RestoreGuards, describe_guard
from rke2_acceptance.components.restore_drill.workloads_before_restore import (
    ClusterWorkloads,
    check_only_control_planes,
)
from rke2_acceptance.drills.health import DisruptionKind, HealthChecks
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.drills.read_only_context import ReadOnlyContext
lazy from rke2_acceptance.operations.disruption.assessment import check_for_drill


def _check_only_control_planes(cluster: Cluster, client: Client) -> Findings:
    """Return findings if the cluster has anything besides its control plane."""
    contents = ClusterWorkloads(cluster, client).contents.refresh(cluster.first_control_plane)
    return check_only_control_planes(contents, cluster)


def _check_no_restore_guard(cluster: Cluster, client: Client, node: Node) -> Findings:
    """Return a finding if the node has the start guard of a restore."""
    if RestoreGuards(cluster, client).is_guarded.refresh(node):
        return (Finding(describe_guard(node), where=node.name, cause="open restore"),)
    return ()


def _check_killall(cluster: Cluster, client: Client, node: Node) -> Findings:
    """Return a finding if the node's `rke2-killall.sh` could delete RKE2's data."""
    return tuple(check_killall_is_safe(node.name, Killall(cluster, client).endangered_mounts(node)))


def _check_disruption(
    context: ReadOnlyContext, nodes: Sequence[Node], kind: DisruptionKind
) -> Findings:
    """Return the obstacles that refuse a drill."""
    return check_for_drill(context, nodes, kind)


DRILL_HEALTH_CHECKS = HealthChecks(
    check_control_plane_health,
    _check_only_control_planes,
    _check_no_restore_guard,
    _check_killall,
    _check_disruption,
    read_states=lambda cluster, client, agents: Servers(cluster, client).states(agents),
    read_service_states=lambda cluster, client, agents: Servers(cluster, client).service_states(
        agents
    ),
)
