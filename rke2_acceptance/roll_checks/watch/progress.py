"""Finds out which nodes have been changed, without any help from whoever changes them."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.query import or_unknown, run_query
from rke2_acceptance.queries.results import Unknown
from rke2_acceptance.roll_checks.maintenance.changes import check_node_changed
from rke2_acceptance.rolls.events import EventType, RollKind
from rke2_acceptance.rolls.state import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.queries.requests import Request, Result
    from rke2_acceptance.roll_checks.context import RollContext
    from rke2_acceptance.rolls.state import Roll
    from rke2_acceptance.transport.remote_client import RemoteClient

_AGENTS_PER_POLL: Final = 8
"""How many agents are asked in one poll during maintenance, which the API does not show."""
_MAX_THREADS: Final = 16


@dataclass(frozen=True, slots=True)
class PollingClient:
    """A client that neither caches results nor keeps them as evidence, so it can poll for hours."""

    client: RemoteClient

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests concurrently, and return the result of each."""
        with ThreadPoolExecutor(_MAX_THREADS) as pool:
            return dict(zip(requests, pool.map(self.client.send_uncached, requests), strict=True))

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests, like `send`."""
        return self.send(requests)


@dataclass
class ProgressTracker:
    """Remembers which nodes were seen to change, and in which order.

    Attributes:
        changed: The nodes that have been changed since the roll was opened.
        at_target: The nodes whose kubelet has the target version, even if it had that before.
        early_agents: The agents that were changed while `late_servers` were not.
    """

    changed: set[str] = field(default_factory=set)
    at_target: set[str] = field(default_factory=set)
    early_agents: list[str] = field(default_factory=list)
    late_servers: list[str] = field(default_factory=list)
    _suspects: set[str] = field(default_factory=set)
    _turn: int = 0

    def observe(self, roll: RollContext) -> None:
        """Query the nodes once, or raise `InconclusiveError` if there is no view."""
        state, servers = roll.state, {node.name for node in roll.cluster.control_planes}
        read = self._read_versions if state.kind is RollKind.UPGRADE else self._read_restarts
        unchanged = run_query(roll.client, read(roll))
        late = [name for name in list_remaining(state) if name in servers and name in unchanged]
        reported = {
            name
            for event in state.events
            if event.type is EventType.VIOLATION
            for name in event.data.get("agents", ())
        }
        suspects = self.changed - servers - reported if late else set()
        # The last server's status may reach the API just after the first agent's.
        if (confirmed := suspects & self._suspects) and not self.early_agents:
            self.early_agents, self.late_servers = sorted(confirmed), late
        self._suspects = suspects

    def find_node_to_check(self, roll: RollContext) -> str | None:
        """Return the first node whose gates can be decided now, or None if it is too early."""
        state, servers = roll.state, {node.name for node in roll.cluster.control_planes}
        remaining = list_remaining(state)
        due = self.changed | set(state.list_nodes(NodeStatus.FAILED))
        due |= self.at_target & set(state.list_nodes(NodeStatus.RESERVED))
        # A node that needs no change is left to a performer that may still ask for it with `next`.
        calls_next = any(progress.reservation for progress in state.nodes.values())
        if not calls_next and (due or self.at_target.issuperset(remaining)):
            due |= self.at_target
        eligible = [name for name in remaining if name in servers] or remaining
        return next((name for name in eligible if name in due), None)

    def _read_versions(self, roll: RollContext) -> Query[set[str]]:
        """Record the nodes whose kubelet has a new version, and return those that still need it."""
        nodes = yield roll.query(Nodes).via_api.subquery()
        versions = {n.name: n.kubelet for n in nodes.nodes if n.name in roll.state.nodes}
        before = roll.state.facts.get("versions", {})
        self.at_target = {name for name in versions if versions[name] == roll.state.target}
        self.changed = {
            name for name in versions if versions[name] != before.get(name, versions[name])
        }
        return versions.keys() - self.at_target - self.changed

    def _read_restarts(self, roll: RollContext) -> Query[set[str]]:
        """Record the nodes that maintenance has changed, and return those that it has not."""
        waiting = set(list_remaining(roll.state)) - self.changed
        agents = [node for node in roll.cluster.workers if node.name in waiting]
        self._turn = (self._turn + _AGENTS_PER_POLL) % (len(agents) or 1)
        agents = [*agents[self._turn :], *agents[: self._turn]][:_AGENTS_PER_POLL]
        unchanged: set[str] = set()
        # The servers are asked last, so that one that is unchanged was so when an agent went.
        for nodes in (agents, [n for n in roll.cluster.control_planes if n.name in waiting]):
            results: dict[str, Findings | Unknown] = yield {
                node.name: or_unknown(check_node_changed(replace(roll, current_node=node)))
                for node in nodes
            }
            for name, findings in results.items():
                if not isinstance(findings, Unknown):
                    (unchanged if findings else self.changed).add(name)
        return unchanged


def list_remaining(state: Roll) -> list[str]:
    """Return the nodes that have not passed, in the roll's order."""
    return state.list_nodes(NodeStatus.PENDING, NodeStatus.RESERVED, NodeStatus.FAILED)
