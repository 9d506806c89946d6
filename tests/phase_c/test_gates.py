"""Phase C, quorum: read-only gates (runbook, "Validation gate C")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import all_of, require_none, wait_for
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.etcd.etcd import voters_on_every_control_plane
from rke2_acceptance.subjects.etcd.status import of_the_pinned_version
from rke2_acceptance.subjects.nodes.api import ready
from rke2_acceptance.subjects.nodes.registration import (
    ready_states,
    registered,
    registered_as_planned,
    taints,
)
from rke2_acceptance.subjects.nodes.units import running, stays_up
from rke2_acceptance.subjects.pods.placement import finished, no_platform_workload, not_registered
from rke2_acceptance.subjects.vip.vip import held_by_the_best, places, stays_there

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.findings import Findings, Wait
    from rke2_acceptance.asking.host.units import Units
    from rke2_acceptance.asking.kube.nodes import Nodes
    from rke2_acceptance.asking.kube.pods import Pods
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.subjects.etcd.etcd import Etcd
    from rke2_acceptance.subjects.etcd.status import EtcdStatus
    from rke2_acceptance.subjects.nodes.api import Api
    from rke2_acceptance.subjects.vip.vip import Vip

    Record = Callable[[str, object], None]


@gate("C.1")
def test_etcd_has_one_living_voter_on_each_control_plane(
    etcd: Etcd, cluster: Cluster, etcd_status: EtcdStatus
) -> None:
    """Runbook C: etcd member list → exactly 3 members, all started; quorum = 2 of 3.

    STOP: member count != 3.
    """
    findings = voters_on_every_control_plane(etcd.membership(), cluster)
    findings = findings or of_the_pinned_version(etcd_status.everywhere(), cluster)
    require_none(findings)


@gate("C.2")
def test_the_api_is_ready_through_the_vip(api: Api) -> None:
    """Runbook C: `curl -k https://10.72.0.20:6443/readyz` → ok.

    STOP: /readyz fails.
    """
    require_none(ready(api.readyz_through_vip()))


@gate("C.3")
def test_keepalived_runs_and_one_control_plane_holds_the_vip(
    *, units: Units, vip: Vip, cluster: Cluster, node: Node, wait: Wait, record: Record
) -> None:
    """Runbook C: `systemctl is-active keepalived` on all three CPs → active.

    STOP: keepalived not active on all three CPs.
    """
    unit, sample = units.keepalived.polling(), vip.holding.polling()

    def look() -> Findings:
        holding = sample()
        record("vip", places(holding))
        return all_of(
            lambda: running(unit(node), node.name), lambda: held_by_the_best(holding, cluster)
        )

    what = f"keepalived runs on {node.name} and one node holds the VIP"
    wait_for(look, wait, cluster.limits, what)
    require_none(stays_up(units.keepalived, node, wait) or stays_there(vip, wait, record))


@gate("C.4")
def test_the_control_planes_are_registered(nodes: Nodes, cluster: Cluster, record: Record) -> None:
    """Runbook C: `get nodes` → rke-cp01..03 all NotReady, which is expected before phase E.

    STOP: member count != 3.
    """
    seen = nodes.registered()
    record("nodes", ready_states(seen, cluster))
    require_none(registered_as_planned(seen, cluster.control_planes, cluster))


@gate("C.7")
def test_the_taints_of_each_control_plane_are_recorded(
    nodes: Nodes, cluster: Cluster, record: Record
) -> None:
    """Runbook C: record the taint state on all three CPs in the apply log.

    STOP: any platform workload found on a CP.
    """
    seen = nodes.registered()
    record("taints", taints(seen, cluster))
    require_none(registered(seen, cluster.control_planes))


@gate("C.8")
def test_no_platform_workload_runs_on_a_control_plane(
    pods: Pods, nodes: Nodes, cluster: Cluster, record: Record
) -> None:
    """Runbook C: do not proceed if `get pods -o wide` shows any platform pod on a CP.

    STOP: any platform workload found on a CP.
    """
    seen = pods.everywhere()
    record("finished", finished(seen, cluster))
    findings = all_of(
        lambda: no_platform_workload(seen, cluster),
        lambda: not_registered(nodes.registered(), cluster),
    )
    require_none(findings)
