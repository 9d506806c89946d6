"""The health checks that the engine of drills is handed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.drills.health import HealthChecks
from rke2_acceptance.subjects.control_plane.health import unhealthy
from rke2_acceptance.subjects.restore.workloads_before_restore import Occupied, control_planes_only

if TYPE_CHECKING:
    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.asking.requests import Asker
    from rke2_acceptance.inventory.cluster import Cluster


def _occupied(cluster: Cluster, asker: Asker) -> Findings:
    seen = Occupied(cluster, asker).seen_from.again(cluster.first_control_plane)
    return control_planes_only(seen, cluster)


HEALTH = HealthChecks(unhealthy, _occupied)
