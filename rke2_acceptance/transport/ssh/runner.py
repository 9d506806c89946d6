"""Runs commands on one host, over the route that works."""

from __future__ import annotations

import contextlib
import threading
import time
from typing import TYPE_CHECKING, Final, Protocol

from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.transport.adaptation import adapt_request
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import (
    ConnectFailedError,
    ConnectionLostError,
    ForwardingRefusedError,
    ResponseTimeoutError,
    TransportError,
    add_error_details,
    build_error_finding,
)
from rke2_acceptance.transport.ssh.execution import CommandExecution
from rke2_acceptance.transport.ssh.identity_guard import IdentityGuard
from rke2_acceptance.transport.text import do_nothing

if TYPE_CHECKING:
    from collections.abc import Callable
    from concurrent.futures import Future

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import CommandResult
    from rke2_acceptance.transport.ssh.channel import Channel
    from rke2_acceptance.transport.ssh.connection import SshConnection
    from rke2_acceptance.transport.ssh.connector import HostConnector
    from rke2_acceptance.transport.ssh.route_table import Route

# sshd's MaxSessions is 10 per connection.
_MAX_SESSIONS: Final = 8
_NO_ROUTE_ERRORS: Final = (ConnectFailedError, ResponseTimeoutError, ForwardingRefusedError)


class RunnerOwner(Protocol):
    """The part of `BastionTransport` that a runner needs."""

    cluster: Cluster
    interruptions: int
    get_cluster_ca: Callable[[], str]
    machine_ids: dict[SshConnection, Future[CommandResult]]

    def acquire_command_slot(
        self, sessions: threading.Semaphore, deadline: Deadline, interruptions: int
    ) -> contextlib.AbstractContextManager[None]:
        """Hold one of the slots for concurrent commands."""


class HostRunner:
    """Runs commands on one host.

    Attributes:
        routes: The routes to try, in order. Once one has worked, it is the only one.
    """

    def __init__(
        self, transport: RunnerOwner, name: str, routes: list[Route] | TransportError
    ) -> None:
        self._transport, self._name = transport, name
        self.routes = [] if isinstance(routes, TransportError) else routes
        self._failure = routes if isinstance(routes, TransportError) else None
        self._guard: IdentityGuard | None = None
        for node in transport.cluster.nodes:
            if node.name == name and node.machine_id:
                self._guard = IdentityGuard(
                    transport.cluster, node, transport.get_cluster_ca, transport.machine_ids
                )
        self._sessions = threading.Semaphore(_MAX_SESSIONS)

    @property
    def route(self) -> Route:
        """Return the route that worked, or else the first one; raise if the host has none."""
        if not self.routes:
            self._raise_failure()
        return self.routes[0]

    @property
    def connector(self) -> HostConnector:
        """Return the connector of `route`."""
        return self.route.connector

    def run(
        self,
        request: HostCommand,
        interruptions: int | None = None,
        on_stdout: Callable[[bytes], None] = do_nothing,
        *,
        reads_ca: bool = False,
    ) -> CommandResult:
        """Adapt the command to the host, run it and return its result, or raise `TransportError`.

        `interruptions` is the transport's count at the time the command was queued; if it has
        changed, the command is not sent. `on_stdout` is called with stdout as it arrives.
        `reads_ca` marks the command that reads the cluster's CA, which cannot be checked first.

        A command that may have started is never sent again. If the connection turns out to be dead
        when the session is opened, the command cannot have started, so it is sent on a new
        connection.
        """
        transport, guard, deadline = self._transport, self._guard, Deadline(request.limit)
        request = adapt_request(transport.cluster, request)
        if interruptions is None:
            interruptions = transport.interruptions
        for is_last_attempt in (False, True):
            connection = self.get_connection(deadline)
            reading = guard.start_reading(connection) if guard else None
            ca_check = guard.build_ca_check(connection) if guard and not reads_ca else ""
            with transport.acquire_command_slot(self._sessions, deadline, interruptions):
                try:
                    session = connection.open_session(deadline)
                except ConnectionLostError:
                    if is_last_attempt:
                        raise
                    continue
                if guard and reading:
                    with contextlib.ExitStack() as on_error:
                        on_error.callback(session.close)
                        guard.require_machine_id(reading)
                        on_error.pop_all()
                max_bytes = transport.cluster.limits.read_cap_bytes
                result = CommandExecution(
                    session, request, deadline, max_bytes, on_stdout, ca_check
                ).run()
            if guard and not reads_ca:
                guard.require_ca(connection, result)
            return result
        raise AssertionError

    def open_transfer_session(self, deadline: Deadline) -> Channel:
        """Open a session for a long transfer without taking a command slot.

        sshd's session limit leaves room for it.
        """
        self.require_identified(deadline)
        with contextlib.suppress(ConnectionLostError):
            return self.get_connection(deadline).open_session(deadline)
        return self.get_connection(deadline).open_session(deadline)

    def require_identified(self, deadline: Deadline) -> None:
        """Raise `TransportError` if the node has a machine ID and the host is another machine."""
        if self._guard and not self._guard.is_identified(self.get_connection(deadline)):
            self.run(HostCommand(self._name, "true", deadline.timeout))

    def get_connection(self, deadline: Deadline) -> SshConnection:
        """Return the SSH connection to the host, trying the next route if one has no way there."""
        self._raise_failure()
        routes, earlier = self.routes, []
        for route in routes:
            started = time.monotonic()
            try:
                connection = route.connector.get_connection(deadline)
            except TransportError as error:
                if route is not routes[-1] and isinstance(error, _NO_ROUTE_ERRORS):
                    earlier.append(f"{_describe_route(route)}: {error.finding.observed}")
                    deadline.extend(time.monotonic() - started)
                    continue
                if not (earlier and isinstance(error, _NO_ROUTE_ERRORS)):
                    raise
                last = f"that attempt was {_describe_route(route)}"
                raise type(error)(add_error_details(error, last, *earlier)) from None
            self.routes = [route]
            return connection
        raise AssertionError

    def _raise_failure(self) -> None:
        """Raise the reason why the host must not be contacted, if there is one."""
        if failure := self._failure or (self._guard and self._guard.refusal):
            cause = f"no SSH login on {self._name}"
            raise TransportError(build_error_finding(failure, self._name, cause))


def _describe_route(route: Route) -> str:
    """Return `directly`, or the name of the last host on the way."""
    parent = route.connector.parent
    return f"through {parent.peer.name}" if parent else "directly"
