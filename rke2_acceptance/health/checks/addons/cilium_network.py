"""Part of H25: network problems that `cilium status` does not report."""

from __future__ import annotations

import re
from ipaddress import ip_network
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.agents import OPERATOR_LOGS, SHOW_CILIUM_CONFIG
from rke2_acceptance.components.cilium.endpoints import POD_POOL_HINT
from rke2_acceptance.components.cilium.health import CiliumCluster, is_component_pod
from rke2_acceptance.components.cilium.lan import HUBBLE_PORT
from rke2_acceptance.components.cilium.release import parse_cilium_config
from rke2_acceptance.components.cilium.status import AGENT_DAEMONSET, RELAY_DEPLOYMENT
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.queries.context import node_cause
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.tcp import Ports
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.custom_resources import CiliumNodeObject
from rke2_acceptance.queries.kube.lists import get_objects
from rke2_acceptance.queries.kube.workloads import DaemonSet
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster, Node

_CONFIG_PATH: Final = "/api/v1/namespaces/kube-system/configmaps/cilium-config"
# Multus and kube-router are left out, because they are commonly run together with Cilium.
_OTHER_CNI: Final = re.compile(r"\b(canal|flannel|calico-node|weave-net|antrea-agent|kube-ovn)\b")


def check_network(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems of nodes whose agent is Ready, and of Cilium's configuration."""
    pods = [pod for pod in ctx.query(CiliumCluster).system_pods().values() if pod.healthy]
    if not (nodes := {pod.node for pod in pods if is_component_pod(AGENT_DAEMONSET, pod)}):
        names = [daemon_set.metadata for daemon_set in get_objects(ctx, DaemonSet)]
        if any(name.name == AGENT_DAEMONSET and name.namespace != "kube-system" for name in names):
            ctx.leave_out("pod CIDRs and configuration", "Cilium is not in kube-system")
        # Otherwise, the check of the agents has already reported the cause.
        return
    yield from _check_other_cni(ctx)
    yield from _check_pod_cidrs(ctx, nodes)
    yield from _check_policy_enforcement(ctx)
    has_hubble = ctx.applies("Hubble's relay and port", Part.HUBBLE, "H25.hubble-port")
    if has_hubble and any(is_component_pod(RELAY_DEPLOYMENT, pod) for pod in pods):
        yield from ctx.for_each_node(
            _list_probing_nodes(ctx.cluster), lambda _, node: _check_hubble_port(ctx, node, nodes)
        )


def _check_other_cni(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding for each DaemonSet that belongs to another CNI."""
    for name in (daemon_set.metadata for daemon_set in get_objects(ctx, DaemonSet)):
        if _OTHER_CNI.search(name.name):
            message = "this DaemonSet is a second CNI, which conflicts with Cilium"
            yield _build_finding(
                "other-cni", str(name), message, name.kubectl("describe", "daemonset")
            )


def _check_pod_cidrs(ctx: HealthContext, nodes: Collection[str]) -> Iterator[Finding]:
    """Yield a finding for each node whose pod CIDR is missing, overlapping or out of range."""
    cidrs = {
        item.metadata.name: item.spec.ipam.pod_cidrs for item in get_objects(ctx, CiliumNodeObject)
    }
    for node in sorted(set(nodes) - cidrs.keys()):
        message = "the node has no CiliumNode, so other nodes have no route to its pods"
        yield _build_finding("node", node, message, OPERATOR_LOGS, symptom_of=(node_cause(node),))
    networks = sorted(
        (
            (network, node)
            for node in cidrs.keys() & nodes
            for network in map(ip_network, cidrs[node])
        ),
        key=lambda pair: (pair[0].version, pair),
    )
    for network, node in networks:
        pods = ctx.cluster.network.pods if network.version == 4 else ctx.cluster.network.pods_v6
        if pods and (network.network_address not in pods or network.prefixlen < pods.prefixlen):
            message = f"Cilium gives its pods addresses from {network}, which is outside {pods}"
            yield _build_finding("pod-cidr", node, message, POD_POOL_HINT, cause="cilium pool")
    for (first, owner), (second, node) in pairwise(networks):
        if first.overlaps(second):
            message = f"its pod CIDR {second} overlaps {first} of {owner}"
            yield _build_finding("pod-cidr", node, message, OPERATOR_LOGS)


def _check_policy_enforcement(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if Cilium is configured never to enforce NetworkPolicies."""
    (result,) = ctx.client.send([objects.build_list_request(ctx.cluster, _CONFIG_PATH)]).values()
    config = objects.parse_response(result, parse_cilium_config)
    if not config:
        raise ParseError("the ConfigMap cilium-config has no data")
    if config.get("enable-policy") == "never":
        message = "NetworkPolicies are not enforced, because `enable-policy` is `never`"
        yield _build_finding(
            "policies", "cilium", message, f"{SHOW_CILIUM_CONFIG} | grep enable-policy"
        )


def _list_known_nodes(cluster: Cluster) -> list[Node]:
    """Return the nodes whose address may be used. That of an unreachable node is not trusted."""
    return [node for node in cluster.nodes if not node.unreachable_reason]


def _list_probing_nodes(cluster: Cluster) -> tuple[Node, ...]:
    """Return two nodes, so that every node is probed from another one at a linear cost."""
    nodes = _list_known_nodes(cluster)
    return tuple(nodes[:2]) if len(nodes) > 1 else ()


def _list_hubble_targets(cluster: Cluster, source: Node) -> dict[str, str]:
    """Return the names of the nodes that this node probes, by `address/port`."""
    first, *others = _list_known_nodes(cluster)
    return {
        f"{node.address}/{HUBBLE_PORT}": node.name
        for node in (others if source == first else [first])
    }


def _check_hubble_port(
    ctx: HealthContext, source: Node, nodes: Collection[str]
) -> Iterator[Finding]:
    """Yield a finding for each of `nodes` whose Hubble port is unreachable from `source`."""
    targets = _list_hubble_targets(ctx.cluster, source)
    closed = ctx.query(Ports).find_closed(source.name, tuple(targets), ctx.limits.connect)
    for target, reason in closed.items():
        if (node := targets[target]) in nodes:
            message = f"Hubble's port {HUBBLE_PORT} is unreachable from {source.name}: {reason}"
            diagnose = f"on {source.name}: nc -vz -w 3 {target.replace('/', ' ')}"
            yield _build_finding(
                "hubble-port", node, message, diagnose, symptom_of=(node_cause(node),)
            )


def _build_finding(kind: str, subject: str, message: str, diagnose: str, **fields: Any) -> Finding:
    """Return a finding with the code `H25.<kind>` that a waiver for `cilium` covers."""
    fields |= {"diagnose": (diagnose,), "waivable_as": (("H25", "cilium"),)}
    return Finding(message, code=f"H25.{kind}", where=subject, **fields)
