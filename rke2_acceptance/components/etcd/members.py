"""Queries of the state of etcd's members and of their metrics, which need no Kubernetes API."""

import re
import shlex
from contextlib import suppress
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.queries.commands import TLS
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.metrics import Metrics, parse_metrics
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    parse_stdout,
    require_executed,
    require_known,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.etcd import Etcd, find_member_nodes
from rke2_acceptance.components.etcd.status import MEMBER_ID_PREFIX, EtcdStatus, MemberState
from rke2_acceptance.components.nodes.listeners import ETCD_METRICS_PORT, Listeners
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Result

_CURL: Final = "curl -sS --noproxy '*' --max-time 5"
_CURL_REFUSED: Final = 7
_CURL_TIMED_OUT: Final = 28
_SERIES: Final = (
    "etcd_disk_(wal_fsync|backend_commit)_duration_seconds_bucket",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_server_(leader_ch|slow_ap|proposals_fail|has_leader|is_leader|quota)",
    "etcd_mvcc_(db_total_size|put_total|range_total)",
    "etcd_(server_id|network_active_peers)",
    "process_start_time",
    "grpc_server_handled_total.*unary.* [1-9]",
    'grpc_server_handling_seconds_bucket.*"(Range|Txn|Put|DeleteRange|LeaseGrant)"',
)

_DEFAULT_QUOTA_BYTES: Final = 2 << 30


class Peer(JsonModel, frozen=True):
    """A member in the list that etcd serves on its peer port."""

    id: int
    name: str = ""
    is_learner: bool = False


class EtcdMetrics(Observer):
    """The metrics port of a server's etcd."""

    @query
    def metrics(self, node: Node) -> Query[Metrics]:
        """Return the metrics that the checks use."""
        result = yield from self._fetch(node, "/metrics", f" | grep -E '^({'|'.join(_SERIES)})'")
        return parse_metrics(require_success(result).text)

    @query
    def alarms(self, node: Node) -> Query[tuple[str, ...] | None]:
        """Return the active alarms, or None if nothing listens on the port."""
        output = require_executed((yield from self._fetch(node, "/health")))
        if output.rc == _CURL_REFUSED:
            return None
        return tuple(re.findall(r"ALARM \w+", require_success(output).text))

    @query
    def probe(self, node: Node) -> Query[TcpResult]:
        """Return whether the member answers on its own host, refuses, or lets requests time out."""
        output = require_executed((yield from self._fetch(node, "/health")))
        if output.rc == _CURL_REFUSED:
            return TcpResult.REFUSED
        if output.rc == _CURL_TIMED_OUT:
            # `/health` also waits for the other members, whereas the metrics need only this one.
            metrics = yield or_unknown(self.metrics.subquery(node))
            return TcpResult.TIMED_OUT if isinstance(metrics, Unknown) else TcpResult.OPEN
        require_success(output)
        return TcpResult.OPEN

    def _fetch(self, node: Node, path: str, pipeline: str = "") -> Query[Result]:
        """Request a path from the metrics port, and pass the response through the pipeline."""

        def build_command(endpoint: str) -> HostCommand:
            url = shlex.quote(f"http://{endpoint}{path}")
            return self.command_on(node.name, f"{_CURL} {url}{pipeline}")

        return self.observer_for(Listeners).probe.subquery(node, ETCD_METRICS_PORT, build_command)


class EtcdMembers(Observer):
    """Queries that return a `MemberState` for each member."""

    @query
    def on_node(self, node: Node) -> Query[MemberState]:
        """Return a member's state according to etcdctl on any server, or else to its metrics."""
        views = yield from self.observer_for(EtcdStatus).via_all_servers.subquery()
        for view in sorted(views, key=lambda view: view.node != node.name):
            if isinstance(view.cluster_status, Unknown):
                continue
            for member in view.cluster_status.list_members(self.cluster):
                if member.node == node.name:
                    quota = member.quota or (yield from self._query_quota(node))
                    return replace(member, quota=quota)
        port = self.observer_for(EtcdMetrics)
        metrics = yield from port.metrics.subquery(node)
        return MemberState(
            node=node.name,
            size=int(metrics.total("etcd_mvcc_db_total_size_in_bytes")),
            in_use=int(metrics.total("etcd_mvcc_db_total_size_in_use_in_bytes")),
            quota=(yield from self._query_quota(node)),
            is_leader=bool(metrics.total("etcd_server_is_leader")),
            has_leader=bool(metrics.total("etcd_server_has_leader")),
            errors=(yield from port.alarms.subquery(node)) or (),
        )

    @query
    def responding(self) -> Query[list[MemberState]]:
        """Return the members whose state is known, in the order of the inventory."""
        members = []
        for node in self.cluster.etcd_nodes:
            with suppress(InconclusiveError, LookupError, ValueError):
                members.append((yield from self.on_node.subquery(node)))
        return members

    @query
    def disconnected_peers(self, node: Node) -> Query[list[str]]:
        """Return the servers to whose members this one is not connected."""
        connections = yield from self.peer_connections.subquery(node)
        return sorted(
            re.sub(r"-[0-9a-f]{8}$", "", peer.name) or f"{MEMBER_ID_PREFIX}{peer.id:x}"
            for peer, is_connected in connections.items()
            if not is_connected
        )

    @query
    def peer_connections(self, node: Node) -> Query[dict[Peer, bool]]:
        """Return whether this member is connected to each other one. This needs no quorum."""
        identity = f"{TLS}/etcd/peer-server-client"
        command = (
            f"sudo -n {_CURL} --http1.1 --cacert {TLS}/etcd/peer-ca.crt --cert {identity}.crt"
            f" --key {identity}.key https://127.0.0.1:2380/members"
        )
        result, metrics = yield (
            self.command_on(node.name, command),
            self.observer_for(EtcdMetrics).metrics.subquery(node),
        )
        return {
            peer: metrics.count("etcd_network_active_peers", f'Remote="{peer.id:x}"') > 0
            for peer in parse_stdout(require_success(result), as_json(list[Peer]))
            if not metrics.total("etcd_server_id", f'"{peer.id:x}"')
        }

    @query
    def seen_by_peers(self, changing: Node | None) -> Query[list[MemberState]]:
        """Return all members, as another server than the one that is being changed sees them.

        That node's own view is used only if it has no peer, because a rebuilt server that has
        founded a new cluster looks healthy to itself.
        """
        # For a server without an API server, kubectl runs on the first node that has one.
        nodes = sorted(self.cluster.nodes, key=lambda node: node == changing)
        peers = replace(self, cluster=replace(self.cluster, nodes=tuple(nodes)))
        servers = self.cluster.etcd_nodes
        first, *others = [node for node in servers if node != changing] or servers
        view = yield or_unknown(peers.seen_by.subquery(first))
        if isinstance(view, Unknown):
            views = yield [or_unknown(peers.seen_by.subquery(node)) for node in others]
            view = next((other for other in views if not isinstance(other, Unknown)), view)
        members: list[MemberState] = require_known(view)
        return members

    @query
    def seen_by(self, server: Node) -> Query[list[MemberState]]:
        """Return all members that one server lists, including those that do not respond."""
        listing, view = yield (
            self.observer_for(Etcd).member_list.subquery(server),
            self.observer_for(EtcdStatus).via_node.subquery(server),
        )
        statuses = {status.member_id: status for status in view.statuses}
        members = []
        for member in listing.members:
            name = next(
                iter(find_member_nodes(member, self.cluster)), f"{MEMBER_ID_PREFIX}{member.id:x}"
            )
            if status := statuses.get(member.id):
                state = view.build_member_state(status, name)
            else:
                state = MemberState(node=name, responds=False)
            members.append(replace(state, is_learner=member.learner or state.is_learner))
        return members

    def _query_quota(self, node: Node) -> Query[int]:
        """Query the quota in the metrics. Before version 3.6, etcdctl does not report it."""
        with suppress(InconclusiveError, KeyError):
            metrics = yield from self.observer_for(EtcdMetrics).metrics.subquery(node)
            return int(metrics.total("etcd_server_quota_backend_bytes"))
        return _DEFAULT_QUOTA_BYTES
