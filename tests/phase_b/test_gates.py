"""Phase B, the first control plane: read-only gates (runbook, "Validation gate B")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, require_no_findings
from rke2_acceptance.components.etcd.etcd import check_etcd_voters_where_applied
from rke2_acceptance.components.nodes.api import check_api_ready
from rke2_acceptance.components.nodes.network import check_no_packet_loss
from rke2_acceptance.components.nodes.readiness import (
    check_nodes_match_inventory,
    summarize_ready_states,
)
from rke2_acceptance.components.nodes.rke2 import check_rke2_config
from rke2_acceptance.components.nodes.units import (
    check_unit_stays_up,
    confirm_unit_state,
)
from rke2_acceptance.components.vip.design import check_keepalived_config
from rke2_acceptance.components.vip.vip import (
    check_vip_on_preferred_server,
    check_vip_stable,
    format_vip_locations,
)
from rke2_acceptance.queries.assertions import (
    collect_failures,
)
from rke2_acceptance.queries.findings import wait_for

if TYPE_CHECKING:
    from collections.abc import Callable

    from testinfra.host import Host

    from rke2_acceptance.api import Cluster, Findings, Wait
    from rke2_acceptance.components.etcd.etcd import Etcd
    from rke2_acceptance.components.nodes.api import Api
    from rke2_acceptance.components.nodes.network import Network
    from rke2_acceptance.components.nodes.rke2 import Rke2
    from rke2_acceptance.components.vip.keepalived import Keepalived
    from rke2_acceptance.components.vip.vip import Vip
    from rke2_acceptance.queries.host.units import Units
    from rke2_acceptance.queries.kube.nodes import Nodes

    Record = Callable[[str, object], None]


@gate("B.1")
def test_the_api_is_ready_through_the_vip(api: Api, record: Record) -> None:
    """Runbook B: `curl -k https://10.72.0.20:6443/readyz` → ok.

    STOP: /readyz via VIP fails.
    """
    readyz = api.readyz_through_vip()
    record("/readyz", str(readyz))
    require_no_findings(check_api_ready(readyz))


@gate("B.2")
def test_keepalived_runs_on_the_first_control_plane(
    get_host: Callable[[str], Host], units: Units, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook B: `systemctl is-active keepalived` on cp01 only → active.

    STOP: keepalived not active on cp01.
    """
    first = cluster.first_control_plane
    keepalived = get_host(first.name).service("keepalived")
    poll_unit = units.keepalived.polling()

    def check() -> None:
        with confirm_unit_state(poll_unit, first):
            assert keepalived.is_running, "keepalived is not active, expected running"

    description = f"keepalived runs on {first.name}"
    wait_for(lambda: collect_failures(check), wait, cluster.limits, description)
    # A unit in a crash loop is active most of the time.
    require_no_findings(check_unit_stays_up(units.keepalived, first, wait))
    record("keepalived", units.keepalived(first).active)


@gate("B.3")
def test_the_best_ready_control_plane_alone_holds_the_vip(
    vip: Vip, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook B: `ip -4 addr show eth0` on each CP: exactly one lists 10.72.0.20/23.

    STOP: /readyz via VIP fails.
    """
    poll_vip = vip.status.polling()

    def check() -> Findings:
        status = poll_vip()
        record("vip", format_vip_locations(status))
        return check_vip_on_preferred_server(status, cluster)

    wait_for(check, wait, cluster.limits, "only the preferred control plane holds the VIP")
    require_no_findings(check_vip_stable(vip, wait, record))


@gate("B.4")
def test_ping_to_the_vip_loses_nothing(network: Network, record: Record) -> None:
    """Runbook B: `ping -c 3 10.72.0.20` from wetopi-ops01 → 0% loss.

    STOP: /readyz via VIP fails.
    """
    ping = network.ping_vip()
    record("ping", {"duplicates": ping.duplicates, "errors": ping.errors})
    require_no_findings(check_no_packet_loss(ping))


@gate("B.5")
def test_etcd_has_one_voter_per_applied_control_plane(
    etcd: Etcd, rke2: Rke2, cluster: Cluster, applied_before: frozenset[str], record: Record
) -> None:
    """Runbook B: etcd member list → exactly 1 member, started (2 and 3 as peers are applied).

    STOP: etcd member count != 1.
    """
    membership, applied = etcd.membership(), rke2.applied_servers()
    record("applied", sorted(applied.names))
    require_no_findings(
        check_etcd_voters_where_applied(membership, applied, applied_before, cluster)
    )


@gate("B.6")
def test_the_first_control_plane_is_registered(
    nodes: Nodes, cluster: Cluster, record: Record
) -> None:
    """Runbook B: `get nodes` shows cp01 NotReady, which is expected: it is only recorded.

    STOP: /readyz via VIP fails.
    """
    registered = nodes.via_kubectl()
    record("nodes", summarize_ready_states(registered, cluster))
    require_no_findings(
        check_nodes_match_inventory(registered, [cluster.first_control_plane], cluster)
    )


@gate("B.7")
def test_keepalived_is_configured_as_designed(
    keepalived: Keepalived, rke2: Rke2, cluster: Cluster, record: Record
) -> None:
    """Runbook B, keepalived design facts: VRID 51, priorities, unicast peers, health check.

    STOP: keepalived not active on cp01.
    """
    record("applied", sorted(rke2.applied_servers().names))
    require_no_findings(check_keepalived_config(keepalived.configuration(), cluster))


@gate("B.8")
def test_rke2_is_configured_as_the_facts_say(rke2: Rke2, cluster: Cluster, record: Record) -> None:
    """Runbook 0 item 7 and B: cni none, CIDRs, tls-san, server only on the joining nodes.

    STOP: any playbook play fails.
    """
    record("applied", sorted(rke2.applied_servers().names))
    require_no_findings(check_rke2_config(rke2.configuration(), cluster))
