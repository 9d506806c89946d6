"""Phase E, Cilium install: read-only gates (runbook, "Validation gate E" and 0 item 9)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import all_of, require_none
from rke2_acceptance.asking.waiting import clears, starting
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.cilium.agents import members, served
from rke2_acceptance.subjects.cilium.cni import (
    before_cilium,
    decided_by,
    installed,
    no_other_network,
)
from rke2_acceptance.subjects.cilium.endpoints import each_pod_has_its_endpoint, on_the_pod_network
from rke2_acceptance.subjects.cilium.lan import lets_cilium_through, once_tried, ways
from rke2_acceptance.subjects.cilium.release import as_designed, released
from rke2_acceptance.subjects.cilium.status import counted, good
from rke2_acceptance.subjects.pods.components import AGENT, OPERATOR, one_on_each, places, runs
from rke2_acceptance.subjects.pods.rollouts import Rollouts, rollout_ends
from rke2_acceptance.subjects.preconditions.bastion.provisioning import found_there, provisioned

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.asking.findings import Findings, Wait
    from rke2_acceptance.asking.kube.nodes import Nodes, Registered
    from rke2_acceptance.asking.kube.pods import Pods
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.inventory.statements import Statement
    from rke2_acceptance.inventory.verdicts import Verdict
    from rke2_acceptance.subjects.cilium.endpoints import CiliumEndpoints
    from rke2_acceptance.subjects.cilium.lan import CiliumLan
    from rke2_acceptance.subjects.cilium.release import CiliumRelease
    from rke2_acceptance.subjects.cilium.status import CiliumStatus
    from rke2_acceptance.subjects.pods.daemonsets import DaemonSets
    from rke2_acceptance.subjects.preconditions.bastion.provisioning import Provisioning

    Record = Callable[[str, object], None]


@gate("E.0")
def test_the_bastion_is_provisioned(
    provisioning: Provisioning, cluster: Cluster, record: Record
) -> None:
    """Runbook 0 item 9: "Ops01 provisioning — verify BEFORE Phase E"; record exact versions.

    STOP: any of it missing; a kubeconfig taken before the restore is stale.
    """
    seen = provisioning.seen()
    record("provisioning", found_there(seen))
    require_none(provisioned(seen, cluster))


@gate("E.1")
def test_nothing_but_kube_proxy_came_before_cilium(
    *,
    daemonsets: DaemonSets,
    pods: Pods,
    cluster: Cluster,
    wait: Wait,
    standing: Mapping[str, Verdict],
    statement: Callable[[], Statement],
    record: Record,
) -> None:
    """Runbook E: no CNI already deployed, kube-proxy present, the Cilium agent absent.

    STOP: any fail-closed probe rc != 0; absence is proven only by rc 0 with empty stdout.
    """
    sets, everywhere = daemonsets.listed.polling(), pods.listed.polling()

    def look() -> Findings:
        found, seen = sets(), everywhere()
        cilium = installed(found, seen)
        record("before Cilium", decided_by(cilium, standing))
        return all_of(
            lambda: no_other_network(found),
            lambda: before_cilium(cilium, seen, cluster, standing, statement),
        )

    require_none(clears(look, wait, starting(cluster.limits), "kube-proxy runs"))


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
    told, listed = cilium_status.told.polling(), nodes.listed.polling()
    everywhere = pods.listed.polling()

    def status_is_good(seen: Registered) -> Findings:
        status = told()
        record("cilium status", counted(status))
        return good(status, seen, cluster)

    def look() -> Findings:
        seen = listed()
        return all_of(
            lambda: status_is_good(seen),
            lambda: one_on_each(everywhere(), AGENT, members(seen, cluster)),
        )

    require_none(clears(look, wait, starting(cluster.limits), "`cilium status` is good"))


@gate("E.3")
def test_an_agent_serves_each_control_plane(
    pods: Pods, nodes: Nodes, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook E: `get pods -l k8s-app=cilium` → Running+Ready on all 3 CPs, one per CP.

    STOP: cilium-ds pod not Running+Ready on each of the 3 CPs.
    """
    everywhere, listed = pods.listed.polling(), nodes.listed.polling()

    def look() -> Findings:
        seen, registered = everywhere(), listed()
        record("agents", places(seen, AGENT))
        return (
            *one_on_each(seen, AGENT, cluster.control_planes),
            *served(registered, cluster.control_planes),
        )

    findings = clears(look, wait, starting(cluster.limits), "an agent serves each control plane")
    require_none(findings)


@gate("E.4")
def test_the_operator_runs(pods: Pods, cluster: Cluster, wait: Wait, record: Record) -> None:
    """Runbook E: `get pods -l io.cilium/app=operator` → Running+Ready.

    STOP: cilium-operator not Running+Ready.
    """
    everywhere = pods.listed.polling()

    def look() -> Findings:
        seen = everywhere()
        record("operators", places(seen, OPERATOR))
        return runs(seen, OPERATOR, least=1)

    require_none(clears(look, wait, starting(cluster.limits), "the Cilium operator runs"))


@gate("E.5")
def test_the_node_lan_lets_cilium_through(
    cilium_lan: CiliumLan, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook E: the node LAN must allow UDP 8472 between all nodes, and TCP 4244.

    STOP: cilium-ds pod not Running+Ready on each of the 3 CPs.
    """
    lan = once_tried(cilium_lan.between.polling(), wait, starting(cluster.limits))
    record("node LAN", ways(lan))
    require_none(lets_cilium_through(lan, cluster))


@gate("E.6")
def test_each_pod_has_its_endpoint(
    cilium_endpoints: CiliumEndpoints, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """VALIDATION.md section 7: pods from before Cilium must be restarted once to fall under it.

    STOP: any fail-closed probe rc != 0.
    """
    network = cilium_endpoints.network.polling()

    def look() -> Findings:
        seen = network()
        record("covered", sorted(name for name, _ in seen.shares))
        record("pod network", on_the_pod_network(seen, cluster))
        return each_pod_has_its_endpoint(seen, cluster)

    require_none(clears(look, wait, starting(cluster.limits), "each pod has its CiliumEndpoint"))


@gate("E.7")
def test_cilium_is_installed_as_designed(
    cilium_release: CiliumRelease, cluster: Cluster, record: Record, rollouts: Rollouts, wait: Wait
) -> None:
    """Runbook E: chart 1.20.1; VXLAN tunnel, kubeProxyReplacement false, Hubble enabled.

    STOP: any fail-closed probe rc != 0.
    """
    seen = cilium_release.installed()
    record("installed", released(seen))
    require_none(as_designed(seen, cluster))
    require_none(rollout_ends(rollouts.cilium.polling(), cluster, wait, starting(cluster.limits)))
