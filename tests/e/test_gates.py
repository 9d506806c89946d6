"""Phase E, Cilium install: read-only gates (runbook, "Validation gate E" and 0 item 9)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import check_all, check_eventually, gate, require_no_findings
from rke2_acceptance.components.cilium.agents import check_agent_taint_removed, list_joined_nodes
from rke2_acceptance.components.cilium.endpoints import (
    check_pods_have_endpoints,
    summarize_pod_network,
)
from rke2_acceptance.components.cilium.lan import (
    check_lan_allows_cilium,
    summarize_lan_connectivity,
    wait_for_agent_probes,
)
from rke2_acceptance.components.cilium.release import (
    check_cilium_installation,
    check_network_before_cilium,
    check_no_other_cni,
    describe_pre_install_evidence,
    list_cilium_objects,
    summarize_cilium_installation,
)
from rke2_acceptance.components.cilium.status import check_cilium_status, summarize_cilium_status
from rke2_acceptance.components.pods.rollouts import Rollouts, check_rollout_completes_in_time
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    CILIUM_OPERATOR,
    check_component_running,
    check_one_ready_pod_per_node,
    map_pods_to_nodes,
)
from rke2_acceptance.components.preconditions.bastion import (
    check_bastion_provisioned,
    summarize_bastion_state,
)
from rke2_acceptance.queries.polling import cilium_start_policy

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.api import Cluster, Findings, Wait
    from rke2_acceptance.components.cilium.endpoints import CiliumEndpoints
    from rke2_acceptance.components.cilium.lan import CiliumLan
    from rke2_acceptance.components.cilium.release import CiliumRelease
    from rke2_acceptance.components.cilium.status import CiliumStatus
    from rke2_acceptance.components.preconditions.bastion import Provisioning
    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.verdicts import Verdict
    from rke2_acceptance.queries.kube.nodes import NodeList, Nodes
    from rke2_acceptance.queries.kube.pods import Pods
    from rke2_acceptance.queries.kube.workloads import DaemonSets

    Record = Callable[[str, object], None]


@gate("E.0")
def test_the_bastion_is_provisioned(
    provisioning: Provisioning, cluster: Cluster, record: Record
) -> None:
    """Runbook 0 item 9: "Ops01 provisioning — verify BEFORE Phase E"; record exact versions.

    STOP: any of it missing; a kubeconfig taken before the restore is stale.
    """
    state = provisioning.bastion_state()
    record("provisioning", summarize_bastion_state(state))
    require_no_findings(check_bastion_provisioned(state, cluster))


@gate("E.1")
def test_nothing_but_kube_proxy_came_before_cilium(
    *,
    daemonsets: DaemonSets,
    pods: Pods,
    cluster: Cluster,
    wait: Wait,
    current_verdicts: Mapping[str, Verdict],
    statement: Callable[[], Attestation],
    record: Record,
) -> None:
    """Runbook E: no CNI already deployed, kube-proxy present, the Cilium agent absent.

    STOP: any fail-closed probe rc != 0; absence is proven only by rc 0 with empty stdout.
    """
    poll_daemonsets, poll_pods = daemonsets.all_daemonsets.polling(), pods.via_api.polling()

    def check() -> Findings:
        all_daemonsets, pod_list = poll_daemonsets(), poll_pods()
        cilium = list_cilium_objects(all_daemonsets, pod_list)
        record("before Cilium", describe_pre_install_evidence(cilium, current_verdicts))
        return check_all(
            lambda: check_no_other_cni(all_daemonsets),
            lambda: check_network_before_cilium(
                cilium, pod_list, cluster, current_verdicts, statement
            ),
        )

    require_no_findings(
        check_eventually(check, wait, cilium_start_policy(cluster.limits), "kube-proxy runs")
    )


@gate("E.2")
def test_cilium_status_is_good(
    *,
    cilium_status: CiliumStatus,
    nodes: Nodes,
    pods: Pods,
    cluster: Cluster,
    wait: Wait,
    record: Record,
) -> None:
    """Runbook E: `cilium status --wait` → agents Ready on the 3 CPs, Hubble Ok/Enabled.

    STOP: any fail-closed probe rc != 0.
    """
    poll_status, poll_nodes = cilium_status.report.polling(), nodes.via_api.polling()
    poll_pods = pods.via_api.polling()

    def check_status(registered: NodeList) -> Findings:
        status = poll_status()
        record("cilium status", summarize_cilium_status(status))
        return check_cilium_status(status, registered, cluster)

    def check() -> Findings:
        registered = poll_nodes()
        return check_all(
            lambda: check_status(registered),
            lambda: check_one_ready_pod_per_node(
                poll_pods(), CILIUM_AGENT, list_joined_nodes(registered, cluster)
            ),
        )

    require_no_findings(
        check_eventually(
            check, wait, cilium_start_policy(cluster.limits), "`cilium status` is healthy"
        )
    )


@gate("E.3")
def test_an_agent_serves_each_control_plane(
    pods: Pods, nodes: Nodes, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook E: `get pods -l k8s-app=cilium` → Running+Ready on all 3 CPs, one per CP.

    STOP: cilium-ds pod not Running+Ready on each of the 3 CPs.
    """
    poll_pods, poll_nodes = pods.via_api.polling(), nodes.via_api.polling()

    def check() -> Findings:
        pod_list, registered = poll_pods(), poll_nodes()
        record("agents", map_pods_to_nodes(pod_list, CILIUM_AGENT))
        return (
            *check_one_ready_pod_per_node(pod_list, CILIUM_AGENT, cluster.control_planes),
            *check_agent_taint_removed(registered, cluster.control_planes),
        )

    findings = check_eventually(
        check, wait, cilium_start_policy(cluster.limits), "an agent serves each control plane"
    )
    require_no_findings(findings)


@gate("E.4")
def test_the_operator_runs(pods: Pods, cluster: Cluster, wait: Wait, record: Record) -> None:
    """Runbook E: `get pods -l io.cilium/app=operator` → Running+Ready.

    STOP: cilium-operator not Running+Ready.
    """
    poll_pods = pods.via_api.polling()

    def check() -> Findings:
        pod_list = poll_pods()
        record("operators", map_pods_to_nodes(pod_list, CILIUM_OPERATOR))
        return check_component_running(pod_list, CILIUM_OPERATOR, min_pods=1)

    require_no_findings(
        check_eventually(
            check, wait, cilium_start_policy(cluster.limits), "the Cilium operator runs"
        )
    )


@gate("E.5")
def test_the_node_lan_lets_cilium_through(
    cilium_lan: CiliumLan, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook E: the node LAN must allow UDP 8472 between all nodes, and TCP 4244.

    STOP: cilium-ds pod not Running+Ready on each of the 3 CPs.
    """
    lan = wait_for_agent_probes(
        cilium_lan.connectivity.polling(), wait, cilium_start_policy(cluster.limits)
    )
    record("node LAN", summarize_lan_connectivity(lan))
    require_no_findings(check_lan_allows_cilium(lan, cluster))


@gate("E.6")
def test_each_pod_has_its_endpoint(
    cilium_endpoints: CiliumEndpoints, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """VALIDATION.md section 7: pods from before Cilium must be restarted once to fall under it.

    STOP: any fail-closed probe rc != 0.
    """
    poll_network = cilium_endpoints.pod_network.polling()

    def check() -> Findings:
        pod_network = poll_network()
        record("covered", sorted(name for name, _ in pod_network.pod_cidrs_by_node))
        record("pod network", summarize_pod_network(pod_network, cluster))
        return check_pods_have_endpoints(pod_network, cluster)

    require_no_findings(
        check_eventually(
            check, wait, cilium_start_policy(cluster.limits), "each pod has its CiliumEndpoint"
        )
    )


@gate("E.7")
def test_cilium_is_installed_as_designed(
    cilium_release: CiliumRelease, cluster: Cluster, record: Record, rollouts: Rollouts, wait: Wait
) -> None:
    """Runbook E: chart 1.20.1; VXLAN tunnel, kubeProxyReplacement false, Hubble enabled.

    STOP: any fail-closed probe rc != 0.
    """
    installation = cilium_release.installation()
    record("installed", summarize_cilium_installation(installation))
    require_no_findings(check_cilium_installation(installation, cluster))
    require_no_findings(
        check_rollout_completes_in_time(
            rollouts.cilium.polling(), cluster, wait, cilium_start_policy(cluster.limits)
        )
    )
