"""H15: every node runs the same versions, which are the inventory's and those on its disk."""

import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from msgspec import structs

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.nodes import Nodes, RegisteredNode
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.components.etcd.status import EtcdStatus, check_etcd_version_matches
from rke2_acceptance.components.nodes.installation import Installation, normalize_version
from rke2_acceptance.components.nodes.readiness import (
    check_node_matches_inventory,
    check_nodes_match_inventory,
)
from rke2_acceptance.components.pods.rollouts import Rollouts, check_rollout_complete
from rke2_acceptance.components.pods.system_components import Components
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
from rke2_acceptance.operations.diagnosis.state_rules import VERSIONS_CAUSE, check_version_skew
from rke2_acceptance.operations.health import rolls
from rke2_acceptance.operations.health.api_findings import leave_out_if_forbidden
from rke2_acceptance.operations.health.skipped import check_nodes_left_behind
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus, Roll
from rke2_acceptance.records.applylog.health.results import VERSIONS
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList
lazy from rke2_acceptance.cluster.queries.kube.pods import PodList
lazy from rke2_acceptance.components.pods.rollouts import Rollout
lazy from rke2_acceptance.operations.health.context import HealthContext

_SELECTOR: Final = "component in (kube-apiserver,kube-controller-manager,kube-scheduler,kube-proxy)"


class StaticPods(Observer):
    """The static pods whose version must be the kubelet's."""

    @query
    def pods(self) -> Query[PodList]:
        """Return the API server, controller manager, scheduler and kube-proxy pods of all nodes."""
        path = "/api/v1/namespaces/kube-system/pods"
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, path, label_selector=_SELECTOR)),
            parse_selected_pods,
        )


def _has_etcd_pin(cluster: Cluster) -> bool:
    """Return whether etcd's version is compared with the inventory. It follows RKE2's otherwise."""
    return bool(cluster.etcd_nodes) and "etcd" in cluster.versions


def check_versions(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings for kubelets, static pods, etcd, binaries and the two pinned DaemonSets."""
    yield from rolls.check_roll_age(ctx)
    for finding in ctx.isolate("nodes", _check_all(ctx), symptom_of=(API_CAUSE,)):
        is_failure = finding.level is Level.FAIL
        if is_failure and ctx.roll and _is_explained_by_upgrade(finding, ctx, ctx.roll):
            yield rolls.excuse(finding, ctx.roll, "it is between the old version and its target")
        else:
            yield finding


def _is_explained_by_upgrade(finding: Finding, ctx: HealthContext, roll: Roll) -> bool:
    """Return whether the finding involves only the old versions and the target of an upgrade."""
    if not rolls.is_excusing(roll, RollKind.UPGRADE, ctx.limits, ctx.now):
        return False
    cluster = ctx.cluster
    nodes = ctx.query(Nodes).via_api()
    expected = {node.name: rolls.list_expected_versions(roll, node.name) for node in nodes.nodes}
    if finding.code == "H15.mixed":
        compared = [node for node in nodes.nodes if node.kubelet and node.name not in ctx.skipped]
        return all(node.kubelet in expected[node.name] for node in compared)
    if (finding.code, finding.where) == ("H15.inventory", "etcd"):
        views = ctx.query(EtcdStatus).via_all_servers()
        return rolls.has_two_etcd_versions_at_most(views, cluster)
    registered = nodes.find_node(finding.where)
    if (
        registered is None
        or registered.kubelet not in expected[registered.name]
        or registered.name in roll.list_nodes(NodeStatus.FAILED)
    ):
        return False
    if finding.code == "H15.binary":
        node = cluster.node(registered.name)
        return ctx.query(Installation).binary_version(node) == roll.target
    # The inventory may pin either version. Nothing else about the node may differ from it.
    old = roll.facts["versions"].get(registered.name)
    return finding.code == "H15.inventory" and any(
        not check_node_matches_inventory(
            _with_version(registered, str(version)),
            cluster.node(registered.name),
            cluster,
        )
        for version in (old, roll.target)
    )


def _check_all(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding for each component that does not run the expected version."""
    cluster, nodes = ctx.cluster, ctx.query(Nodes).via_api()
    releases = [
        node.kubelet for node in nodes.nodes if node.is_linux and node.name not in ctx.skipped
    ]
    kubelets = {node.name: node.match_version(releases) for node in nodes.nodes if node.kubelet}
    yield from _check_skipped_nodes(ctx, nodes)
    kubelets = {name: kubelet for name, kubelet in kubelets.items() if name not in ctx.skipped}
    versions = sorted(set(kubelets.values()))
    ctx.record(Measurement("kubelet_versions", len(versions), maximum=1))
    ctx.facts[VERSIONS] = list(map(normalize_version, versions))
    if skew := list(check_version_skew([node for node in nodes.nodes if node.name in kubelets])):
        yield from skew
    elif len(versions) > 1:
        message = f"the kubelets run {' and '.join(versions)}"
        fix = Fix("Finish the upgrade, one node at a time and servers first.")
        yield _build_finding("H15.mixed", "nodes", message, fix)
    if not cluster.versions.keys() & {"rke2", "kubernetes"}:
        reason = "none is pinned, so the nodes only have to agree"
        ctx.leave_out("the expected version", reason)
    etcd = ctx.query(EtcdStatus).via_all_servers
    checks = {"nodes": lambda: check_nodes_match_inventory(nodes, cluster.nodes, cluster)}
    if _has_etcd_pin(cluster) and not cluster.is_api_only:
        checks["etcd"] = lambda: check_etcd_version_matches(etcd(), cluster)
    for subject, check in checks.items():
        yield from ctx.from_gate("H15.inventory", subject, check, cause=VERSIONS_CAUSE)

    def check_binary(ctx: HealthContext, node: Node) -> Iterator[Finding]:
        on_disk = ctx.query(Installation).binary_version(node)
        active = kubelets.get(node.name, on_disk)
        if normalize_version(on_disk) != normalize_version(active):
            message = f"the rke2 binary on disk is {on_disk}, but {active} is running"
            fix = Fix(f"The next restart changes the version. Plan it, or reinstall {active}.")
            yield _build_finding("H15.binary", node.name, message, fix)

    if not cluster.is_api_only:
        yield from ctx.for_each_node(cluster.nodes, check_binary)
    else:
        (request,) = StaticPods.pods.first_requests(cluster)
        result = ctx.client.send([request])[request]
        codes = ("H15.static-pod", "H15.rollout")
        if leave_out_if_forbidden(ctx, result, "static pods and rollouts", "pods", *codes):
            return
    for pod in ctx.query(StaticPods).pods().pods:
        expected = kubelets.get(pod.node, "").partition("+")[0]
        image = re.search(r":(v\d+\.\d+\.\d+)", " ".join(pod.images[:1]))
        if image and expected and image[1] != expected:
            message = f"{pod.name} runs {image[1]}, but the kubelet is {expected}"
            fix = Fix("Look for an image override in RKE2's configuration, or finish the upgrade.")
            finding = _build_finding("H15.static-pod", pod.node, message, fix)
            yield finding.copy_with(waivable_as=(("H15", f"{pod.namespace}/{pod.name}"),))
    rollouts, pods = ctx.query(Rollouts), ctx.query(Components)
    if ctx.applies("Cilium's rollout", Part.CILIUM, "H15.rollout cilium"):
        yield from _check_rollout(ctx, rollouts.cilium(), pods.agents())
    if ctx.applies("the Ceph driver's rollout", Part.CEPH, "H15.rollout ceph-csi-rbd"):
        yield from _check_rollout(ctx, rollouts.csi(), pods.csi())


def _check_skipped_nodes(ctx: HealthContext, nodes: NodeList) -> Iterator[Finding]:
    """Warn about the nodes that the latest roll has left behind, if the nodes differ at all."""
    is_uniform = len({(node.kubelet, node.is_ready) for node in nodes.nodes}) <= 1
    if is_uniform and nodes.names.issuperset(node.name for node in ctx.cluster.nodes):
        return
    if roll := ctx.roll or ctx.query(rolls.OpenRoll).find_latest():
        yield from check_nodes_left_behind(roll, ctx.cluster, nodes)


def _check_rollout(ctx: HealthContext, rollout: Rollout, pods: PodList) -> Iterator[Finding]:
    """Yield the problems of a DaemonSet's rollout, unless it is recent and progressing."""
    unfinished = [
        daemonset
        for daemonset in rollout.daemonsets
        if daemonset.updated < daemonset.desired or not daemonset.is_status_current
    ]
    if unfinished:
        # A rollout is still in progress if it began recently and has just replaced a pod.
        transition = timedelta(seconds=ctx.limits.transition)
        progressed = any(pod.since and ctx.now - pod.since < transition for pod in pods.pods)
        if ctx.measure_duration(f"rollout {rollout.name}") < transition and progressed:
            return
    cause = (
        f"workload {unfinished[0].namespace}/{unfinished[0].name}" if unfinished else VERSIONS_CAUSE
    )
    yield from ctx.from_gate(
        "H15.rollout",
        rollout.name,
        lambda: check_rollout_complete(rollout, ctx.cluster),
        cause=cause,
    )


def _build_finding(code: str, subject: str, message: str, fix: Fix) -> Finding:
    """Return a finding about node versions that marks the cluster as at risk."""
    return Finding(
        message,
        code=code,
        where=subject,
        urgency=Urgency.AT_RISK,
        diagnose=("kubectl get nodes",),
        fix=(fix,),
        cause=VERSIONS_CAUSE,
    )


def _with_version(node: RegisteredNode, version: str) -> RegisteredNode:
    """Return the node as it would be if its kubelet had that version."""
    node_info = structs.replace(node.status.node_info, kubelet_version=version)
    return structs.replace(node, status=structs.replace(node.status, node_info=node_info))
