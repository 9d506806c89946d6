"""Phase D2, full validation: nodes, components, CiliumNodes (runbook, "Phase D2").

The phase waits for phase D. Its gates run from top to bottom, in the order of the files' numbers.
"""

from typing import TYPE_CHECKING

from rke2_acceptance.api import (
    Diagnose,
    assert_eventually,
    assert_one_ready_pod_per_node,
    assert_pods_on_inventory_nodes,
    assert_pods_ready,
    gate,
    require_no_findings,
)
from rke2_acceptance.cluster.queries.gate_warnings import record_warnings
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.cilium.endpoints import check_ciliumnodes, summarize_pod_cidrs
from rke2_acceptance.components.nodes.readiness import (
    StableReadinessCheck,
    check_no_pressure,
    check_nodes_match_inventory,
    list_cordon_warnings,
)
from rke2_acceptance.components.nodes.units import (
    check_all_units_running,
)
from rke2_acceptance.components.nodes.unlisted import check_no_unexpected_nodes
from rke2_acceptance.components.pods.rollouts import check_rollout_completes_in_time
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    CILIUM_OPERATOR,
    COREDNS,
    COREDNS_AUTOSCALER,
    HUBBLE_RELAY,
    METRICS_SERVER,
)

from ..helpers import (
    Record,
    assert_only_workers_are_labelled,
    assert_rke2_stays_up,
    client,
    describe_ready_pods,
    exclude_replaced_pods,
    join_words,
    record_pod_nodes,
)
from ..retries import check_softly, retry, soft_checks, wait_policy, watch_for_crashes

if TYPE_CHECKING:
    from kubernetes.client import ApiClient

    from rke2_acceptance.api import Cluster, Wait
    from rke2_acceptance.cluster.queries.host.units import Units
    from rke2_acceptance.cluster.queries.kube.nodes import Nodes
    from rke2_acceptance.components.cilium.endpoints import CiliumNodes
    from rke2_acceptance.components.nodes.readiness import NodeHeartbeat
    from rke2_acceptance.components.pods.rollouts import Rollouts
    from rke2_acceptance.session.run import Run


@gate(
    "D2.nodes",
    claim="exactly the inventory's nodes are registered, and all are Ready and stay Ready",
    label="all nodes are registered and stay Ready",
)
def test_all_nodes_are_ready_and_stay_so(
    *,
    node_heartbeat: NodeHeartbeat,
    units: Units,
    cluster: Cluster,
    wait: Wait,
    nodes: Nodes,
    run: Run,
    record: Record,
) -> None:
    """Runbook D2: `get nodes` → 6 nodes, ALL Ready (60 x 10 s).

    STOP: any node not Ready after the retry window.
    """
    # This check remembers earlier attempts, so the test cannot start again as with `@retry`.
    check_stable = StableReadinessCheck(cluster.limits)
    poll_heartbeats = node_heartbeat.for_all_nodes.polling()
    poll_units = units.rke2_by_node.polling()

    @soft_checks()
    def check() -> None:
        heartbeats = poll_heartbeats()
        states = poll_units()
        record("registered nodes", len(heartbeats.registered.nodes))
        check_softly(check_no_unexpected_nodes, heartbeats.registered, cluster)
        check_softly(check_stable, heartbeats.heartbeats)
        check_softly(check_all_units_running, states)

    assert_eventually(check, wait, wait_policy(run, within="nodes_ready"), "all nodes are Ready")
    record_warnings(record, list_cordon_warnings(nodes.via_api(), cluster.workers))
    require_no_findings(check_nodes_match_inventory(nodes.via_api(), cluster.nodes, cluster))
    assert_rke2_stays_up(units, wait, cluster)
    require_no_findings(check_no_pressure(nodes.via_api(), cluster.nodes))
    record(
        "observed",
        f"The API lists {format_count(len(cluster.nodes), 'node')}. Each has been Ready for at "
        f"least {cluster.limits.ready_holds:g} s, and its RKE2 service is running.",
    )


@gate("D2.labels", claim="only the workers have the worker label, with its exact value")
def test_exactly_three_workers_carry_the_exact_label(
    kube: ApiClient, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `get nodes -l wetopi.io/role=platform` → the workers, with the exact label.

    STOP: a platform worker without the exact label.
    """
    assert_only_workers_are_labelled(kube, cluster, record)


@gate("D2.coredns", claim="CoreDNS is Running and Ready")
@retry(
    within="reboot_residue",
    until="CoreDNS runs",
    hint=Diagnose("kubectl -n kube-system describe deployment rke2-coredns-rke2-coredns"),
    may_be_effect=True,
    subjects=COREDNS.subjects,
)
def test_coredns_runs(kube: ApiClient, record: Record) -> None:
    """Runbook D2: `get pods -l k8s-app=kube-dns` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    core = client.CoreV1Api(kube)
    selector = "k8s-app=kube-dns"
    pods = core.list_namespaced_pod("kube-system", label_selector=selector).items
    record_pod_nodes(record, "pods", pods)
    pods = exclude_replaced_pods(pods)
    assert pods, f"CoreDNS: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    assert_pods_ready(pods, "CoreDNS")
    record("observed", describe_ready_pods(pods, "CoreDNS"))


@gate("D2.autoscaler", claim="the CoreDNS autoscaler is Running and Ready")
@retry(
    within="reboot_residue",
    until="CoreDNS autoscaler runs",
    hint=Diagnose(
        "kubectl -n kube-system describe deployment rke2-coredns-rke2-coredns-autoscaler"
    ),
    may_be_effect=True,
    subjects=COREDNS_AUTOSCALER.subjects,
)
def test_the_coredns_autoscaler_runs(kube: ApiClient, record: Record) -> None:
    """Runbook D2: `get pods -l k8s-app=kube-dns-autoscaler` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    core = client.CoreV1Api(kube)
    selector = "k8s-app=kube-dns-autoscaler"
    pods = core.list_namespaced_pod("kube-system", label_selector=selector).items
    record_pod_nodes(record, "pods", pods)
    pods = exclude_replaced_pods(pods)
    assert pods, f"CoreDNS autoscaler: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    assert_pods_ready(pods, "CoreDNS autoscaler")
    record("observed", describe_ready_pods(pods, "CoreDNS autoscaler"))


@gate("D2.metrics", claim="metrics-server is Running and Ready")
@retry(
    within="reboot_residue",
    until="metrics-server runs",
    hint=Diagnose("kubectl -n kube-system describe deployment rke2-metrics-server"),
    may_be_effect=True,
    subjects=METRICS_SERVER.subjects,
)
def test_metrics_server_runs(kube: ApiClient, record: Record) -> None:
    """Runbook D2: `get pods -l app=rke2-metrics-server` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    core = client.CoreV1Api(kube)
    selector = "app=rke2-metrics-server"
    pods = core.list_namespaced_pod("kube-system", label_selector=selector).items
    record_pod_nodes(record, "pods", pods)
    pods = exclude_replaced_pods(pods)
    assert pods, f"metrics-server: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    assert_pods_ready(pods, "metrics-server")
    record("observed", describe_ready_pods(pods, "metrics-server"))


@gate("D2.operator", claim="at least two Cilium operators are Running and Ready")
@retry(
    within="reboot_residue",
    until="Cilium operator runs",
    hint=Diagnose("kubectl -n kube-system describe deployment cilium-operator"),
    may_be_effect=True,
    subjects=CILIUM_OPERATOR.subjects,
)
def test_two_cilium_operators_run(kube: ApiClient, cluster: Cluster, record: Record) -> None:
    """Runbook D2: `get pods -l io.cilium/app=operator` → Running+Ready, at least 2.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    core = client.CoreV1Api(kube)
    selector = "io.cilium/app=operator"
    minimum = min(2, len(cluster.nodes))
    pods = core.list_namespaced_pod("kube-system", label_selector=selector).items
    record_pod_nodes(record, "pods", pods)
    pods = exclude_replaced_pods(pods)
    assert pods, f"Cilium operator: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    if {pod.spec.node_name for pod in pods} >= {node.name for node in cluster.nodes}:
        # No two operators share a node, so on a single node the second one stays Pending.
        pods = [pod for pod in pods if pod.spec.node_name]
    assert_pods_ready(pods, "Cilium operator")
    assert len(pods) >= minimum, (
        f"Cilium operator: {len(pods)} of at least {minimum} pods with the label {selector}"
    )
    record("observed", describe_ready_pods(pods, "Cilium operator"))


@gate("D2.relay", claim="Hubble relay is Running and Ready")
@retry(
    within="reboot_residue",
    until="Hubble relay runs",
    hint=Diagnose("kubectl -n kube-system describe deployment hubble-relay"),
    may_be_effect=True,
    subjects=HUBBLE_RELAY.subjects,
)
def test_hubble_relay_runs(kube: ApiClient, record: Record) -> None:
    """Runbook D2: `get pods -l k8s-app=hubble-relay` → Running+Ready, at least 1.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    core = client.CoreV1Api(kube)
    selector = "k8s-app=hubble-relay"
    pods = core.list_namespaced_pod("kube-system", label_selector=selector).items
    record_pod_nodes(record, "pods", pods)
    pods = exclude_replaced_pods(pods)
    assert pods, f"Hubble relay: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    assert_pods_ready(pods, "Hubble relay")
    record("observed", describe_ready_pods(pods, "Hubble relay"))


def _assert_cilium_rolled_out(rollouts: Rollouts, wait: Wait, run: Run) -> None:
    poll, policy = rollouts.cilium.polling(), wait_policy(run, within="reboot_residue")
    require_no_findings(check_rollout_completes_in_time(poll, run.cluster, wait, policy))


@gate("D2.agents", claim="exactly one Cilium agent is Running and Ready on each node")
@retry(
    within="reboot_residue",
    until="Cilium agent runs on each node",
    then=_assert_cilium_rolled_out,
    hint=Diagnose("kubectl -n kube-system describe daemonset cilium"),
    may_be_effect=True,
    subjects=CILIUM_AGENT.subjects,
)
def test_one_cilium_agent_runs_on_each_node(
    kube: ApiClient, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `get pods -l k8s-app=cilium` → exactly one Running+Ready on each of the nodes.

    STOP: missing cilium-ds pod on any node.
    """
    core = client.CoreV1Api(kube)
    selector = "k8s-app=cilium"
    pods = core.list_namespaced_pod("kube-system", label_selector=selector).items
    record_pod_nodes(record, "pods", pods)
    pods = exclude_replaced_pods(pods)
    assert pods, f"Cilium agent: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    check_softly(assert_one_ready_pod_per_node, pods, "Cilium agent", cluster.nodes)
    assert_pods_on_inventory_nodes(pods, "Cilium agent", cluster)
    record("observed", describe_ready_pods(pods, "Cilium agent"))


@gate("D2.kube-proxy", claim="exactly one kube-proxy is Running and Ready on each node")
@retry(
    within="reboot_residue",
    until="kube-proxy runs on each node",
    hint=Diagnose(
        "on the node: sudo cat /var/lib/rancher/rke2/agent/pod-manifests/kube-proxy.yaml"
    ),
    may_be_effect=True,
)
def test_one_kube_proxy_runs_on_each_node(
    kube: ApiClient, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `get pods -l component=kube-proxy` → Running+Ready, one per node.

    STOP: the selector returns pods that are not all Running+Ready, or none.
    """
    core = client.CoreV1Api(kube)
    selector = "component=kube-proxy"
    pods = core.list_namespaced_pod("kube-system", label_selector=selector).items
    record_pod_nodes(record, "pods", pods)
    assert pods, f"kube-proxy: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    check_softly(assert_one_ready_pod_per_node, pods, "kube-proxy", cluster.nodes)
    assert_pods_on_inventory_nodes(pods, "kube-proxy", cluster)
    record("observed", describe_ready_pods(pods, "kube-proxy"))


@gate(
    "D2.ciliumnodes",
    claim="each node has one CiliumNode with a separate pod CIDR inside the pod network",
    label="each node has a separate pod CIDR",
)
@retry(within="reboot_residue", until="each node has its CiliumNode")
def test_each_node_has_one_ciliumnode_with_addresses_of_its_own(
    ciliumnodes: CiliumNodes, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `get ciliumnodes` → exactly 6, one per node, each podCIDR inside 10.64.0.0/14.

    STOP: any podCIDR outside 10.64.0.0/14; fewer than 6 CiliumNode objects.
    """
    by_name = ciliumnodes.by_name()
    cidrs = summarize_pod_cidrs(by_name)
    record("podCIDRs", cidrs)
    ranges = join_words(f"{join_words(cidrs[name])} for {name}" for name in cidrs)
    record("observed", f"The pod CIDRs of {format_count(len(cidrs), 'CiliumNode')} are {ranges}.")
    require_no_findings(check_ciliumnodes(by_name, cluster))
