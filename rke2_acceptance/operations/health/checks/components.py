"""H34 and H35: the kubelets and the API servers respond, and their own metrics show no trouble."""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.inventory.access import not_checked_because
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.cluster.queries.metrics import (
    START_TIME_METRIC,
    Metrics,
    SlowCount,
    parse_metrics,
)
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    ConnectionRejected,
    HttpResponse,
    KubeGet,
)
from rke2_acceptance.cluster.queries.results import ParseError, require_success
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.nodes.api import (
    Readyz,
    build_local_readyz_command,
    read_local_readyz,
)
from rke2_acceptance.components.nodes.kubelets import query_kubelets
from rke2_acceptance.components.nodes.listeners import LOOPBACK
from rke2_acceptance.operations.diagnosis import causes
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
from rke2_acceptance.operations.health.api_findings import (
    is_target_silent,
    leave_out_if_not_forwarded,
    needs_api,
)
from rke2_acceptance.operations.health.checks.tunnels import check_tunnels
from rke2_acceptance.operations.health.checks.vip import check_one_holder
from rke2_acceptance.operations.health.evictions import check_evictions, group_evicted_pods
from rke2_acceptance.operations.health.rates import (
    MIN_OBSERVATIONS,
    measure_process_growth,
    measure_share,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.cluster.queries.requests import Request, Result
lazy from rke2_acceptance.operations.health.context import HealthContext

# An API server answers every probe with 500 while it starts. H35 checks its readiness separately.
_SERVER_ERROR: Final = r'^(?!.*\bsubresource="/(?:readyz|livez|healthz)).*\bcode="5\d\d"'
# It also polls its own /readyz ten times a second until then, and a client's counter has no path.
# Its other requests to itself that fail this way are still counted among its responses.
_API_CLIENT_ERROR: Final = r'^(?!.*\bcode="500".*\bmethod="GET").*\bcode="5\d\d"'
WEBHOOK_CALLS_METRIC: Final = "apiserver_admission_webhook_request_total"
WEBHOOK_REJECTIONS_METRIC: Final = "apiserver_admission_webhook_rejection_count"
_CURL_TIMED_OUT: Final = 28
# An API server has megabytes of metrics, so they are filtered on its node or while they arrive.
_API_SERIES: Final = (
    "apiserver_request_total",
    "apiserver_request_terminations_total",
    "aggregator_unavailable_apiservice_total",
    "rest_client_requests_total",
    START_TIME_METRIC,
    WEBHOOK_CALLS_METRIC,
    WEBHOOK_REJECTIONS_METRIC,
)
_COUNTERS: Final = (
    (
        "H34.client-certificate",
        "kubelet_certificate_manager_client_expiration_renew_errors",
        "failed client certificate renewal",
    ),
    (
        "H34.server-certificate",
        "kubelet_server_expiration_renew_errors",
        "failed serving certificate renewal",
    ),
)
_KUBELET_SERIES: Final = (
    "kubelet_evictions",
    "kubelet_pleg_relist_duration_seconds",
    "kubelet_pod_worker_duration_seconds",
    "rest_client_requests_total",
    START_TIME_METRIC,
    *(metric for _, metric, _ in _COUNTERS),
)
_ETCD_CAUSES: Final = (causes.ETCD_QUORUM_CAUSE, causes.ETCD_NOSPACE_CAUSE)


def _request_endpoint_readiness(cluster: Cluster) -> KubeGet:
    """Build the request for /readyz at the API's endpoint, whose certificate is verified."""
    return KubeGet("/readyz", cluster.limits.api_request)


def _request_readiness(cluster: Cluster, node: Node) -> Request:
    """Build the command that requests /readyz from a node's own API server."""
    return build_local_readyz_command(cluster, node.name)


def query_api_server_metrics(ctx: HealthContext, node: Node) -> Metrics:
    """Return selected metrics of a node's own API server."""
    request = build_local_readyz_command(ctx.cluster, node.name, "/metrics")
    names = "|".join(_API_SERIES)
    request = replace(request, command=f"{request.command} | grep -E '^({names})'")
    return parse_metrics(require_success(ctx.client.send([request])[request]).text)


def fetch_endpoint_metrics(ctx: HealthContext) -> Result:
    """Return the response to a request for `/metrics` at the API's endpoint."""
    request = KubeGet("/metrics", ctx.limits.kubectl, metrics=_API_SERIES)
    return ctx.client.send([request])[request]


def query_endpoint_metrics(ctx: HealthContext) -> Metrics:
    """Return the same metrics of whichever API server answers at the endpoint."""
    return objects.parse_response(fetch_endpoint_metrics(ctx), parse_metrics)


@needs_api
def check_kubelets(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the Ready nodes whose kubelet is unreachable from the API server, or in trouble."""
    reachable = set()
    evicted = group_evicted_pods(ctx)
    if not any(node.is_ready for node in get_nodes(ctx).values()):
        ctx.leave_out("the kubelets", not_checked_because("no node is Ready"))
        return
    # This comes first, so that its commands are sent together with the first kubelets' requests.
    tunnels = list(check_tunnels(ctx))
    for name, result in query_kubelets(ctx, "metrics", ctx.hosts, _KUBELET_SERIES):
        if isinstance(result, HttpResponse) and result.status == 200:
            reachable.add(name)
        yield from ctx.isolate(name, _check_kubelet(ctx, name, result, evicted.get(name, [])))
    ctx.record(Measurement("reachable_kubelets", len(reachable)))
    yield from {finding.id: finding for finding in tunnels if finding.where in reachable}.values()


def _check_kubelet(
    ctx: HealthContext, name: str, result: Result, evicted: list[PodSummary]
) -> Iterator[Finding]:
    """Yield a finding if the kubelet is unreachable, and warnings based on its metrics."""
    # The API server has just listed the nodes, so a timeout is the kubelet's or its tunnel's.
    if is_target_silent(ctx, result) or (isinstance(result, HttpResponse) and result.status >= 500):
        reason = (
            objects.get_api_error_message(result)
            if isinstance(result, HttpResponse)
            else "no response"
        )
        yield Finding(
            "the API server cannot reach the kubelet, so `kubectl logs` and `exec` fail",
            code="H34.unreachable",
            where=name,
            details=(reason,),
            diagnose=(objects.format_kubectl_hint(result), _format_journal_command(name)),
            symptom_of=(node_cause(name), API_CAUSE, *causes.list_dead_member_ids(name)),
            subjects=[Subject(Kind.RKE2, name)],
        )
        return
    metrics = objects.parse_response(result, parse_metrics)
    limits = ctx.limits
    evictions = int(metrics.count("kubelet_evictions"))
    counted = measure_process_growth(ctx, f"H34.evictions {name}", evictions, metrics.start_time)
    yield from check_evictions(name, counted, evicted)
    for code, metric, noun in _COUNTERS:
        count = int(metrics.count(metric))
        if growth := measure_process_growth(ctx, f"{code} {name}", count, metrics.start_time):
            explanations = causes.full_disk_cause(name), causes.memory_cause(name)
            yield _warn(code, name, f"{format_count(growth, noun)} in 24 hours", explanations)
    for code, metric, seconds, operations in (
        ("H34.pleg", "kubelet_pleg_relist", limits.pleg_relist, "container listings (PLEG)"),
        ("H34.pod-start", "kubelet_pod_worker", limits.pod_sync, "pod starts and updates"),
    ):
        histogram = f"{metric}_duration_seconds"
        if f"{histogram}_bucket" not in metrics.series:
            # A histogram with labels is absent until its first observation.
            ctx.exchange_sample(f"{code} {name}", ())
            continue
        slower = metrics.count_slower(histogram, seconds)
        if percent := _measure_slow_share(ctx, f"{code} {name}", metrics, slower):
            observed = (
                f"{percent:.1f} % of the kubelet's {operations} took over {slower.describe()}"
            )
            yield _warn(
                code, name, f"{observed}, expected at most {limits.kubelet_slow_percent:g} %"
            )
    yield from _check_client(ctx, "H34.client-errors", name, metrics, _SERVER_ERROR)


def _measure_slow_share(
    ctx: HealthContext, name: str, metrics: Metrics, slower: SlowCount
) -> float | None:
    """Return the percentage of the last day's observations that were slow, if it is too high."""
    counters = (slower.slow, slower.total, slower.seconds or 0)
    slow, total, seconds = measure_share(ctx, name, metrics.start_time, counters)
    if not ctx.history.find_baseline(name, ctx.now):
        return None
    beyond_threshold = slow
    spare_seconds = seconds - slow * slower.bound
    if slower.bound < slower.threshold and spare_seconds >= 0:
        # No bucket is that large, but the total time limits how many can have taken that long.
        beyond_threshold = min(slow, spare_seconds // (slower.threshold - slower.bound))
    if 100 * beyond_threshold / max(total, MIN_OBSERVATIONS) > ctx.limits.kubelet_slow_percent:
        return 100 * slow / total
    return None


def check_api_servers(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if the API is down at its endpoint, and the problems of each API server."""
    outages = (API_CAUSE, *_ETCD_CAUSES)
    if ctx.cluster.is_api_only:
        yield from ctx.isolate("cluster", _check_endpoint(ctx), symptom_of=outages)
        return
    has_endpoint = ctx.applies("the shared endpoint", Part.API_ENDPOINT, "H35.vip")
    # H24 checks the holder of keepalived's VIP.
    has_keepalived = ctx.cluster.has(Part.KEEPALIVED)
    if has_endpoint and not has_keepalived and ctx.applies("the VIP", Part.KUBE_VIP, "H35.vip"):
        diagnose = ("kubectl get pods -A -o wide | grep kube-vip",)
        yield from ctx.isolate("VIP", check_one_holder(ctx, "H35.vip", diagnose, ()))
    yield from ctx.isolate("cluster", _check_endpoint(ctx), symptom_of=outages)
    yield from ctx.for_each_node(ctx.cluster.api_servers, _check_api_server)


def _check_endpoint(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding unless the endpoint answers for this cluster, and is ready."""
    vip, endpoint = ctx.cluster.network.vip, ctx.cluster.api_endpoint
    place = f"the VIP {vip}" if str(vip) == endpoint.host else str(endpoint)
    if ctx.cluster.api_login:
        place = ctx.cluster.api_login.server
    request = _request_endpoint_readiness(ctx.cluster)
    result = ctx.client.send([request])[request]
    if isinstance(result, ConnectionRejected) or (
        isinstance(result, HttpResponse) and result.status >= 500
    ):
        blames_etcd = isinstance(result, HttpResponse) and b"[-]etcd" in result.body
        servers = [node.name for node in ctx.cluster.api_servers] if blames_etcd else []
        yield Finding(
            f"the Kubernetes API is not ready at {place}",
            code="H35.down",
            where="cluster",
            urgency=Urgency.CLUSTER_DOWN,
            details=_list_failures(result.body.decode(errors="replace"))
            if isinstance(result, HttpResponse)
            else (result.reason,),
            diagnose=("kubectl get --raw '/readyz?verbose'",),
            cause=API_CAUSE,
            symptom_of=(*_ETCD_CAUSES, *causes.list_dead_member_ids(*servers)),
            subjects=[Subject(Kind.RKE2, ctx.cluster.admin_host)]
            if ctx.cluster.api_was_down
            else (),
        )
    elif leave_out_if_not_forwarded(ctx, result, "readiness"):
        # The proxy would answer the same way if the API were down, so an object must be readable.
        get_nodes(ctx)
    elif objects.parse_response(result, str) != "ok":
        raise ParseError("/readyz did not return `ok`")
    elif ctx.cluster.is_api_only:
        ctx.record(Measurement("api_endpoint_ready", 1, minimum=1))


def _list_failures(readyz: str) -> tuple[str, ...]:
    """Return the checks that a `/readyz` response marks as failed."""
    return tuple(re.findall(r"(?m)^\[-\](.*)", readyz))


def _check_api_server(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if the node's API server is not ready, or else check its error rates."""
    name, limits = node.name, ctx.limits
    request = _request_readiness(ctx.cluster, node)
    result = ctx.client.send([request])[request]
    if isinstance(result, CommandResult) and result.rc == _CURL_TIMED_OUT:
        readyz = Readyz(LOOPBACK, None, refusal="/readyz timed out")
    else:
        readyz = read_local_readyz(result)
    ctx.record(Measurement("api_server_ready", int(readyz.ready), subject=name, minimum=1))
    if not readyz.ready:
        yield Finding(
            f"its API server is not ready: {readyz}",
            code="H35.not-ready",
            where=name,
            diagnose=(_format_journal_command(name),),
            cause=f"workload kube-system/kube-apiserver-{name}",
            symptom_of=(node_cause(name), *_ETCD_CAUSES, causes.etcd_member_cause(name), API_CAUSE),
            waivable_as=(("H17", f"kube-system/kube-apiserver-{name}"),),
            subjects=[
                Subject(Kind.RKE2, name),
                Subject(Kind.WORKLOAD, f"kube-system/kube-apiserver-{name}"),
            ],
        )
        return
    metrics = query_api_server_metrics(ctx, node)
    total = metrics.count("apiserver_request_total")
    errors = metrics.count("apiserver_request_total", _SERVER_ERROR)
    terminated = metrics.count("apiserver_request_terminations_total")
    for code, counts, message, limit in (
        (
            "H35.errors",
            (errors, total),
            "of its API server's responses were 5xx errors",
            limits.api_error_percent,
        ),
        (
            "H35.terminated",
            (terminated, total + terminated),
            "of its API requests were terminated",
            limits.api_terminated_percent,
        ),
    ):
        if percent := _measure_bad_share(ctx, f"{code} {name}", metrics, counts, limit):
            yield _warn(code, name, f"{percent:.1f} % {message}, expected at most {limit:g} %")
    yield from _check_client(ctx, "H35.client-errors", name, metrics, _API_CLIENT_ERROR)
    outages = int(metrics.count("aggregator_unavailable_apiservice_total"))
    growth = measure_process_growth(ctx, f"aggregated {name}", outages, metrics.start_time)
    if growth > limits.aggregated_api_errors:
        message = f"aggregated APIs were unavailable {growth} times in 24 hours"
        yield _warn("H35.aggregated", name, message, ("H22.unavailable",))


def _check_client(
    ctx: HealthContext, code: str, name: str, metrics: Metrics, error_labels: str
) -> Iterator[Finding]:
    """Warn if too many of a component's own API requests have labels that match the pattern."""
    metric = "rest_client_requests_total"
    counts = metrics.count(metric, error_labels), metrics.count(metric)
    limit = ctx.limits.api_error_percent
    if percent := _measure_bad_share(ctx, f"{code} {name}", metrics, counts, limit):
        observed = f"{percent:.1f} % of its requests as an API client got 5xx errors"
        yield _warn(code, name, f"{observed}, expected at most {limit:g} %")


def _measure_bad_share(
    ctx: HealthContext, name: str, metrics: Metrics, counts: tuple[float, float], limit: float
) -> float | None:
    """Return the percentage of the last day's requests that were bad, if it is above the limit.

    `counts` holds two counters: the bad requests and all requests.
    """
    bad, total = measure_share(ctx, name, metrics.start_time, counts)
    if not ctx.history.find_baseline(name, ctx.now):
        return None
    # A process that has just started has made few requests, some of them before its peers were up.
    is_too_high = 100 * bad / max(total, ctx.limits.api_min_requests, 1) > limit
    return 100 * bad / total if is_too_high else None


def _warn(code: str, name: str, message: str, symptom_of: tuple[str, ...] = ()) -> Finding:
    """Return a warning about the node `name` that advises reading RKE2's journal."""
    diagnose = (_format_journal_command(name),)
    return Finding(
        message, code=code, where=name, level=Level.WARN, diagnose=diagnose, symptom_of=symptom_of
    )


def _format_journal_command(name: str) -> str:
    """Return the hint that shows how to read the RKE2 journal on the named node."""
    return f"on {name}: sudo journalctl -u 'rke2-*' -n 100"
