"""What `watch` observes: which nodes have changed, and whether two servers are down at once."""

import threading
from collections.abc import Container, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.query import or_unknown, run_query
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.cluster.transport.errors import (
    ChannelRefusedError,
    ResponseTimeoutError,
    TransportError,
)
from rke2_acceptance.operations.roll_checks.changes import check_node_changed
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent, RollKind, RollSetting
from rke2_acceptance.procedures.rolls.state import NodeStatus
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Request, Result
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll

_AGENTS_PER_POLL: Final = 8
"""How many agents are asked in one poll during maintenance, which the API does not show."""
_MAX_THREADS: Final = 16

_ETCD_PORT: Final = 2379
_OPEN: Final = "open"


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
        suspects = self.changed - servers - reported - state.skipped.keys() if late else set()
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


def query_changing_nodes(roll: RollContext) -> Query[list[str]]:
    """Return the remaining nodes that are down, or have been cordoned during the roll."""
    nodes = yield roll.query(Nodes).via_api.subquery()
    remaining = set(list_remaining(roll.state))
    were_cordoned = roll.state.facts.get("cordoned", ())
    return [
        node.name
        for node in nodes.nodes
        if node.name in remaining
        if not node.is_ready or (node.unschedulable and node.name not in were_cordoned)
    ]


def assume_passed(roll: Roll, name: str, changing: Iterable[str] = ()) -> Roll:
    """Return a copy of the roll in which this node has passed and the changing ones are reserved.

    That is what the gates of `next` would see if the roll's performer called every step.
    """
    assumed = replace(
        roll,
        nodes={other: replace(progress) for other, progress in roll.nodes.items()},
        events=list(roll.events),
        # Health excuses several reserved nodes only in a roll that has this setting.
        settings={**roll.settings, RollSetting.PARALLEL: roll.parallel},
    )
    now = datetime.now(UTC)
    for reserved in (*changing, name):
        assumed.apply(RollEvent(EventType.RESERVED, roll.id, now, "", "", reserved, {}))
    assumed.apply(RollEvent(EventType.NODE_PASSED, roll.id, now, "", "", name, {}))
    return assumed


class ServerMonitor:
    """Probes the ports of RKE2, the API server and etcd on every server.

    A server is down while one of them is closed. Its Ready condition would be of no use, because it
    lags by most of a minute, and neither would `/readyz`, which also fails when a peer restarts.
    An overlap that is shorter than `roll_poll` can be missed.

    Attributes:
        overlap: The state of each server that was down when several first were, by name.
        skipped: The servers that the roll leaves out, which may be down all the time.
        rounds: How many times the state of all servers was observed.
    """

    def __init__(self, cluster: Cluster, transport: BastionTransport) -> None:
        self.overlap: dict[str, str] = {}
        self.skipped: Container[str] = ()
        self.rounds = 0
        self._limits, self._transport = cluster.limits, transport
        self._targets = [
            (node, port)
            for node in cluster.control_planes
            for port, is_served in (
                (cluster.network.api_port, node.runs_api_server),
                (_ETCD_PORT, node.runs_etcd),
                (cluster.network.supervisor_port, True),
            )
            if is_served
        ]
        # A port that was never open from an origin may be behind a firewall, so it proves nothing.
        self._reachable: set[tuple[str, int]] = set()
        self._stopping = threading.Event()

    def start(self) -> None:
        """Observe the servers once, and then keep doing so in a background thread."""
        self.observe()
        threading.Thread(target=self._run, name="server monitor", daemon=True).start()

    def stop(self) -> None:
        """End the background thread after its current round."""
        self._stopping.set()

    def observe(self) -> None:
        """Probe all servers, and record an overlap if a second round confirms it.

        One round is not enough, because a server may return and the next one stop while it lasts.
        """
        first = self._find_down_servers()
        if len(first) > 1:
            down = {name: why for name, why in self._find_down_servers().items() if name in first}
            if len(down) > 1 and not self.overlap:
                self.overlap = down

    def _run(self) -> None:
        """Observe the servers until the monitor is stopped."""
        # The executor refuses new work once the interpreter is shutting down.
        with suppress(RuntimeError):
            while not self._stopping.wait(self._limits.roll_poll):
                self.observe()

    def _find_down_servers(self) -> dict[str, str]:
        """Return why each server that is down counts as such, or nothing if there is no view."""
        self._transport.allow_reconnect(set())
        self._transport.connect_tunnel_origin()
        origin = self._transport.tunnel_origin
        try:
            with ThreadPoolExecutor(len(self._targets)) as pool:
                states = list(pool.map(self._probe, self._targets))
            self._transport.round_trip(self._limits.api_request)
        except TransportError:
            return {}
        # If no server responds in any way, the origin may have lost its own network.
        has_view = any(state == _OPEN or "refused" in state for state in states)
        if not has_view or origin != self._transport.tunnel_origin:
            return {}
        self.rounds += 1
        results = list(zip(self._targets, states, strict=True))
        self._reachable |= {(origin, port) for (_, port), state in results if state == _OPEN}
        return {
            node.name: f"port {port}: {state}"
            for (node, port), state in reversed(results)
            if state != _OPEN
            and (origin, port) in self._reachable
            and node.name not in self.skipped
        }

    def _probe(self, target: tuple[Node, int]) -> str:
        """Return `open` or why the port is not, or raise `TransportError` if there is no view."""
        node, port = target
        try:
            self._transport.open_tunnel(str(node.address), port, self._limits.api_request).close()
        except ChannelRefusedError as refusal:
            return str(refusal).lower()
        except ResponseTimeoutError as error:
            if error.finding.cause:
                raise
            return "timed out"
        return _OPEN
