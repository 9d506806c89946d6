"""The health checks that the session passes to the drill engine."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.restore.workloads_before_restore import (
    ClusterWorkloads,
    check_only_control_planes,
)
from rke2_acceptance.drills.health import HealthChecks

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.requests import Client


def _check_only_control_planes(cluster: Cluster, client: Client) -> Findings:
    """Return findings if the cluster has anything besides its control plane."""
    contents = ClusterWorkloads(cluster, client).contents.refresh(cluster.first_control_plane)
    return check_only_control_planes(contents, cluster)


DRILL_HEALTH_CHECKS = HealthChecks(check_control_plane_health, _check_only_control_planes)
