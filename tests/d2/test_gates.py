"""Phase D2, full validation: nodes, components, CiliumNodes (runbook, "Phase D2")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import all_of, require_none
from rke2_acceptance.asking.waiting import clears, readiness, settling
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.cilium.ciliumnodes import allocated, one_for_each_node
from rke2_acceptance.subjects.nodes.readiness import Staying, registered_exactly
from rke2_acceptance.subjects.nodes.registration import registered_as_planned
from rke2_acceptance.subjects.nodes.units import all_running, stay_up
from rke2_acceptance.subjects.pods.components import (
    AGENT,
    AUTOSCALER,
    COREDNS,
    KUBE_PROXY,
    METRICS,
    OPERATOR,
    RELAY,
    nowhere_else,
    one_on_each,
    places,
    runs,
)
from rke2_acceptance.subjects.pods.rollouts import Rollouts, rollout_ends
from rke2_acceptance.subjects.workers.agents import labelled_exactly

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.findings import Findings, Wait
    from rke2_acceptance.asking.host.units import Units
    from rke2_acceptance.asking.kube.nodes import Nodes
    from rke2_acceptance.asking.kube.pods import Everywhere
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.subjects.cilium.ciliumnodes import CiliumNodes
    from rke2_acceptance.subjects.nodes.node_heartbeat import NodeHeartbeat
    from rke2_acceptance.subjects.pods.components import Component, Components

    Record = Callable[[str, object], None]


@gate("D2.nodes")
def test_all_nodes_are_ready_and_stay_so(
    node_heartbeat: NodeHeartbeat, units: Units, cluster: Cluster, wait: Wait, nodes: Nodes
) -> None:
    """Runbook D2: `get nodes` → 6 nodes, ALL Ready (60 x 10 s).

    STOP: any node not Ready after the retry window.
    """
    sample, running = node_heartbeat.of_all.polling(), units.rke2_everywhere.polling()
    staying = Staying(cluster.limits)

    def look() -> Findings:
        seen, states = sample(), running()
        return all_of(
            lambda: registered_exactly(seen.registered, cluster),
            lambda: staying(seen.signs),
            lambda: all_running(states),
        )

    require_none(clears(look, wait, readiness(cluster.limits), "all nodes are Ready"))
    findings = registered_as_planned(nodes.listed(), cluster.nodes, cluster) or stay_up(
        units.rke2_everywhere(),
        lambda name: units.rke2.again(cluster.node(name)),
        wait,
        cluster.limits,
    )
    require_none(findings)


@gate("D2.labels")
def test_exactly_three_workers_carry_the_exact_label(nodes: Nodes, cluster: Cluster) -> None:
    """Runbook D2: `get nodes -l wetopi.io/role=platform` → exactly 3, each with the exact label.

    STOP: a platform worker without the exact label.
    """
    require_none(labelled_exactly(nodes.listed(), cluster))


def component_runs(
    sample: Callable[[], Everywhere],
    component: Component,
    cluster: Cluster,
    wait: Wait,
    record: Record,
) -> None:
    """What the gates of a component have in common."""

    def look() -> Findings:
        seen = sample()
        record("pods", places(seen, component))
        return runs(seen, component)

    require_none(clears(look, wait, settling(cluster.limits), f"{component.name} runs"))


def component_runs_everywhere(
    sample: Callable[[], Everywhere],
    component: Component,
    cluster: Cluster,
    wait: Wait,
    record: Record,
) -> None:
    """What the gates of a component of each node have in common."""

    def look() -> Findings:
        seen = sample()
        record("pods", places(seen, component))
        return (
            *one_on_each(seen, component, cluster.nodes),
            *nowhere_else(seen, component, cluster),
        )

    findings = clears(look, wait, settling(cluster.limits), f"{component.name} runs on each node")
    require_none(findings)


@gate("D2.coredns")
def test_coredns_runs(components: Components, cluster: Cluster, wait: Wait, record: Record) -> None:
    """Runbook D2: `get pods -l k8s-app=kube-dns` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    component_runs(components.coredns.polling(), COREDNS, cluster, wait, record)


@gate("D2.autoscaler")
def test_the_coredns_autoscaler_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l k8s-app=kube-dns-autoscaler` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    component_runs(components.autoscaler.polling(), AUTOSCALER, cluster, wait, record)


@gate("D2.metrics")
def test_metrics_server_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l app=rke2-metrics-server` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    component_runs(components.metrics.polling(), METRICS, cluster, wait, record)


@gate("D2.operator")
def test_two_cilium_operators_run(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l io.cilium/app=operator` → Running+Ready, at least 2.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    component_runs(components.operators.polling(), OPERATOR, cluster, wait, record)


@gate("D2.relay")
def test_hubble_relay_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l k8s-app=hubble-relay` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    component_runs(components.relay.polling(), RELAY, cluster, wait, record)


@gate("D2.agents")
def test_one_cilium_agent_runs_on_each_node(
    components: Components, cluster: Cluster, wait: Wait, record: Record, rollouts: Rollouts
) -> None:
    """Runbook D2: `get pods -l k8s-app=cilium` → exactly one Running+Ready on each of the nodes.

    STOP: missing cilium-ds pod on any node.
    """
    component_runs_everywhere(components.agents.polling(), AGENT, cluster, wait, record)
    require_none(rollout_ends(rollouts.cilium.polling(), cluster, wait, settling(cluster.limits)))


@gate("D2.kube-proxy")
def test_one_kube_proxy_runs_on_each_node(
    components: Components, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get pods -l component=kube-proxy` → Running+Ready, one per node.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    component_runs_everywhere(components.kube_proxies.polling(), KUBE_PROXY, cluster, wait, record)


@gate("D2.ciliumnodes")
def test_each_node_has_one_ciliumnode_with_addresses_of_its_own(
    ciliumnodes: CiliumNodes, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `get ciliumnodes` → exactly 6, one per node, each podCIDR inside 10.64.0.0/14.

    STOP: any podCIDR outside 10.64.0.0/14; fewer than 6 CiliumNode objects.
    """
    sample = ciliumnodes.listed.polling()

    def look() -> Findings:
        seen = sample()
        record("podCIDRs", allocated(seen))
        return one_for_each_node(seen, cluster)

    require_none(clears(look, wait, settling(cluster.limits), "each node has its CiliumNode"))
