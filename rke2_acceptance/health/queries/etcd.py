"""Queries etcd's metrics, which need no Kubernetes API, and the state of each member."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.etcd.status import EtcdStatus
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import Unknown, require_executed, require_success

if TYPE_CHECKING:
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Node

_CURL: Final = "curl -sS --max-time 5 http://127.0.0.1:2381"
_CURL_REFUSED: Final = 7
_DEFAULT_QUOTA: Final = 2 << 30
_SERIES: Final = (
    "etcd_disk_(wal_fsync|backend_commit)_duration_seconds_bucket",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_server_(leader_ch|slow_ap|proposals_fail|has_leader|is_leader|quota)",
    "etcd_mvcc_db_total_size",
    "process_start_time",
    "grpc_server_handled_total.*unary.* [1-9]",
    'grpc_server_handling_seconds_bucket.*"(Range|Txn|Put|DeleteRange|LeaseGrant)"',
)


@dataclass(frozen=True, slots=True)
class Metrics:
    """The series of one member: for each name, the labels as text and the value."""

    series: dict[str, list[tuple[str, float]]]

    def total(self, name: str, labels: str = "") -> float:
        """Return the sum of the series whose labels match a pattern. The metric must exist."""
        return sum(value for text, value in self.series[name] if re.search(labels, text))

    @property
    def start_time(self) -> float:
        """Return the Unix time at which the member started, or 0 if it does not say."""
        return max(value for _, value in self.series.get("process_start_time_seconds", [("", 0)]))

    def count_slower(self, histogram: str, seconds: float) -> tuple[float, float]:
        """Return how many observations certainly took longer than that, and how many there are."""
        buckets: dict[float, float] = {}
        for labels, count in self.series[f"{histogram}_bucket"]:
            bound = float(re.findall(r'\ble="([^"]+)"', labels)[0])
            buckets[bound] = buckets.get(bound, 0) + count
        total = buckets[float("inf")]
        return total - buckets[min(bound for bound in buckets if bound >= seconds)], total


@dataclass(frozen=True, slots=True)
class Member:
    """The state of the member on one server. Sizes are in bytes."""

    node: Node
    size: int
    in_use: int
    quota: int
    is_leader: bool
    has_leader: bool
    errors: tuple[str, ...]


class EtcdMetrics(Observer):
    """The metrics port of a server's etcd."""

    @query
    def metrics(self, node: Node) -> Query[Metrics]:
        """Return the metrics that the checks use."""
        command = f"{_CURL}/metrics | grep -E '^({'|'.join(_SERIES)})'"
        text = require_success((yield self.command_on(node.name, command))).text
        series: dict[str, list[tuple[str, float]]] = {}
        for name, labels, value in re.findall(r"(?m)^(\w+)(\{.*\}|) (\S+)$", text):
            series.setdefault(name, []).append((labels, float(value)))
        return Metrics(series)

    @query
    def alarms(self, node: Node) -> Query[tuple[str, ...] | None]:
        """Return the active alarms, or None if nothing listens on the port."""
        output = require_executed((yield self.command_on(node.name, f"{_CURL}/health")))
        if output.rc == _CURL_REFUSED:
            return None
        return tuple(re.findall(r"ALARM \w+", require_success(output).text))


def get_member(ctx: HealthContext, node: Node) -> Member:
    """Return the member's state according to etcdctl on any server, or else to its metrics."""
    views = ctx.query(EtcdStatus).via_all_servers()
    for view in sorted(views, key=lambda view: view.node != node.name):
        if isinstance(view.cluster_status, Unknown):
            continue
        for status in view.cluster_status.statuses:
            if view.cluster_status.find_server_name(status.endpoint, ctx.cluster) == node.name:
                sizes = status.db_size, status.in_use, status.quota or _get_quota(ctx, node)
                return Member(node, *sizes, status.is_leader, bool(status.leader), status.errors)
    metrics = ctx.query(EtcdMetrics).metrics(node)
    return Member(
        node,
        int(metrics.total("etcd_mvcc_db_total_size_in_bytes")),
        int(metrics.total("etcd_mvcc_db_total_size_in_use_in_bytes")),
        _get_quota(ctx, node),
        bool(metrics.total("etcd_server_is_leader")),
        bool(metrics.total("etcd_server_has_leader")),
        ctx.query(EtcdMetrics).alarms(node) or (),
    )


def find_members(ctx: HealthContext) -> list[Member]:
    """Return the members whose state is known, in the order of the inventory."""
    members = []
    for node in ctx.cluster.etcd_nodes:
        with suppress(InconclusiveError, LookupError, ValueError):
            members.append(get_member(ctx, node))
    return members


def _get_quota(ctx: HealthContext, node: Node) -> int:
    """Return the quota from the metrics. Before version 3.6, etcdctl does not report it."""
    with suppress(InconclusiveError, KeyError):
        return int(ctx.query(EtcdMetrics).metrics(node).total("etcd_server_quota_backend_bytes"))
    return _DEFAULT_QUOTA
