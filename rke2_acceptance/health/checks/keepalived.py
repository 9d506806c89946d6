"""H24: the right server holds the VIP, and keepalived is configured as designed."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rke2_acceptance.applylog.health.results import API_CAUSE, Level, Measurement, Urgency
from rke2_acceptance.components.vip.design import check_keepalived_config
from rke2_acceptance.components.vip.keepalived import Keepalived, build_keepalived_commands
from rke2_acceptance.components.vip.vip import (
    Vip,
    check_no_worker_has_vip,
    check_vip_on_preferred_server,
)
from rke2_acceptance.health import causes
from rke2_acceptance.health.queries.installation import localize_request, query_localized
from rke2_acceptance.queries.results import require_known

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.applylog.health.results import Finding
    from rke2_acceptance.components.vip.vip import InterfaceAddress
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Request
    from rke2_acceptance.queries.results import Unknown


def list_requests(cluster: Cluster) -> Iterable[Request]:
    """Return the first requests of this check."""
    requests = [*Vip.status.first_requests(cluster), *Vip.worker_addresses.first_requests(cluster)]
    requests += [
        request
        for node in cluster.control_planes
        for request in build_keepalived_commands(cluster, node.name)
    ]
    return [localize_request(cluster, request) for request in requests]


def check_keepalived(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding unless the preferred server holds the VIP and keepalived is set up right.

    These are the checks of gates C.3 and B.7, evaluated on a single reading.
    """
    cluster, vip = ctx.cluster, query_localized(ctx, Vip)
    vip_status, workers = vip.status(), vip.worker_addresses()
    ctx.record(Measurement("vip_holders", len(vip_status.holders), minimum=1, maximum=1))
    # keepalived gives up the VIP when it stops, and when the local API server is not ready.
    not_ready = (causes.ETCD_NOSPACE_CAUSE, causes.ETCD_QUORUM_CAUSE)
    stopped = tuple(causes.keepalived_cause(node.name) for node in cluster.control_planes)
    yield from ctx.from_gate(
        "H24.vip",
        "VIP",
        lambda: check_vip_on_preferred_server(vip_status, cluster),
        symptom_of=(*not_ready, *stopped),
        cause="" if vip_status.holders else API_CAUSE,
        urgency=Urgency.DEGRADED if len(vip_status.holders) == 1 else Urgency.CLUSTER_DOWN,
    )
    for name, addresses in workers.items():
        check = partial(_check_worker, name, addresses)
        yield from ctx.from_gate("H24.vip", name, check)
    configuration = query_localized(ctx, Keepalived).configuration
    for finding in ctx.from_gate(
        "H24.configuration", "VIP", lambda: check_keepalived_config(configuration(), cluster)
    ):
        # The check script can only be tried while the local API server is ready.
        outages = (*finding.symptom_of, *not_ready, causes.etcd_member_cause(finding.subject))
        yield replace(finding, symptom_of=outages) if finding.level is Level.UNKNOWN else finding


def _check_worker(name: str, addresses: tuple[InterfaceAddress, ...] | Unknown) -> Iterable[str]:
    """Return a finding if the worker holds the VIP.

    Raises:
        InconclusiveError: The worker is unreachable.
    """
    return check_no_worker_has_vip({name: require_known(addresses)})
