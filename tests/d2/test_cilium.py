"""Phase D2, full validation: Cilium and Hubble (runbook, "D2 full Cilium acceptance")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import all_of, require_none
from rke2_acceptance.asking.waiting import clears, starting
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.cilium.status import counted, good, on_every_node
from rke2_acceptance.subjects.cilium.traffic import connectivity as tried
from rke2_acceptance.subjects.cilium.traffic import hubble as seen
from rke2_acceptance.subjects.cilium.traffic.connectivity import connectivity
from rke2_acceptance.subjects.pods.rollouts import Rollouts, rollout_ends

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.findings import Findings, Wait
    from rke2_acceptance.asking.kube.nodes import Nodes
    from rke2_acceptance.asking.requests import Follow
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.short_lived.trial import Trial
    from rke2_acceptance.subjects.cilium.status import CiliumStatus
    from rke2_acceptance.subjects.cilium.traffic.hubble import Hubble

    Record = Callable[[str, object], None]


@gate("D2.status")
def test_cilium_status_is_good_on_every_node(
    *,
    cilium_status: CiliumStatus,
    nodes: Nodes,
    cluster: Cluster,
    wait: Wait,
    record: Record,
    rollouts: Rollouts,
) -> None:
    """Runbook D2: `cilium status --wait` → all agents ready, Hubble Ok/Enabled.

    STOP: missing cilium-ds pod on any node.
    """
    told, listed = cilium_status.told.polling(), nodes.listed.polling()

    def look() -> Findings:
        status, registered = told(), listed()
        record("cilium status", counted(status))
        return all_of(
            lambda: good(status, registered, cluster), lambda: on_every_node(status, cluster)
        )

    require_none(clears(look, wait, starting(cluster.limits), "`cilium status` is good"))
    require_none(rollout_ends(rollouts.cilium.polling(), cluster, wait, starting(cluster.limits)))


@gate("D2.connectivity")
def test_pods_reach_pods_services_and_the_world(
    trial: Trial, follow: Follow, record: Record
) -> None:
    """Runbook D2: `cilium connectivity test` → all tests pass, incl. cross-node pod-to-pod.

    STOP: cilium connectivity test failures.
    """
    report = connectivity(trial, follow)
    record("connectivity test", tried.told(report))
    require_none(tried.everything_passed(report))


@gate("D2.hubble")
def test_hubble_relay_hears_every_node(
    hubble: Hubble, nodes: Nodes, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `hubble status` → flows counters increasing, sane uptime.

    STOP: hubble observe empty.
    """
    sample, listed = hubble.status.polling(), nodes.listed.polling()

    def look() -> Findings:
        status = sample()
        record("hubble status", seen.told(status))
        return all_of(
            lambda: seen.connected_to_every_node(status, cluster),
            lambda: seen.as_the_api_has_it(status, listed(), cluster),
        )

    require_none(clears(look, wait, starting(cluster.limits), "hubble-relay hears every node"))
    again = hubble.status.again
    require_none(seen.sees_more(again(), again, wait, cluster.limits))


@gate("D2.flows")
def test_hubble_shows_real_flows(
    hubble: Hubble, nodes: Nodes, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook D2: `hubble observe --since 5m` → real flows with identities and VERDICTs.

    STOP: hubble observe empty.
    """
    sample, listed = hubble.recent.polling(), nodes.listed.polling()

    def look() -> Findings:
        flows = sample()
        record("flows", seen.summed(flows))
        return seen.real_flows(flows, listed())

    require_none(clears(look, wait, starting(cluster.limits), "Hubble shows flows"))
