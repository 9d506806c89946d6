"""The health check of the control plane that runs before and after a drill."""

from collections.abc import Callable
from functools import partial

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Finding, check_all
from rke2_acceptance.cluster.queries.host.units import Units, format_unit_hint
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.components.etcd.etcd import (
    Etcd,
    check_etcd_voter_on_every_server,
    merge_alarm_findings,
)
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.components.vip.vip import Vip, check_vip_on_preferred_server
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.components.nodes.api import Readyz


def check_own_api_ready(readyz: Readyz, server: str) -> Findings:
    """Return a finding unless this response from the server's own API says that it is ready."""
    if readyz.ready:
        return ()
    observed = f"the API server on {server} is not ready"
    hint = format_unit_hint(server, "rke2-server")
    return (
        Finding(
            observed,
            where=server,
            details=[str(readyz)],
            hint=hint,
            subjects=[Subject(Kind.RKE2, server)],
        ),
    )


def check_control_plane_health(cluster: Cluster, client: Client) -> Findings:
    """Return findings about etcd quorum, the VIP's holder, keepalived and API readiness.

    Every etcd server must have a voting member, and the API must be ready at its endpoint and on
    every server without etcd. If the cluster has keepalived, it must run on every API server, and
    the preferred one alone must hold the VIP.
    """
    api, units = Api(cluster, client), Units(cluster, client)

    def check_etcd() -> Findings:
        membership = Etcd(cluster, client).membership()
        return merge_alarm_findings(check_etcd_voter_on_every_server(membership, cluster))

    def check_api_server(node: Node) -> Findings:
        return check_own_api_ready(api.local_readyz(node), node.name)

    def check_keepalived(node: Node) -> Findings:
        return check_unit_running(units.keepalived(node), node.name)

    keepalived_checks: list[Callable[[], Findings]] = [
        lambda: check_vip_on_preferred_server(Vip(cluster, client).status(), cluster),
        *(partial(check_keepalived, node) for node in cluster.api_servers),
    ]
    return check_all(
        check_etcd,
        *(keepalived_checks if cluster.has(Part.KEEPALIVED) else ()),
        lambda: check_api_ready(api.readyz_through_vip(), cluster),
        # The other servers are covered, because etcd is queried through their own API.
        *(partial(check_api_server, node) for node in cluster.api_servers if not node.runs_etcd),
    )
