"""Queries etcd's metrics, which need no Kubernetes API."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import require_executed, require_success

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node

_CURL: Final = "curl -sS --max-time 5 http://127.0.0.1:2381"
_CURL_REFUSED: Final = 7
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
