"""H24: the right server holds the VIP, and keepalived is configured as designed."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rke2_acceptance.applylog.health.results import API_CAUSE, Level, Measurement, Urgency
from rke2_acceptance.asking.answers import sure
from rke2_acceptance.health import causes
from rke2_acceptance.health.queries.installation import localize, query_localized
from rke2_acceptance.subjects.vip.design import as_designed
from rke2_acceptance.subjects.vip.keepalived import Keepalived, ask_facts
from rke2_acceptance.subjects.vip.vip import Vip, held_by_the_best, on_no_worker

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.applylog.health.results import Finding
    from rke2_acceptance.asking.answers import Unknown
    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.subjects.vip.vip import HeldAddress


def list_requests(cluster: Cluster) -> Iterable[Request]:
    """Return the first requests of this check."""
    requests = [*Vip.holding.requests(cluster), *Vip.on_workers.requests(cluster)]
    requests += [r for node in cluster.control_planes for r in ask_facts(cluster, node.name)]
    return [localize(cluster, request) for request in requests]


def check_keepalived(ctx: HealthContext) -> Iterator[Finding]:
    """Yield what gates C.3 and B.7 would find, from a single reading."""
    cluster, vip = ctx.cluster, query_localized(ctx, Vip)
    holding, workers = vip.holding(), vip.on_workers()
    ctx.record(Measurement("vip_holders", len(holding.holders), minimum=1, maximum=1))
    # keepalived gives up the VIP when it stops, and when the local API server is not ready.
    not_ready = (causes.ETCD_NOSPACE_CAUSE, causes.ETCD_QUORUM_CAUSE)
    stopped = tuple(causes.keepalived_cause(node.name) for node in cluster.control_planes)
    yield from ctx.from_gate(
        "H24.vip",
        "VIP",
        lambda: held_by_the_best(holding, cluster),
        symptom_of=(*not_ready, *stopped),
        cause="" if holding.holders else API_CAUSE,
        urgency=Urgency.DEGRADED if len(holding.holders) == 1 else Urgency.CLUSTER_DOWN,
    )
    for name, addresses in workers.items():
        check = partial(_check_worker, name, addresses)
        yield from ctx.from_gate("H24.vip", name, check)
    configuration = query_localized(ctx, Keepalived).configuration
    for finding in ctx.from_gate(
        "H24.configuration", "VIP", lambda: as_designed(configuration(), cluster)
    ):
        # The check script can only be tried while the local API server is ready.
        outages = (*finding.symptom_of, *not_ready, causes.etcd_member_cause(finding.subject))
        yield replace(finding, symptom_of=outages) if finding.level is Level.UNKNOWN else finding


def _check_worker(name: str, addresses: tuple[HeldAddress, ...] | Unknown) -> Iterable[str]:
    """Return the gate's findings for a worker, and raise `Undecided` if it is unreachable."""
    return on_no_worker({name: sure(addresses)})
