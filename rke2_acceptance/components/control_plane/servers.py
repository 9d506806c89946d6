"""The health of each server on its own, for a drill that may run while other servers are down."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.host.units import Units, format_unit_hint
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.control_plane.health import check_own_api_ready
from rke2_acceptance.components.etcd.members import EtcdMembers, EtcdMetrics
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.units import check_unit_running

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.findings import Findings


@dataclass(frozen=True, slots=True)
class ServerState:
    """The findings about each part that a server has: `unit`, `api` and `etcd`."""

    parts: Mapping[str, Findings | Unknown]

    @property
    def is_reachable(self) -> bool:
        """Return whether the server has answered the query that needs no privileges."""
        return not isinstance(self.parts["unit"], Unknown)

    @property
    def is_healthy(self) -> bool:
        """Return whether RKE2 runs, and no part that could be measured has a finding."""
        measured = (part for part in self.parts.values() if not isinstance(part, Unknown))
        return self.is_reachable and not any(measured)

    @property
    def has_etcd_leader(self) -> bool:
        """Return whether the server has an etcd member that is known to be part of a quorum."""
        return self.parts.get("etcd") == ()

    def as_repaired(self) -> ServerState:
        """Return the state in which every part that could be measured passes."""
        unknown = {name: part for name, part in self.parts.items() if isinstance(part, Unknown)}
        return ServerState({name: unknown.get(name, ()) for name in self.parts})

    def list_regressions(self, before: ServerState) -> Findings:
        """Return the findings of the first part that passed before, and does not pass now."""
        for name, part in self.parts.items():
            if before.parts[name] == () and part != ():
                return (part.reason,) if isinstance(part, Unknown) else part
        return ()


class Servers(Observer):
    """Queries whose answer about one server does not depend on reaching any particular other."""

    @query
    def states(self) -> Query[dict[Node, ServerState]]:
        """Return the state of each server."""
        servers = self.cluster.control_planes
        states = yield [self._query_state(node) for node in servers]
        return dict(zip(servers, states, strict=True))

    @query
    def votes(self) -> Query[dict[str, bool]]:
        """Return whether each of etcd's voters is up. It is empty if etcd cannot list them."""
        if not self.cluster.etcd_nodes:
            return {}
        members = yield or_unknown(self.observer_for(EtcdMembers).seen_by_peers.subquery(None))
        if isinstance(members, Unknown):
            return {}
        return {
            member.node: member.responds and member.has_leader
            for member in members
            if not member.is_learner
        }

    def _query_state(self, node: Node) -> Query[ServerState]:
        """Query all parts of one server at once."""
        checks = {"unit": self._check_unit(node)}
        if node.runs_api_server:
            checks["api"] = self._check_api(node)
        if node.runs_etcd:
            checks["etcd"] = self._check_member(node)
        return ServerState((yield {name: or_unknown(check) for name, check in checks.items()}))

    def _check_unit(self, node: Node) -> Query[Findings]:
        """Return a finding unless RKE2's unit is running."""
        unit = yield self.observer_for(Units).rke2.subquery(node)
        return tuple(check_unit_running(unit, node.name))

    def _check_api(self, node: Node) -> Query[Findings]:
        """Return a finding unless the server's own API is ready."""
        readyz = yield self.observer_for(Api).local_readyz.subquery(node)
        return check_own_api_ready(readyz, node.name)

    def _check_member(self, node: Node) -> Query[Findings]:
        """Return a finding unless the server's etcd member has a leader."""
        port = self.observer_for(EtcdMetrics)
        if (yield port.alarms.subquery(node)) is None:
            problem = "is not running"
        elif (yield port.metrics.subquery(node)).count("etcd_server_has_leader"):
            return ()
        else:
            problem = "has no leader"
        hint = format_unit_hint(node.name, "rke2-server")
        return (Finding(f"etcd on {node.name} {problem}", where=node.name, hint=hint),)
