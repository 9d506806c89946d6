"""H15: every node runs the same versions, which are the inventory's and those on its disk."""

from __future__ import annotations

import re
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rke2_acceptance.applylog.health.results import API_CAUSE, Finding, Measurement, Urgency
from rke2_acceptance.asking.kube import objects
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.asking.kube.pods import parse_selected
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.health.queries import installation
from rke2_acceptance.health.queries.installation import Installation
from rke2_acceptance.subjects.etcd.status import EtcdStatus, of_the_pinned_version
from rke2_acceptance.subjects.nodes.registration import registered_as_planned
from rke2_acceptance.subjects.pods.components import Components
from rke2_acceptance.subjects.pods.rollouts import Rollouts, rolled_out

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.asking.kube.pods import Everywhere
    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.subjects.pods.rollouts import Rollout

_CAUSE: Final = "versions"
_SELECTOR: Final = "component in (kube-apiserver,kube-controller-manager,kube-scheduler,kube-proxy)"


class StaticPods(Observer):
    """The static pods whose version must be the kubelet's."""

    @question
    def listed(self) -> Asking[Everywhere]:
        """Return those of all nodes."""
        path = "/api/v1/namespaces/kube-system/pods"
        return objects.got(
            (yield objects.listing(self.cluster, path, labels=_SELECTOR)), parse_selected
        )


def list_requests(cluster: Cluster) -> Iterable[Request]:
    """Return the first requests of this check."""
    queries = Nodes.listed, StaticPods.listed, Rollouts.cilium, Rollouts.csi, EtcdStatus.everywhere
    return [
        *(installation.localize(cluster, r) for query in queries for r in query.requests(cluster)),
        *installation.list_node_requests(cluster, cluster.nodes, Installation.version),
    ]


def check_versions(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings for kubelets, static pods, etcd, binaries and the two pinned DaemonSets."""
    return ctx.isolate("nodes", _check_all(ctx), symptom_of=(API_CAUSE,))


def _check_all(ctx: HealthContext) -> Iterator[Finding]:
    cluster, nodes = ctx.cluster, ctx.query(Nodes).listed()
    kubelets = {node.name: node.kubelet for node in nodes.nodes if node.kubelet}
    versions = sorted(set(kubelets.values()))
    ctx.record(Measurement("kubelet_versions", len(versions), maximum=1))
    if len(versions) > 1:
        message = f"the kubelets run {' and '.join(versions)}"
        yield _report("H15.mixed", "nodes", message, "Finish the upgrade, one node at a time.")
    etcd = installation.query_localized(ctx, EtcdStatus).everywhere
    for subject, check in (
        ("nodes", lambda: registered_as_planned(nodes, cluster.nodes, cluster)),
        ("etcd", lambda: of_the_pinned_version(etcd(), cluster)),
    ):
        yield from ctx.from_gate("H15.inventory", subject, check, cause=_CAUSE)

    def check_binary(ctx: HealthContext, node: Node) -> Iterator[Finding]:
        on_disk = installation.query_localized(ctx, Installation).version(node)
        if on_disk != (active := kubelets.get(node.name, on_disk)):
            message = f"the rke2 binary on disk is {on_disk}, but {active} is running"
            fix = f"The next restart changes the version. Plan it, or reinstall {active}."
            yield _report("H15.binary", node.name, message, fix)

    yield from ctx.for_each_node(cluster.nodes, check_binary)
    for pod in ctx.query(StaticPods).listed().pods:
        expected = kubelets.get(pod.node, "").partition("+")[0]
        image = re.search(r":(v\d+\.\d+\.\d+)", " ".join(pod.images[:1]))
        if image and expected and image[1] != expected:
            message = f"{pod.name} runs {image[1]}, but the kubelet is {expected}"
            fix = "Look for an image override in RKE2's configuration, or finish the upgrade."
            finding = _report("H15.static-pod", pod.node, message, fix)
            yield replace(finding, waivable_as=(("H15", f"{pod.namespace}/{pod.name}"),))
    rollouts, pods = ctx.query(Rollouts), ctx.query(Components)
    yield from _check_rollout(ctx, rollouts.cilium(), pods.agents())
    yield from _check_rollout(ctx, rollouts.csi(), pods.csi())


def _check_rollout(ctx: HealthContext, rollout: Rollout, pods: Everywhere) -> Iterator[Finding]:
    unfinished = [s for s in rollout.sets if s.updated < s.desired or not s.noticed]
    if unfinished:
        # A rollout is still in progress if it began recently and has just replaced a pod.
        transition = timedelta(seconds=ctx.limits.transition)
        progressed = any(pod.since and ctx.now - pod.since < transition for pod in pods.pods)
        if ctx.measure_duration(f"rollout {rollout.name}") < transition and progressed:
            return
    cause = f"workload {unfinished[0].namespace}/{unfinished[0].name}" if unfinished else _CAUSE
    yield from ctx.from_gate(
        "H15.rollout", rollout.name, lambda: rolled_out(rollout, ctx.cluster), cause=cause
    )


def _report(code: str, subject: str, message: str, fix: str) -> Finding:
    return Finding(
        code,
        subject,
        message,
        urgency=Urgency.AT_RISK,
        diagnose=("kubectl get nodes",),
        fix=(fix,),
        cause=_CAUSE,
    )
