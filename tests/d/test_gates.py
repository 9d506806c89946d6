"""Phase D, workers join: read-only gates (runbook, "Phase D")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import check_all, check_eventually, gate, require_no_findings
from rke2_acceptance.components.nodes.readiness import StableReadinessCheck
from rke2_acceptance.components.nodes.units import check_unit_running, check_unit_stays_up
from rke2_acceptance.components.workers.agents import (
    check_control_planes_tainted,
    check_exactly_workers_labelled,
    check_kubelet_kubeconfig_private,
    check_node_untainted,
    check_worker_joined,
    check_worker_joins_through_vip,
)
from rke2_acceptance.queries.polling import node_join_policy, node_ready_policy

if TYPE_CHECKING:
    from rke2_acceptance.api import Cluster, Findings, Node, Wait
    from rke2_acceptance.components.nodes.readiness import NodeHeartbeat
    from rke2_acceptance.components.nodes.rke2 import Rke2
    from rke2_acceptance.components.workers.agents import Agents
    from rke2_acceptance.queries.host.units import Units
    from rke2_acceptance.queries.kube.nodes import Nodes


@gate("D.1")
def test_a_worker_is_registered_under_its_own_name(
    *, nodes: Nodes, units: Units, cluster: Cluster, node: Node, wait: Wait, rke2: Rke2
) -> None:
    """Runbook D: `kubectl get node <name>` (60 x 10 s) → metadata.name is the inventory's.

    STOP: a failed gate aborts before the next worker joins.
    """
    poll_node, poll_unit = nodes.node_object.polling(), units.rke2.polling()

    def check() -> Findings:
        return check_all(
            lambda: check_worker_joined(poll_node(node), node, cluster),
            lambda: check_unit_running(poll_unit(node), node.name),
        )

    require_no_findings(
        check_eventually(check, wait, node_join_policy(cluster.limits), f"{node.name} joins")
    )
    findings = check_all(
        lambda: check_worker_joins_through_vip(
            rke2.config_values(node) or rke2.config_values.refresh(node), node, cluster
        ),
        lambda: check_unit_stays_up(units.rke2, node, wait),
    )
    require_no_findings(findings)


@gate("D.2")
def test_exactly_the_workers_carry_the_platform_label(nodes: Nodes, cluster: Cluster) -> None:
    """Runbook D: labels['wetopi.io/role'] == 'platform' on each worker, and on no other node.

    STOP: a failed gate aborts before the next worker joins.
    """
    require_no_findings(check_exactly_workers_labelled(nodes.via_api(), cluster))


@gate("D.3")
def test_the_control_planes_have_their_taint(nodes: Nodes, cluster: Cluster) -> None:
    """Runbook D, play 2: node-role.kubernetes.io/control-plane=true:NoSchedule on all 3 CPs.

    STOP: a control plane without it takes workload.
    """
    require_no_findings(check_control_planes_tainted(nodes.via_api(), cluster))


@gate("D.4")
def test_the_kubelets_kubeconfig_is_private(agents: Agents, node: Node) -> None:
    """Runbook D: /var/lib/rancher/rke2/agent/kubelet.kubeconfig on each worker; handbook: 600 root.

    STOP: a failed gate aborts before the next worker joins.
    """
    require_no_findings(check_kubelet_kubeconfig_private(agents.kubeconfig(node), node))


@gate("D.5")
def test_a_worker_becomes_ready_and_stays_so(
    node_heartbeat: NodeHeartbeat, cluster: Cluster, node: Node, wait: Wait
) -> None:
    """Runbook D: NotReady is a transient join state; Ready once its Cilium agent starts.

    STOP: a worker that stays NotReady is a failure to investigate, never expected.
    """
    poll_heartbeat, check_stable = (
        node_heartbeat.for_node.polling(),
        StableReadinessCheck(cluster.limits),
    )
    findings = check_eventually(
        lambda: check_stable([poll_heartbeat(node)]),
        wait,
        node_ready_policy(cluster.limits),
        f"{node.name} is Ready",
    )
    require_no_findings(findings)


@gate("D.6")
def test_no_taint_is_left_on_a_worker(
    nodes: Nodes, cluster: Cluster, node: Node, wait: Wait
) -> None:
    """Runbook D, play 3: workers join with no taints.

    STOP: a worker that stays NotReady is a failure to investigate, never expected.
    """
    poll_node = nodes.node_object.polling()
    findings = check_eventually(
        lambda: check_node_untainted(poll_node(node), node),
        wait,
        node_ready_policy(cluster.limits),
        f"{node.name} has no taint",
    )
    require_no_findings(findings)
