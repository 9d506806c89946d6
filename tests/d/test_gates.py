"""Phase D, workers join: read-only gates (runbook, "Phase D")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import all_of, require_none
from rke2_acceptance.asking.waiting import clears, joining, readiness
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.nodes.readiness import Staying
from rke2_acceptance.subjects.nodes.units import running, stays_up
from rke2_acceptance.subjects.workers.agents import (
    control_planes_tainted,
    joined,
    labelled_exactly,
    private_kubeconfig,
    through_the_vip,
    untainted,
)

if TYPE_CHECKING:
    from rke2_acceptance.asking.findings import Findings, Wait
    from rke2_acceptance.asking.host.units import Units
    from rke2_acceptance.asking.kube.nodes import Nodes
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.subjects.nodes.node_heartbeat import NodeHeartbeat
    from rke2_acceptance.subjects.nodes.rke2 import Rke2
    from rke2_acceptance.subjects.workers.agents import Agents


@gate("D.1")
def test_a_worker_is_registered_under_its_own_name(
    *, nodes: Nodes, units: Units, cluster: Cluster, node: Node, wait: Wait, rke2: Rke2
) -> None:
    """Runbook D: `kubectl get node <name>` (60 x 10 s) → metadata.name is the inventory's.

    STOP: a failed gate aborts before the next worker joins.
    """
    seen, unit = nodes.one.polling(), units.rke2.polling()

    def look() -> Findings:
        return all_of(
            lambda: joined(seen(node), node, cluster), lambda: running(unit(node), node.name)
        )

    require_none(clears(look, wait, joining(cluster.limits), f"{node.name} joins"))
    findings = all_of(
        lambda: through_the_vip(rke2.values(node) or rke2.values.again(node), node, cluster),
        lambda: stays_up(units.rke2, node, wait),
    )
    require_none(findings)


@gate("D.2")
def test_exactly_the_workers_carry_the_platform_label(nodes: Nodes, cluster: Cluster) -> None:
    """Runbook D: labels['wetopi.io/role'] == 'platform' on each worker, and on no other node.

    STOP: a failed gate aborts before the next worker joins.
    """
    require_none(labelled_exactly(nodes.listed(), cluster))


@gate("D.3")
def test_the_control_planes_have_their_taint(nodes: Nodes, cluster: Cluster) -> None:
    """Runbook D, play 2: node-role.kubernetes.io/control-plane=true:NoSchedule on all 3 CPs.

    STOP: a control plane without it takes workload.
    """
    require_none(control_planes_tainted(nodes.listed(), cluster))


@gate("D.4")
def test_the_kubelets_kubeconfig_is_private(agents: Agents, node: Node) -> None:
    """Runbook D: /var/lib/rancher/rke2/agent/kubelet.kubeconfig on each worker; handbook: 600 root.

    STOP: a failed gate aborts before the next worker joins.
    """
    require_none(private_kubeconfig(agents.kubeconfig(node), node))


@gate("D.5")
def test_a_worker_becomes_ready_and_stays_so(
    node_heartbeat: NodeHeartbeat, cluster: Cluster, node: Node, wait: Wait
) -> None:
    """Runbook D: NotReady is a transient join state; Ready once its Cilium agent starts.

    STOP: a worker that stays NotReady is a failure to investigate, never expected.
    """
    sign, staying = node_heartbeat.of_one.polling(), Staying(cluster.limits)
    findings = clears(
        lambda: staying([sign(node)]), wait, readiness(cluster.limits), f"{node.name} is Ready"
    )
    require_none(findings)


@gate("D.6")
def test_no_taint_is_left_on_a_worker(
    nodes: Nodes, cluster: Cluster, node: Node, wait: Wait
) -> None:
    """Runbook D, play 3: workers join with no taints.

    STOP: a worker that stays NotReady is a failure to investigate, never expected.
    """
    seen = nodes.one.polling()
    findings = clears(
        lambda: untainted(seen(node), node),
        wait,
        readiness(cluster.limits),
        f"{node.name} has no taint",
    )
    require_none(findings)
