"""Measures which nodes run and which of them serve, for the rules about starts and stops."""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.cluster.queries.query import or_unknown, run_query
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.members import EtcdMetrics
from rke2_acceptance.components.etcd.start_hazards import ServerStarts
from rke2_acceptance.operations.disruption.control_plane import check_api_server_ready
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.host.units import Unit
lazy from rke2_acceptance.cluster.queries.query import Query


def ask_each[K: Hashable, T](
    ctx: Context, questions: Mapping[K, Callable[[], Query[T]]]
) -> dict[K, T | None]:
    """Run the queries in shared rounds. One that cannot tell gives None, and hides no other."""

    def ask(keys: Sequence[K]) -> Query[dict[K, T | None]]:
        results = yield [or_unknown(questions[key]()) for key in keys]
        return {
            key: None if isinstance(result, Unknown) else result
            for key, result in zip(keys, results, strict=True)
        }

    answers: dict[K, T | None] = dict.fromkeys(questions)
    with suppress(InconclusiveError, ParseError):
        return run_query(ctx.client, ask(list(questions)))
    # The error has ended all of them, but what they have received is cached.
    for key in questions:
        with suppress(InconclusiveError, ParseError):
            answers |= run_query(ctx.client, ask([key]))
    return answers


@dataclass(frozen=True, slots=True)
class NodeStates:
    """The states of the nodes. A state that cannot be read counts as false."""

    ctx: Context

    def ask[T](
        self, query: Callable[[Node], Query[T]], nodes: Iterable[Node]
    ) -> dict[Node, T | None]:
        """Return the result of a query for each of the nodes that may be contacted."""
        questions = {node: partial(query, node) for node in nodes if not node.unreachable_reason}
        return ask_each(self.ctx, questions)

    def read_units(self, nodes: Iterable[Node]) -> dict[Node, Unit | None]:
        """Return RKE2's unit on each of the nodes that may be contacted."""
        return self.ask(self.ctx.query(Units).rke2.subquery, nodes)

    def list_running(self, nodes: Iterable[Node]) -> list[Node]:
        """Return the nodes on which RKE2's unit runs."""
        units = self.read_units(nodes)
        return [node for node, unit in units.items() if unit and unit.sub == "running"]

    def list_stopped(self, nodes: Sequence[Node]) -> list[Node]:
        """Return the nodes on which RKE2 is not known to run."""
        running = set(self.list_running(nodes))
        return [node for node in nodes if node not in running]

    def list_working(self, nodes: Iterable[Node]) -> list[Node]:
        """Return the servers whose unit runs, and whose API is ready if they have one."""
        running = self.list_running(node for node in nodes if node.role is Role.CONTROL_PLANE)
        results = self.ask(partial(check_api_server_ready, self.ctx), running)
        return [server for server in running if results[server] == ()]

    def list_serving(self, nodes: Sequence[Node]) -> list[Node]:
        """Return the servers that work or vote, and the running agents that may be Ready."""
        running = self.list_running(nodes)
        working = self.list_working(running)
        others = (node for node in running if node.runs_etcd and node not in working)
        voters = self.ask(self._follows_leader, others)
        agents = [node for node in running if node.role is Role.WORKER]
        with suppress(InconclusiveError, ParseError):
            known = get_nodes(self.ctx) if agents else {}
            agents = [node for node in agents if node.name in known and known[node.name].is_ready]
        return [*working, *(server for server in voters if voters[server]), *agents]

    def list_other_databases(self, server: Node) -> list[bool | None]:
        """Return whether each other etcd server has a database, or None if that is unknown."""
        others = [node for node in self.ctx.cluster.etcd_nodes if node != server]
        results = self.ask(self.ctx.query(ServerStarts).has_database.subquery, others)
        return [results.get(node) for node in others]

    def _follows_leader(self, server: Node) -> Query[bool]:
        """Return whether the server's etcd has a leader."""
        metrics = yield self.ctx.query(EtcdMetrics).metrics.subquery(server)
        return bool(metrics.count("etcd_server_has_leader"))
