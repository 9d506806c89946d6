"""Phase D2, full validation: nodes, components, CiliumNodes (runbook, "Phase D2")."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.api import check_all, check_eventually, gate, require_no_findings
from rke2_acceptance.components.cilium.endpoints import check_ciliumnodes, summarize_pod_cidrs
from rke2_acceptance.components.nodes.readiness import (
    StableReadinessCheck,
    check_no_unexpected_nodes,
    check_nodes_match_inventory,
)
from rke2_acceptance.components.nodes.units import check_all_units_running, check_units_stay_up
from rke2_acceptance.components.pods.rollouts import Rollouts, check_rollout_completes_in_time
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    CILIUM_OPERATOR,
    COREDNS,
    COREDNS_AUTOSCALER,
    HUBBLE_RELAY,
    KUBE_PROXY,
    METRICS_SERVER,
    check_component_running,
    check_no_pods_on_unknown_nodes,
    check_one_ready_pod_per_node,
    map_pods_to_nodes,
    omit_surplus_replicas,
)
from rke2_acceptance.components.workers.agents import check_exactly_workers_labelled
from rke2_acceptance.queries.polling import after_restart_policy, node_ready_policy

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.api import Cluster, Findings, Wait
    from rke2_acceptance.components.cilium.endpoints import CiliumNodes
    from rke2_acceptance.components.nodes.readiness import NodeHeartbeat
    from rke2_acceptance.components.pods.system_components import Component, Components
    from rke2_acceptance.queries.host.units import Units
    from rke2_acceptance.queries.kube.nodes import Nodes
    from rke2_acceptance.queries.kube.pods import PodList

    Record = Callable[[str, object], None]


@gate("D2.nodes")
def test_all_nodes_are_ready_and_stay_so(
    node_heartbeat: NodeHeartbeat, units: Units, cluster: Cluster, wait: Wait, nodes: Nodes
) -> None:
    """Runbook D2: `get nodes` → 6 nodes, ALL Ready (60 x 10 s).

    STOP: any node not Ready after the retry window.
    """
    poll_heartbeats, poll_units = (
        node_heartbeat.for_all_nodes.polling(),
        units.rke2_by_node.polling(),
    )
    check_stable = StableReadinessCheck(cluster.limits)

    def check() -> Findings:
        heartbeats, states = poll_heartbeats(), poll_units()
        return check_all(
            lambda: check_no_unexpected_nodes(heartbeats.registered_names, cluster),
            lambda: check_stable(heartbeats.heartbeats),
            lambda: check_all_units_running(states),
        )

    require_no_findings(
        check_eventually(check, wait, node_ready_policy(cluster.limits), "all nodes are Ready")
    )
    findings = check_nodes_match_inventory(
        nodes.via_api(), cluster.nodes, cluster
    ) or check_units_stay_up(
        units.rke2_by_node(),
        lambda name: units.rke2.refresh(cluster.node(name)),
        wait,
        cluster.limits,
    )
    require_no_findings(findings)


@gate("D2.labels")
def test_exactly_three_workers_carry_the_exact_label(nodes: Nodes, cluster: Cluster) -> None:
    """Runbook D2: `get nodes -l wetopi.io/role=platform` → exactly 3, each with the exact label.

    STOP: a platform worker without the exact label.
    """
    require_no_findings(check_exactly_workers_labelled(nodes.via_api(), cluster))


def require_component_running(
    poll_pods: Callable[[], PodList],
    component: Component,
    cluster: Cluster,
    wait: Wait,
    record: Record,
) -> None:
    """Wait until the component's pods are Running and Ready, and fail the gate on timeout."""

    def check() -> Findings:
        pod_list = poll_pods()
        record("pods", map_pods_to_nodes(pod_list, component))
        return check_component_running(pod_list, component)

    require_no_findings(
        check_eventually(
            check, wait, after_restart_policy(cluster.limits), f"{component.name} runs"
        )
    )


def require_component_on_all_nodes(
    poll_pods: Callable[[], PodList],
    component: Component,
    cluster: Cluster,
    wait: Wait,
    record: Record,
) -> None:
    """Wait until every node has one Ready pod of the component, and fail the gate on timeout."""

    def check() -> Findings:
        pod_list = poll_pods()
        record("pods", map_pods_to_nodes(pod_list, component))
        return (
            *check_one_ready_pod_per_node(pod_list, component, cluster.nodes),
            *check_no_pods_on_unknown_nodes(pod_list, component, cluster),
        )

    findings = check_eventually(
        check, wait, after_restart_policy(cluster.limits), f"{component.name} runs on each node"
    )
    require_no_findings(findings)


@gate("D2.coredns")
def test_coredns_runs(components: Components, cluster: Cluster, wait: Wait, record: Record) -> None:
    """Runbook D2: `get pods -l k8s-app=kube-dns` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    require_component_running(components.coredns.polling(), COREDNS, cluster, wait, record)


@gate("D2.autoscaler")
def test_the_coredns_autoscaler_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l k8s-app=kube-dns-autoscaler` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    require_component_running(
        components.autoscaler.polling(), COREDNS_AUTOSCALER, cluster, wait, record
    )


@gate("D2.metrics")
def test_metrics_server_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l app=rke2-metrics-server` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    require_component_running(components.metrics.polling(), METRICS_SERVER, cluster, wait, record)


@gate("D2.operator")
def test_two_cilium_operators_run(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l io.cilium/app=operator` → Running+Ready, at least 2.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    poll_pods = components.operators.polling()
    operator = replace(CILIUM_OPERATOR, min_pods=min(CILIUM_OPERATOR.min_pods, len(cluster.nodes)))
    require_component_running(
        lambda: omit_surplus_replicas(poll_pods(), cluster), operator, cluster, wait, record
    )


@gate("D2.relay")
def test_hubble_relay_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l k8s-app=hubble-relay` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    require_component_running(components.relay.polling(), HUBBLE_RELAY, cluster, wait, record)


@gate("D2.agents")
def test_one_cilium_agent_runs_on_each_node(
    components: Components, cluster: Cluster, wait: Wait, record: Record, rollouts: Rollouts
) -> None:
    """Runbook D2: `get pods -l k8s-app=cilium` → exactly one Running+Ready on each of the nodes.

    STOP: missing cilium-ds pod on any node.
    """
    require_component_on_all_nodes(components.agents.polling(), CILIUM_AGENT, cluster, wait, record)
    require_no_findings(
        check_rollout_completes_in_time(
            rollouts.cilium.polling(), cluster, wait, after_restart_policy(cluster.limits)
        )
    )


@gate("D2.kube-proxy")
def test_one_kube_proxy_runs_on_each_node(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l component=kube-proxy` → Running+Ready, one per node.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    require_component_on_all_nodes(
        components.kube_proxies.polling(), KUBE_PROXY, cluster, wait, record
    )


@gate("D2.ciliumnodes")
def test_each_node_has_one_ciliumnode_with_addresses_of_its_own(
    ciliumnodes: CiliumNodes, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get ciliumnodes` → exactly 6, one per node, each podCIDR inside 10.64.0.0/14.

    STOP: any podCIDR outside 10.64.0.0/14; fewer than 6 CiliumNode objects.
    """
    poll_ciliumnodes = ciliumnodes.by_name.polling()

    def check() -> Findings:
        by_name = poll_ciliumnodes()
        record("podCIDRs", summarize_pod_cidrs(by_name))
        return check_ciliumnodes(by_name, cluster)

    require_no_findings(
        check_eventually(
            check, wait, after_restart_policy(cluster.limits), "each node has its CiliumNode"
        )
    )
