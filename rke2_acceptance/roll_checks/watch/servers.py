"""Notices in the background when two servers are down at the same time."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rke2_acceptance.transport.errors import (
    ChannelRefusedError,
    ResponseTimeoutError,
    TransportError,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.transport.ssh.bastion import BastionTransport

_ETCD_PORT: Final = 2379
_OPEN: Final = "open"


class ServerMonitor:
    """Probes the ports of RKE2, the API server and etcd on every server.

    A server is down while one of them is closed. Its Ready condition would be of no use, because it
    lags by most of a minute, and neither would `/readyz`, which also fails when a peer restarts.

    Attributes:
        overlap: The state of each server that was down when several first were, by name.
        rounds: How many times the state of all servers was observed.
    """

    def __init__(self, cluster: Cluster, transport: BastionTransport) -> None:
        self.overlap: dict[str, str] = {}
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
            if state != _OPEN and (origin, port) in self._reachable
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
