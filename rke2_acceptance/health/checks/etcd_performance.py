"""H9: etcd's disks and network are fast enough, its requests succeed, and its leader is stable."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.etcd.members import EtcdMetrics
from rke2_acceptance.health import causes
from rke2_acceptance.health.rates import measure_increase
from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.queries.context import Measurement
from rke2_acceptance.queries.findings import Finding, Level, Urgency

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.components.etcd.members import Metrics
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Node

_FSYNC_METRIC: Final = "etcd_disk_wal_fsync_duration_seconds"
_COMMIT_METRIC: Final = "etcd_disk_backend_commit_duration_seconds"
_PEER_RTT_METRIC: Final = "etcd_network_peer_round_trip_time_seconds"
_REQUEST_DURATION_METRIC: Final = "grpc_server_handling_seconds"
_HANDLED_REQUESTS_METRIC: Final = "grpc_server_handled_total"
_SERVER_ERRORS: Final = (
    'code="(Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss'
    '|DeadlineExceeded)"'
)
_MIN_OBSERVATIONS: Final = 100
"""One slow operation among fewer than this says nothing about the 99th percentile."""


def check_performance(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings for each member's latencies, errors and elections in the last 24 hours."""
    for node in ctx.cluster.etcd_nodes:
        outages = (*causes.list_etcd_outage_causes(node.name), causes.etcd_member_cause(node.name))
        yield from ctx.isolate(node.name, _check_member(ctx, node), symptom_of=outages)


def _check_member(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield findings if too many of the member's operations were slow or failed."""
    metrics, limits = ctx.query(EtcdMetrics).metrics(node), ctx.limits
    for code, operations, histogram, seconds, level in (
        ("H9.fsync", "fsyncs", _FSYNC_METRIC, limits.etcd_fsync_fail, Level.FAIL),
        ("H9.fsync", "fsyncs", _FSYNC_METRIC, limits.etcd_fsync_warn, Level.WARN),
        ("H9.commit", "commits", _COMMIT_METRIC, limits.etcd_commit_fail, Level.FAIL),
        (
            "H9.peer-latency",
            "peer round trips",
            _PEER_RTT_METRIC,
            limits.etcd_request_warn,
            Level.WARN,
        ),
        (
            "H9.slow-requests",
            "requests",
            _REQUEST_DURATION_METRIC,
            limits.etcd_request_warn,
            Level.WARN,
        ),
    ):
        # A single member has no peers, and requests are only timed with `metrics=extensive`.
        if (
            histogram in {_PEER_RTT_METRIC, _REQUEST_DURATION_METRIC}
            and f"{histogram}_bucket" not in metrics.series
        ):
            continue
        counts = metrics.count_slower(histogram, seconds)
        percent = _measure_percent(ctx, f"{node.name} {operations} {seconds:g}", metrics, counts)
        if level is Level.FAIL:
            name, limit = f"etcd_slow_{operations}", limits.etcd_slow_percent
            ctx.record(Measurement(name, percent, "percent", node.name, maximum=limit))
        if percent > limits.etcd_slow_percent:
            message = f"{percent:.1f} % of etcd's {operations} took longer than {seconds:g} s"
            yield _build_finding(code, node, message, level)
    if _HANDLED_REQUESTS_METRIC in metrics.series:
        counts = (
            metrics.total(_HANDLED_REQUESTS_METRIC, _SERVER_ERRORS),
            metrics.total(_HANDLED_REQUESTS_METRIC),
        )
        percent = _measure_percent(ctx, f"{node.name} failed requests", metrics, counts)
        if percent > limits.etcd_failed_requests_percent:
            yield _build_finding(
                "H9.failed-requests", node, f"{percent:.1f} % of etcd's requests failed"
            )
    yield from _check_counters(ctx, node, metrics)


def _check_counters(ctx: HealthContext, node: Node, metrics: Metrics) -> Iterator[Finding]:
    """Yield findings for the last day's leader elections, slow applies and failed proposals."""

    def measure(counter: str, metric: str) -> int:
        return ctx.measure_growth(f"{node.name} {counter}", int(metrics.total(metric)))

    limits = ctx.limits
    elections = measure("elections", "etcd_server_leader_changes_seen_total")
    ctx.record(Measurement("etcd_elections", elections, "", node.name, None, limits.etcd_elections))
    if elections:
        level = Level.FAIL if elections > limits.etcd_elections else Level.WARN
        message = f"etcd had {format_count(elections, 'leader election')} in 24 hours"
        yield _build_finding("H9.elections", node, message, level)
    slow = measure("slow requests", "etcd_server_slow_apply_total")
    if slow > limits.etcd_slow_applies:
        yield _build_finding(
            "H9.slow-requests", node, f"etcd applied {slow} requests slowly in 24 hours"
        )
    if (metric := "etcd_server_proposals_failed_total") in metrics.series:
        failed = measure("failed proposals", metric)
        if failed > limits.etcd_failed_proposals:
            yield _build_finding(
                "H9.proposals", node, f"{failed} of etcd's proposals failed in 24 hours"
            )


def _measure_percent(
    ctx: HealthContext, name: str, metrics: Metrics, counts: tuple[float, float]
) -> float:
    """Return the increase of the first counter as a percentage of that of the second."""
    part, total = measure_increase(ctx, name, metrics.start_time, counts)
    return 100 * part / max(total, _MIN_OBSERVATIONS)


def _build_finding(code: str, node: Node, message: str, level: Level = Level.WARN) -> Finding:
    """Return a finding about the performance of the node's etcd member."""
    # Failed writes and elections are what an alarm or a lost member leads to; a slow disk is not.
    has_own_cause = code in {"H9.fsync", "H9.commit"}
    return Finding(
        message,
        code=code,
        where=node.name,
        level=level,
        urgency=Urgency.DEGRADED if level is Level.FAIL else Urgency.AT_RISK,
        diagnose=(f"on {node.name}: vmstat 1 5",),
        fix=("Find out what competes with etcd for its disk, CPU or network.",),
        cause="etcd performance",
        symptom_of=() if has_own_cause else (causes.ETCD_NOSPACE_CAUSE, causes.ETCD_QUORUM_CAUSE),
    )
