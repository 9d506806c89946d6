"""Helpers shared by the checks that read the Kubernetes API."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from datetime import datetime
from functools import wraps
from typing import Any, cast

from rke2_acceptance.cluster.inventory.access import not_checked_because
from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.kube.objects import (
    NOT_FORWARDED_CAUSE,
    SLOW_RESPONSE_CAUSE,
    is_forbidden,
)
from rke2_acceptance.cluster.queries.requests import HttpResponse, NoResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.identity import build_kube_system_request
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE, ETCD_QUORUM_CAUSE
from rke2_acceptance.operations.health.removed_parts import list_open_failures
lazy from rke2_acceptance.cluster.queries.kube.model import Reference
lazy from rke2_acceptance.cluster.queries.requests import KubeGet, Result
lazy from rke2_acceptance.operations.health.context import HealthContext

type Check = Callable[[HealthContext], Iterator[Finding]]


def needs_api(check: Check) -> Check:
    """Make a check report a failed query as a symptom of an API that is down."""

    @wraps(check)
    def run(ctx: HealthContext) -> Iterator[Finding]:
        return ctx.isolate("cluster", check(ctx), symptom_of=(API_CAUSE, ETCD_QUORUM_CAUSE))

    return run


def build_object_finding(
    code: str, kind: str, name: Reference, message: str, fix: Iterable[Fix] = (), **fields: Any
) -> Finding:
    """Return a finding about an object, with the command that describes it."""
    defaults: dict[str, Any] = {
        "diagnose": (name.kubectl("describe", kind),),
        "namespace": name.namespace,
    }
    return Finding(message, code=code, where=str(name), fix=fix, **defaults | fields)


def is_target_silent(ctx: HealthContext, result: Result) -> bool:
    """Return whether what a request through the API's proxy was meant for has not answered.

    A failure with a cause, such as a rejected login, is one of the kubeconfig's server instead.

    Raises:
        InconclusiveError: The API server, or the link to it, is slow enough to explain the timeout.
    """
    timeout = result.request.limit
    if not isinstance(result, NoResponse) or result.seconds < timeout:
        return False
    cause = Finding(result.reason).cause
    if cause == SLOW_RESPONSE_CAUSE:
        observed = "the response had begun to arrive"
    elif cause and ctx.cluster.is_api_only:
        return False
    else:
        request = replace(build_kube_system_request(ctx.cluster), limit=timeout)
        comparison = ctx.client.send([request])[request]
        # The other half is for the target, and for the link's variation.
        if isinstance(comparison, HttpResponse) and comparison.seconds < timeout / 2:
            return True
        observed = "the API server did not answer a request of its own in half that time"
    raise InconclusiveError(
        Finding(
            f"{SLOW_RESPONSE_CAUSE} to check kubelets or webhooks through it",
            details=[f"a proxied request timed out after {format_timeout(timeout)}", observed],
            fix=[
                Fix(
                    "raise that limit in an inventory, or run the checks from closer to the cluster"
                )
            ],
            cause=SLOW_RESPONSE_CAUSE,
        )
    )


def leave_out_if_forbidden(
    ctx: HealthContext, result: Result, portion: str, resource: str, *codes: str
) -> bool:
    """Report the portion as not checked if reading the resource was forbidden, and say if it was.

    This is for a minor portion of a check, and for every request that a release adds, so that a
    role which was enough stays enough. While an earlier failure with one of the portion's `codes`
    is open, the portion is required, because a pass without it would clear that failure.
    """
    is_required = any(failure.code in codes for failure in list_open_failures(ctx.history))
    if is_required or not is_forbidden(result):
        return False
    verb = "get" if resource.startswith("/") else "list"
    ctx.leave_out(portion, not_checked_because(f"the kubeconfig's user may not {verb} {resource}"))
    return True


def leave_out_if_not_forwarded(ctx: HealthContext, result: Result, portion: str) -> bool:
    """Report the portion as not checked if a proxy answered the request, and say if it did."""
    is_from_proxy = (
        isinstance(result, NoResponse) and Finding(result.reason).cause == NOT_FORWARDED_CAUSE
    )
    if is_from_proxy:
        path = cast("KubeGet", result.request).path
        ctx.leave_out(
            portion, not_checked_because(f"a proxy such as Rancher does not forward {path}")
        )
    return is_from_proxy


def seconds_since(ctx: HealthContext, moment: datetime) -> float:
    """Return how long ago a moment was when the cluster was queried."""
    return (ctx.now - moment).total_seconds()


def is_recent(ctx: HealthContext, moment: datetime) -> bool:
    """Return whether something that began at that moment is still within its normal time."""
    return seconds_since(ctx, moment) < ctx.limits.transition


def has_lasted(ctx: HealthContext, state: str) -> bool:
    """Record a state, and return whether the runs have seen it for longer than a transition."""
    return ctx.measure_duration(state).total_seconds() >= ctx.limits.transition


def get_level_for_age(ctx: HealthContext, seconds: float) -> Level:
    """Return WARN, or FAIL if the problem is older than `limits.neglected`."""
    return Level.FAIL if seconds > ctx.limits.neglected else Level.WARN
