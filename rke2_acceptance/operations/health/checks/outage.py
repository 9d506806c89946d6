"""Explains why the API is down on the server through which discovery has tried to list nodes."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.operations.diagnosis import causes
from rke2_acceptance.operations.health.checks import (
    certificates,
    quorum,
    resources,
    runtime,
    system,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.health.context import HealthContext

# A disk that is merely below health's limit stops nothing, and must not take the blame.
_FULL_DISK_FREE_PERCENT: Final = 5
# Each of these can lead to those after it. For example, RKE2 exits when etcd has no quorum.
_CAUSE_CODES: Final = (
    "H3.expiry",
    "H1.expiry",
    "H1.not-yet-valid",
    "H11.read-only",
    "H11.disk",
    "H11.inodes",
    "H10.quorum",
    "H10.unresponsive",
    "H13.stopped",
    "H13.runtime",
    "H10.stopped",
)


def explain_api_outage(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding with the likely cause if discovery found the login server's API down."""
    if not ctx.cluster.api_was_down:
        return
    server = ctx.cluster.node(ctx.cluster.admin_host)
    found = _list_causes(ctx, server)
    readiness = None
    # A timeout or a rejected certificate is inconclusive by itself, but a cause explains it.
    with suppress(InconclusiveError):
        readiness = ctx.query(Api).local_readyz(server)
    if readiness.ready if readiness else not found:
        return
    outage = Finding(
        f"the Kubernetes API is down on {server.name}",
        code="H35.down",
        where="cluster",
        urgency=Urgency.CLUSTER_DOWN,
        details=(f"/readyz: {readiness}",) if readiness else (),
        diagnose=(format_unit_hint(server.name, "rke2-server"),),
        cause=causes.API_CAUSE,
        suspects=(server.name,),
        subjects=[Subject(Kind.RKE2, server.name)],
    )
    if found:
        cause, *others = found
        yield outage.copy_with(
            observed=f"{outage.observed}, probably because {cause.observed}",
            details=(*(f"also: {other.observed}" for other in others), *outage.details),
            diagnose=cause.diagnose,
            fix=cause.fix,
            suspects=() if cause.code == "H10.quorum" else outage.suspects,
            symptom_of=(cause.cause or cause.id,),
        )
    elif readiness and any(name.startswith("etcd") for name in readiness.failing_checks):
        yield outage.copy_with(
            observed=f"{outage.observed}: it cannot use etcd, which may have lost its quorum",
            fix=(
                Fix("Check that RKE2 runs on every etcd server, and that this one can reach them."),
            ),
            symptom_of=(causes.ETCD_QUORUM_CAUSE,),
        )
    else:
        detail = "no expired certificate, full disk, lost quorum or stopped unit was found"
        yield outage.copy_with(details=(*outage.details, detail))


def _list_causes(ctx: HealthContext, server: Node) -> list[Finding]:
    """Return the server's failures that can take its API down, the most fundamental one first."""
    limits = replace(ctx.limits, disk_free_percent=_FULL_DISK_FREE_PERCENT)
    # The measurements belong to the checks that own these functions, so they are discarded.
    scratch = replace(ctx, cluster=replace(ctx.cluster, limits=limits), facts={})
    checks = (
        certificates.check_ca_certificates,
        certificates.check_node_certificates,
        resources.check_disks,
        quorum.check_local_etcd,
        runtime.check_container_runtime,
        system.check_rke2_unit,
    )
    failures = [
        finding
        for check in checks
        for finding in scratch.isolate(server.name, check(scratch, server))
        if finding.code in _CAUSE_CODES and finding.urgency is not Urgency.AT_RISK
    ]
    return sorted(failures, key=lambda finding: _CAUSE_CODES.index(finding.code))


def report_unknown_nodes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the finding that keeps a check from passing when discovery has failed."""
    for error in ctx.cluster.discovery_errors:
        yield Finding(error).copy_with(
            code=f"{ctx.check}.unknown", where="cluster", level=Level.UNKNOWN
        )
