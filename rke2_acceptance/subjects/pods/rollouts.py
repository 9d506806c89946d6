"""Whether a DaemonSet is rolled out: half-way through, every pod is Running and Ready too."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.findings import Finding, Findings, Wait
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.asking.waiting import Lag, clears
from rke2_acceptance.subjects.nodes.registration import pinned
from rke2_acceptance.subjects.pods.components import NAMESPACE, Components
from rke2_acceptance.subjects.pods.daemonsets import DaemonSet, DaemonSets

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.kube.pods import Everywhere
    from rke2_acceptance.inventory.cluster import Cluster


@dataclass(frozen=True, slots=True)
class Rollout:
    """Of one chart, by its name under `versions:`; `versions` has a pod for each that runs."""

    name: str
    sets: tuple[DaemonSet, ...]
    versions: dict[str, str]


class Rollouts(Observer):
    """The charts that run on every node."""

    @question
    def cilium(self) -> Asking[Rollout]:
        """Cilium's agents."""
        return self._of("cilium", "cilium", self.beside(Components).agents.asking())

    @question
    def csi(self) -> Asking[Rollout]:
        """The Ceph CSI driver."""
        return self._of("ceph-csi-rbd", "cephcsi", self.beside(Components).csi.asking())

    def _of(self, name: str, image: str, pods: Asking[Everywhere]) -> Asking[Rollout]:
        sets, seen = yield self.beside(DaemonSets).listed.asking(), pods
        versions = {
            found[1]: pod.name
            for pod in seen.pods
            for text in (*pod.images, *(each.value for each in pod.labels if "chart" in each.key))
            if (found := re.search(rf"(?:[/-]{image}:|^{name}-)v?(\d+\.\d+\.\d+)", text))
        }
        own = (each for each in sets if each.namespace == NAMESPACE and each.name.startswith(name))
        return Rollout(name, tuple(own), versions)


def rolled_out(seen: Rollout, cluster: Cluster) -> Findings:
    """Every pod is of its DaemonSet's present template, and of the one pinned version."""
    found: list[str] = []
    finding = partial(Finding, look=f"kubectl -n {NAMESPACE} get daemonsets -o wide")
    for each in seen.sets:
        if each.updated < each.desired or not each.noticed:
            rows = [f"{each.updated * each.noticed} of {each.desired} pods are up to date"]
            found.append(finding(f"DaemonSet {excerpt(str(each))} is not rolled out", rows=rows))
    for version, pod in seen.versions.items():
        found += pinned(f"pod {excerpt(pod)}", seen.name, version, cluster)
    if len(seen.versions) > 1 and not found:
        return (finding(f"{seen.name} runs as {' and '.join(seen.versions)}", right="must be one"),)
    return tuple(found)


def rollout_ends(sample: Callable[[], Rollout], cluster: Cluster, wait: Wait, lag: Lag) -> Findings:
    """The same, once it has had its time."""
    return clears(lambda: rolled_out(sample(), cluster), wait, lag, "the rollout ends")
