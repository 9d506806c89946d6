"""Rules on the cluster's state. What they find is the cause of failures that logs only describe."""

import re
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Urgency
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.configuration import ConfigMap
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, get_pods
from rke2_acceptance.common.findings.repairs import Edit, Effect, Premise
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_count, format_first_names
from rke2_acceptance.components.cilium.release import CONFIG_MAP_NAME, parse_cilium_config
from rke2_acceptance.operations.diagnosis.sandboxes import CNI_AGENT
from rke2_acceptance.procedures.rolls.version import parse_kubernetes_version
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode

VERSIONS_CAUSE: Final = "versions"
_MAX_NAMES: Final = 3
_SERVICE_PROXY: Final = re.compile(r".*[/-]kube-(proxy|router)(-.*)?")


def list_newer_kubelets(nodes: Collection[RegisteredNode]) -> list[RegisteredNode]:
    """Return the nodes whose kubelet has a newer minor version than an API server that it uses."""
    minor_versions = {
        node: version[:2] for node in nodes if (version := parse_kubernetes_version(node.kubelet))
    }
    api_versions = [version for node, version in minor_versions.items() if node.runs_api_server]
    return [
        node
        for node, version in minor_versions.items()
        # A kubelet uses only its own API server if its node has one.
        if not node.runs_api_server and version > min(api_versions, default=version)
    ]


def check_version_skew(nodes: Collection[RegisteredNode]) -> Iterator[Finding]:
    """Yield a finding if a kubelet is newer than an API server. Kubernetes does not support it."""
    newer = list_newer_kubelets(nodes)
    if not newer:
        return
    names = format_first_names([node.name for node in newer], _MAX_NAMES)
    kubelets = " and ".join(sorted({node.kubelet for node in newer}))
    servers = " and ".join(sorted({node.kubelet for node in nodes if node.runs_api_server}))
    stop = "Upgrade no further agent. The servers come first."
    upgrade = "Upgrade the servers one at a time, without skipping a minor version"
    # An older etcd refuses the data of a newer one.
    if agents := [node.name for node in newer if not node.runs_etcd]:
        agent_names = format_first_names(agents, _MAX_NAMES)
        upgrade += f", or reinstall the oldest server's version on {agent_names}"
    has_etcd = len(agents) < len(newer)
    upgrade += ". Do not downgrade a server that runs etcd." if has_etcd else "."
    yield Finding(
        f"the kubelet of {names} ({kubelets}) is newer than an API server ({servers})",
        code="H15.mixed",
        where="nodes",
        diagnose=("kubectl get nodes",),
        fix=(Fix(stop, Effect.HARMLESS), Fix(upgrade, Effect.CONTINUES_ROLLOUT, Effect.DELETES)),
        cause=VERSIONS_CAUSE,
    )


def check_shared_addresses(nodes: Collection[RegisteredNode]) -> Iterator[Finding]:
    """Yield a finding for each node whose primary address is also that of another node."""
    addresses = {
        node.name: node.valid_addresses[0]
        for node in nodes
        # The address of a machine that is gone may have been reused. A cloud provider also lists
        # further addresses, such as a VIP or a local bridge's, which need not be unique.
        if node.valid_addresses and _is_reporting(node)
    }
    counts = Counter(addresses.values())
    correct = (
        "Set `node-ip` on each node to an address of its own, and make the CNI use that interface. "
        "If a server's address changes, its etcd member has to join again."
    )
    for name, address in addresses.items():
        if others := counts[address] - 1:
            yield Finding(
                f"{name} shares its address {address} with {format_count(others, 'other node')}",
                code="H16.address",
                where=name,
                urgency=Urgency.NODE_DOWN,
                diagnose=("kubectl get nodes -o wide",),
                fix=(
                    Fix(correct, Effect.HARMLESS, edits=Edit.IN_PART),
                    Fix("Then restart RKE2 on one node at a time.", Effect.STOPS_NODE),
                ),
                cause=f"address {address}",
            )


def list_nodes_without_proxy(ctx: Context) -> set[str]:
    """Return the live nodes that have no kube-proxy because RKE2's settings disable it."""
    nodes = get_nodes(ctx).values()
    if not any(node.disables("kube-proxy") for node in nodes):
        return set()
    served = {pod.node for pod in get_pods(ctx) if _SERVICE_PROXY.fullmatch(pod.workload)}
    return {node.name for node in nodes if _is_reporting(node)} - served


def check_service_proxy(ctx: Context) -> Iterator[Finding]:
    """Yield a finding if kube-proxy is disabled, nothing replaces it, and the network is broken.

    A proxy could run on the hosts themselves, so the settings alone do not fail. Calico can
    replace kube-proxy too, but its settings are not read, so it never gets this finding.
    """
    cni = ctx.cluster.network.cni
    if not _has_broken_network_pod(ctx, list_nodes_without_proxy(ctx)):
        return
    if cni in {Cni.CANAL, Cni.FLANNEL} or (cni is Cni.CILIUM and _is_cilium_replacement_off(ctx)):
        enable = "Remove `disable-kube-proxy` from the configuration of every server."
        restart = "Then restart RKE2 on one node at a time, servers first."
        replace = (
            "Or set `kubeProxyReplacement: true`, `k8sServiceHost: localhost` and "
            "`k8sServicePort: 6443` in Cilium's values."
        )
        fix = [
            Fix(enable, Effect.HARMLESS, edits=Edit.SERVER_SETTING),
            Fix(restart, Effect.STOPS_NODE),
        ]
        if cni is Cni.CILIUM:
            fix.append(Fix(replace, Effect.CHANGES_ETCD, Effect.STOPS))
            fix.append(
                Fix(
                    "set those values in the HelmChartConfig rke2-cilium.",
                    Effect.CHANGES_ETCD,
                    premise=Premise.PACKAGED_CNI,
                )
            )
        yield Finding(
            f"kube-proxy is disabled and {cni} does not replace it, so Services do not work",
            code="H17.kube-proxy",
            where="kube-proxy",
            urgency=Urgency.CLUSTER_DOWN,
            fix=tuple(fix),
        )


def _is_reporting(node: RegisteredNode) -> bool:
    """Return whether the node's kubelet still reports, so that its state is current."""
    return node.status.find("Ready", "True", "False") is not None


def _has_broken_network_pod(ctx: Context, nodes: Collection[str]) -> bool:
    """Return whether the CNI or DNS fails on one of these nodes. Both use the API's Service."""
    return any(
        CNI_AGENT.fullmatch(pod.workload) or pod.workload.endswith("coredns")
        for pod in get_pods(ctx)
        if pod.node in nodes and not (pod.ready or pod.finished or pod.deletion_due)
        if any(container.restart_count for container in pod.containers)
        or (ctx.now - pod.since).total_seconds() >= ctx.limits.transition
    )


def _is_cilium_replacement_off(ctx: Context) -> bool:
    """Return whether Cilium's configuration can be read, and leaves Services to kube-proxy."""
    path = ConfigMap.path_of(CONFIG_MAP_NAME, "kube-system")
    (result,) = ctx.client.send([objects.build_list_request(ctx.cluster, path)]).values()
    with suppress(InconclusiveError):
        config = objects.parse_response(result, parse_cilium_config)
        return config.get("kube-proxy-replacement") in {"false", "disabled"}
    return False
