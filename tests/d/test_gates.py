"""Phase D, workers join: read-only gates (runbook, "Phase D")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import (
    Diagnose,
    Fix,
    check_all,
    check_eventually,
    gate,
    require_no_findings,
)
from rke2_acceptance.components.nodes.readiness import StableReadinessCheck
from rke2_acceptance.components.nodes.settings import require_setting
from rke2_acceptance.components.nodes.units import (
    check_unit_stays_up,
    confirm_unit_state,
)
from rke2_acceptance.components.workers.agents import (
    check_worker_joined,
    check_worker_joins_through_vip,
    format_taint,
)
from rke2_acceptance.queries.assertions import (
    assert_eventually,
    explain_failure,
    soft_assertions,
)
from rke2_acceptance.queries.polling import node_join_policy, node_ready_policy
from rke2_acceptance.transport import lazy_kubernetes as client

if TYPE_CHECKING:
    from collections.abc import Callable

    from kubernetes.client import ApiClient
    from testinfra.host import Host

    from rke2_acceptance.api import Cluster, Node, Wait
    from rke2_acceptance.components.nodes.readiness import NodeHeartbeat
    from rke2_acceptance.components.nodes.rke2 import Rke2
    from rke2_acceptance.queries.host.units import Units
    from rke2_acceptance.queries.kube.nodes import Nodes

    Record = Callable[[str, object], None]


@gate("D.1")
def test_a_worker_is_registered_under_its_own_name(
    *,
    host: Host,
    nodes: Nodes,
    units: Units,
    cluster: Cluster,
    node: Node,
    wait: Wait,
    rke2: Rke2,
    record: Record,
) -> None:
    """Runbook D: `kubectl get node <name>` (60 x 10 s) → metadata.name is the inventory's.

    STOP: a failed gate aborts before the next worker joins.
    """
    agent = host.service("rke2-agent")
    poll_unit = units.rke2.polling()
    poll_node = nodes.node_object.polling()

    def check() -> None:
        with soft_assertions() as softly:
            with softly():
                require_no_findings(check_worker_joined(poll_node(node), node, cluster))
            with confirm_unit_state(poll_unit, node):
                assert agent.is_running, "rke2-agent is not active, expected running"

    assert_eventually(check, wait, node_join_policy(cluster.limits), f"{node.name} joins")
    record("rke2-agent", units.rke2(node).active)
    findings = check_all(
        lambda: check_worker_joins_through_vip(
            rke2.config_values(node) or rke2.config_values.refresh(node), node, cluster
        ),
        lambda: check_unit_stays_up(units.rke2, node, wait),
    )
    require_no_findings(findings)


@gate("D.2")
def test_exactly_the_workers_carry_the_platform_label(
    kube: ApiClient, cluster: Cluster, record: Record
) -> None:
    """Runbook D: labels['wetopi.io/role'] == 'platform' on each worker, and on no other node.

    STOP: a failed gate aborts before the next worker joins.
    """
    label = require_setting(cluster.worker_label, "worker_label")
    workers = {worker.name for worker in cluster.workers}
    nodes = client.CoreV1Api(kube).list_node().items
    values = {node.metadata.name: (node.metadata.labels or {}).get(label.key) for node in nodes}
    labelled = {name for name, value in values.items() if value == label.value}
    record("labelled", sorted(labelled))

    with soft_assertions() as softly:
        for name in sorted(workers):
            with softly(name, Diagnose("kubectl get nodes -o wide")):
                assert name in values, f"{name} is not registered under that name"
        for name in sorted(workers & values.keys()):
            value = values[name]
            with softly(name, Diagnose(f"on {name}: sudo grep -rl {label.key} /etc/rancher/rke2")):
                assert value == label.value, f"{label.key} is {value!r}, expected {label.value!r}"
        for name in sorted(labelled):
            with softly(name, "find out who labelled it, before workloads are scheduled there"):
                assert name in workers, f"{label.key} is {label.value!r}, expected only on workers"


@gate("D.3")
def test_the_control_planes_have_their_taint(
    kube: ApiClient, cluster: Cluster, record: Record
) -> None:
    """Runbook D, play 2: node-role.kubernetes.io/control-plane=true:NoSchedule on all 3 CPs.

    STOP: a control plane without it takes workload.
    """
    taint = format_taint(require_setting(cluster.control_plane_taint, "control_plane_taint"))
    servers = [server.name for server in cluster.control_planes]
    taints = {
        node.metadata.name: list(map(format_taint, node.spec.taints or []))
        for node in client.CoreV1Api(kube).list_node().items
        if node.metadata.name in servers
    }
    record("taints", taints)

    fix = Fix("run play 2 of `rke2-workers.yml`; until then workloads may be scheduled there")
    with soft_assertions() as softly:
        for name in servers:
            with softly(name, Diagnose("kubectl get nodes -o wide")):
                assert name in taints, f"{name} is not registered under that name"
        for name, observed in taints.items():
            with softly(name, fix):
                assert taint in observed, f"its taints are {observed}, expected {taint}"


@gate("D.4")
def test_the_kubelets_kubeconfig_is_private(host: Host, node: Node) -> None:
    """Runbook D: /var/lib/rancher/rke2/agent/kubelet.kubeconfig on each worker; handbook: 600 root.

    STOP: a failed gate aborts before the next worker joins.
    """
    file = host.file(f"{node.data_dir}/agent/kubelet.kubeconfig")
    hint = Diagnose(f"on {node.name}: sudo stat {file.path}; sudo journalctl -u rke2-agent -n 50")
    with host.sudo(), explain_failure(node.name, hint):
        assert file.is_file, "there is no file kubelet.kubeconfig, expected the agent to write it"
        assert not file.is_symlink, "kubelet.kubeconfig is a link, expected a regular file"
        assert file.user == "root", f"kubelet.kubeconfig belongs to {file.user}, expected root"
        assert file.mode == 0o600, f"kubelet.kubeconfig has mode {file.mode:o}, expected 600"
        assert file.size > 0, "kubelet.kubeconfig is empty, expected the kubelet's settings"


@gate("D.5")
def test_a_worker_becomes_ready_and_stays_so(
    node_heartbeat: NodeHeartbeat, cluster: Cluster, node: Node, wait: Wait, record: Record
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
    if registered := node_heartbeat.for_node(node).node:
        record("Ready", registered.ready_status)
    require_no_findings(findings)


@gate("D.6")
def test_no_taint_is_left_on_a_worker(
    kube: ApiClient, cluster: Cluster, node: Node, wait: Wait, record: Record
) -> None:
    """Runbook D, play 3: workers join with no taints.

    STOP: a worker that stays NotReady is a failure to investigate, never expected.
    """
    core = client.CoreV1Api(kube)

    @explain_failure(node.name, Diagnose(f"kubectl describe node {node.name}"))
    def check() -> None:
        with explain_failure(hint=Diagnose("kubectl get nodes -o wide")):
            spec = core.read_node(node.name).spec
        taints = [format_taint(taint) for taint in spec.taints or []]
        record("taints", taints)
        assert not taints, f"{node.name} has the taint {', '.join(taints)}, expected none"

    assert_eventually(check, wait, node_ready_policy(cluster.limits), f"{node.name} has no taint")
