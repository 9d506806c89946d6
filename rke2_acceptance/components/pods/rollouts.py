"""Whether a DaemonSet is rolled out: half-way through, every pod is Running and Ready too."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.registration import check_version_matches_pin
from rke2_acceptance.components.pods.daemonsets import DaemonSet, DaemonSets
from rke2_acceptance.components.pods.system_components import SYSTEM_NAMESPACE, Components
from rke2_acceptance.queries.findings import Finding, Findings, Wait
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt
from rke2_acceptance.queries.settling import WaitPolicy, check_eventually

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.kube.pods import PodList


@dataclass(frozen=True, slots=True)
class Rollout:
    """Of one chart, by its name under `versions:`; `versions` has a pod for each that runs."""

    name: str
    daemonsets: tuple[DaemonSet, ...]
    versions: dict[str, str]


class Rollouts(Observer):
    """The charts that run on every node."""

    @query
    def cilium(self) -> Query[Rollout]:
        """Cilium's agents."""
        return self._query_rollout(
            "cilium", "cilium", self.observer_for(Components).agents.subquery()
        )

    @query
    def csi(self) -> Query[Rollout]:
        """The Ceph CSI driver."""
        return self._query_rollout(
            "ceph-csi-rbd", "cephcsi", self.observer_for(Components).csi.subquery()
        )

    def _query_rollout(self, chart: str, image: str, pods_query: Query[PodList]) -> Query[Rollout]:
        sets, seen = yield self.observer_for(DaemonSets).all_daemonsets.subquery(), pods_query
        versions = {
            found[1]: pod.name
            for pod in seen.pods
            for text in (*pod.images, *(each.value for each in pod.labels if "chart" in each.key))
            if (found := re.search(rf"(?:[/-]{image}:|^{chart}-)v?(\d+\.\d+\.\d+)", text))
        }
        own = (
            each
            for each in sets
            if each.namespace == SYSTEM_NAMESPACE and each.name.startswith(chart)
        )
        return Rollout(chart, tuple(own), versions)


def check_rollout_complete(rollout: Rollout, cluster: Cluster) -> Findings:
    """Every pod is of its DaemonSet's present template, and of the one pinned version."""
    found: list[str] = []
    finding = partial(Finding, hint=f"kubectl -n {SYSTEM_NAMESPACE} get daemonsets -o wide")
    for each in rollout.daemonsets:
        if each.updated < each.desired or not each.is_status_current:
            rows = [
                f"{each.updated * each.is_status_current} of {each.desired} pods are up to date"
            ]
            found.append(finding(f"DaemonSet {excerpt(str(each))} is not rolled out", details=rows))
    for version, pod in rollout.versions.items():
        found += check_version_matches_pin(f"pod {excerpt(pod)}", rollout.name, version, cluster)
    if len(rollout.versions) > 1 and not found:
        return (
            finding(
                f"{rollout.name} runs as {' and '.join(rollout.versions)}", expected="must be one"
            ),
        )
    return tuple(found)


def check_rollout_completes_in_time(
    get_rollout: Callable[[], Rollout], cluster: Cluster, wait: Wait, policy: WaitPolicy
) -> Findings:
    """The same, once it has had its time."""
    return check_eventually(
        lambda: check_rollout_complete(get_rollout(), cluster), wait, policy, "the rollout ends"
    )
