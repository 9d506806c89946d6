"""Whether a DaemonSet is rolled out: half-way through, every pod is Running and Ready too."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.question import Observer, observation
from rke2_acceptance.asking.waiting import Lag, clears
from rke2_acceptance.subjects.nodes.registration_judge import pinned
from rke2_acceptance.subjects.pods.components import NAMESPACE, Components
from rke2_acceptance.subjects.pods.daemonsets import DaemonSet, DaemonSets

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.asking.findings import Findings, Wait
    from rke2_acceptance.asking.kube.pods import Everywhere
    from rke2_acceptance.asking.requests import Answer, Request
    from rke2_acceptance.inventory.cluster import Cluster


@dataclass(frozen=True, slots=True)
class Rollout:
    """Of one chart, by its name under `versions:`; `versions` has a pod for each that runs."""

    name: str
    sets: tuple[DaemonSet, ...]
    versions: dict[str, str]


def _cilium(cluster: Cluster) -> Sequence[Request]:
    return [*DaemonSets.listed.requests(cluster), *Components.agents.requests(cluster)]


def _csi(cluster: Cluster) -> Sequence[Request]:
    return [*DaemonSets.listed.requests(cluster), *Components.csi.requests(cluster)]


class Rollouts(Observer):
    """Each raises `Undecided` if the API does not tell."""

    @observation(_cilium)
    def cilium(self, _answers: Mapping[Request, Answer]) -> Rollout:
        """Cilium's agents."""
        return self._of("cilium", "cilium", Components(self.cluster, self.asker).agents())

    @observation(_csi)
    def csi(self, _answers: Mapping[Request, Answer]) -> Rollout:
        """The Ceph CSI driver."""
        return self._of("ceph-csi-rbd", "cephcsi", Components(self.cluster, self.asker).csi())

    def _of(self, name: str, image: str, seen: Everywhere) -> Rollout:
        sets = DaemonSets(self.cluster, self.asker).listed()
        versions = {
            found[1]: pod.name
            for pod in seen.pods
            for each in (
                *pod.images,
                *(label.value for label in pod.labels if "chart" in label.key),
            )
            if (found := re.search(rf"(?:[/-]{image}:|^{name}-)v?(\d+\.\d+\.\d+)", each))
        }
        own = (each for each in sets if each.namespace == NAMESPACE and each.name.startswith(name))
        return Rollout(name, tuple(own), versions)


def rolled_out(seen: Rollout, cluster: Cluster) -> Findings:
    """Every pod is of its DaemonSet's present template, and of the one pinned version."""
    found = [
        f"DaemonSet {excerpt(str(each))} is not rolled out: {each.updated * each.noticed} of "
        f"{each.desired} pods are up to date; next: `kubectl -n {NAMESPACE} get daemonsets`"
        for each in seen.sets
        if each.updated < each.desired or not each.noticed
    ]
    for version, pod in seen.versions.items():
        found += pinned(f"pod {excerpt(pod)}", seen.name, version, cluster)
    if len(seen.versions) > 1 and not found:
        found.append(f"{seen.name} runs as {' and '.join(seen.versions)}; next: finish the rollout")
    return tuple(found)


def rollout_ends(sample: Callable[[], Rollout], cluster: Cluster, wait: Wait, lag: Lag) -> Findings:
    """The same, once it has had its time."""
    return clears(lambda: rolled_out(sample(), cluster), wait, lag, "the rollout ends")
