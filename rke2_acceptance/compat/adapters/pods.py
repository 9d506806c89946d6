"""`pods.everywhere()` as in release 0.1, with each pod's containers and conditions."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rke2_acceptance.asking.answers import succeeded, understood
from rke2_acceptance.asking.kube import kubectl
from rke2_acceptance.asking.kube.pods import Everywhere, Pods, parse_pods
from rke2_acceptance.asking.question import Asking, Observer, question


class _CompletePods(Observer):
    @question
    def everywhere(self) -> Asking[Everywhere]:
        """Return the pods of all namespaces, listed with kubectl on the first server."""
        # A complete pod includes its environment, which must not reach the evidence.
        answer = yield replace(kubectl.get(self.cluster, "pods -A"), secret=True)
        return understood(succeeded(answer), parse_pods, quote=False)


def everywhere(pods: Pods, query: Any, for_0_1: bool) -> Any:
    """Adapt the query, which fetches only a few fields of each pod since release 0.2."""
    return pods.beside(_CompletePods).everywhere if for_0_1 else query
