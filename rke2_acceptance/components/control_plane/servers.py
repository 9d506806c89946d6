"""The health of each node on its own, for a drill that may run while other servers are down."""

from collections.abc import Mapping, Sequence

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.host.units import Units, format_unit_hint
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.nodes import (
    RegisteredNode,
    build_node_list_request,
    parse_nodes,
)
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query, run_queries
from rke2_acceptance.cluster.queries.results import Unknown, require_known
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.components.control_plane.health import check_own_api_ready
from rke2_acceptance.components.control_plane.kubelet_status import (
    KubeletStatus,
    read_api_on_server,
)
from rke2_acceptance.components.etcd.members import EtcdMembers, EtcdMetrics
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.drills.node_return import API_SERVER, ETCD, RKE2, NodeState
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.findings import Findings


class Servers(Observer):
    """Queries whose answer about one server does not depend on reaching any particular other."""

    @query
    def service_states(self, agents: Sequence[Node] = ()) -> Query[dict[Node, NodeState]]:
        """Return the state of RKE2, the API server and etcd on each server and on these agents."""
        nodes = (*self.cluster.control_planes, *agents)
        return dict((yield {node: self._query_services(node) for node in nodes}))

    def states(self, agents: Sequence[Node] = ()) -> dict[Node, NodeState]:
        """Return the same, together with each node's Node object, CNI agent and kube-proxy."""
        states = self.service_states(agents)
        server = self._choose_api_server(states)
        kubelets = self.observer_for(KubeletStatus)
        nodes = (*self.cluster.control_planes, *agents)
        queries = {node.name: kubelets.for_node.subquery(node, server) for node in nodes}
        reported = run_queries(self.client, queries)
        return {node: NodeState({**states[node].parts, **reported[node.name]}) for node in states}

    @query
    def registered_nodes(self) -> Query[dict[str, RegisteredNode] | Unknown]:
        """Return the Node objects by name, as a server whose API is ready has them."""
        states = yield self.service_states.subquery(())
        server = self._choose_api_server(states)
        nodes: dict[str, RegisteredNode] | Unknown = yield or_unknown(self._query_nodes(server))
        return nodes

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

    def _choose_api_server(self, states: Mapping[Node, NodeState]) -> Node:
        """Return a server whose API is ready, or else the first one."""
        ready = (node for node in states if API_SERVER in states[node].healthy_parts)
        return next(ready, self.cluster.api_servers[0])

    def _query_nodes(self, server: Node) -> Query[dict[str, RegisteredNode]]:
        """Ask one server's API for all nodes, because no field selector finds a taint."""
        result = yield read_api_on_server(
            self.cluster, server, build_node_list_request(self.cluster)
        )
        return {node.name: node for node in objects.parse_response(result, parse_nodes).nodes}

    def _query_services(self, node: Node) -> Query[NodeState]:
        """Query all services of one node at once."""
        checks = {RKE2: self._check_unit(node)}
        if node.runs_api_server:
            checks[API_SERVER] = self._check_api(node)
        if node.runs_etcd:
            checks[ETCD] = self._check_member(node)
        return NodeState((yield {name: or_unknown(check) for name, check in checks.items()}))

    def _check_unit(self, node: Node) -> Query[Findings]:
        """Return a finding unless RKE2's unit is running."""
        unit = yield self.observer_for(Units).rke2_in_utc.subquery(node)
        return tuple(check_unit_running(unit, node.name))

    def _check_api(self, node: Node) -> Query[Findings]:
        """Return a finding unless the server's own API is ready."""
        readyz = yield self.observer_for(Api).local_readyz.subquery(node)
        return check_own_api_ready(readyz, node.name)

    def _check_member(self, node: Node) -> Query[Findings]:
        """Return a finding unless the server's etcd member has a leader."""
        port = self.observer_for(EtcdMetrics)
        alarms, metrics = yield port.alarms.subquery(node), or_unknown(port.metrics.subquery(node))
        if alarms is None:
            problem = "is not running"
        elif require_known(metrics).count("etcd_server_has_leader"):
            return ()
        else:
            problem = "has no leader"
        hint = format_unit_hint(node.name, "rke2-server")
        return (
            Finding(
                f"etcd on {node.name} {problem}",
                where=node.name,
                hint=hint,
                subjects=[Subject(Kind.RKE2, node.name)],
            ),
        )
