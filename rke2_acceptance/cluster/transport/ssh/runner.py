"""Runs commands on one host over the route that works, unless it is not the expected node.

A kubelet reports its own address, and that address can belong to another cluster's machine. No
command is sent until the host has shown the node's machine ID, which needs no sudo. The check of
the CA needs sudo, and is put in front of the first commands so that it costs no round trip.
"""

import contextlib
import re
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from dataclasses import replace
from functools import partial
from typing import Final, NoReturn, Protocol

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_executed
from rke2_acceptance.cluster.transport.adaptation import adapt_command, adapt_request
from rke2_acceptance.cluster.transport.errors import (
    ConnectFailedError,
    ConnectionLostError,
    ForwardingRefusedError,
    ResponseTimeoutError,
    SessionRefusedError,
    TransportError,
    add_error_details,
    build_error_finding,
    do_nothing,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.routes import list_credential_hosts
from rke2_acceptance.cluster.transport.ssh.channel import Channel, CommandExecution
from rke2_acceptance.cluster.transport.ssh.sudo import (
    PasswordlessSudo,
    SudoPassword,
    SudoRefusedError,
    uses_sudo,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import CommandResult
lazy from rke2_acceptance.cluster.transport.ssh.connection import SshConnection
lazy from rke2_acceptance.cluster.transport.ssh.connector import HostConnector
lazy from rke2_acceptance.cluster.transport.ssh.route_table import Route

MACHINE_ID_COMMAND: Final = "cat /etc/machine-id"
_CA_PATH: Final = "/var/lib/rancher/rke2/agent/server-ca.crt"
_REFUSAL: Final = "rke2-acceptance:other-ca"
_EXIT_STATUS: Final = 97
_MAX_ID_BYTES: Final = 4096

# sshd's MaxSessions is 10 per connection.
_MAX_SESSIONS: Final = 8
_NO_ROUTE_ERRORS: Final = (ConnectFailedError, ResponseTimeoutError, ForwardingRefusedError)


class _IdentityGuard:
    """Identifies the host of one node, again for every new connection.

    Attributes:
        refusal: Why the host is not the node, once that is known.
        has_no_ca: Whether the host has shown the right machine ID, but has no file with a CA.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: Node,
        get_cluster_ca: Callable[[], str],
        readings: dict[SshConnection, Future[CommandResult]],
    ) -> None:
        """Guard the node. `readings` has the machine ID of each connection that has shown one."""
        self.refusal: TransportError | None = None
        self.has_no_ca = False
        self._cluster, self._node, self._get_cluster_ca = cluster, node, get_cluster_ca
        self._lock = threading.Lock()
        self._readings = readings
        self._identified: SshConnection | None = None

    def is_identified(self, connection: SshConnection) -> bool:
        """Return whether a command has passed both checks on this connection."""
        return self._identified is connection

    def start_reading(self, connection: SshConnection) -> Future[CommandResult]:
        """Read the machine ID in the background, while the caller opens its own session."""
        with self._lock:
            reading = self._readings.get(connection)
            if reading is None or (reading.done() and reading.exception()):
                reading = self._readings[connection] = Future()
                threading.Thread(target=self._read, args=(connection, reading), daemon=True).start()
            return reading

    def _read(self, connection: SshConnection, reading: Future[CommandResult]) -> None:
        """Run the command that prints the machine ID, and complete `reading` with the outcome."""
        request = HostCommand(self._node.name, MACHINE_ID_COMMAND, self._cluster.limits.command)
        deadline = Deadline(request.limit)
        try:
            session = connection.open_session(deadline)
            reading.set_result(CommandExecution(session, request, deadline, _MAX_ID_BYTES).run())
        except Exception as error:
            # The waiting threads raise it.
            reading.set_exception(error)

    def require_machine_id(self, reading: Future[CommandResult]) -> None:
        """Wait for the machine ID, and raise `TransportError` unless it is the node's."""
        if isinstance(error := reading.exception(), TransportError):
            raise error.copy()
        result, expected = reading.result(), str(self._node.machine_id)
        shown = to_printable_line(result.stdout, 64)
        if result.rc or shown.lower() != expected.lower():
            problem = f"its machine ID is {shown or 'empty'}, not {expected}"
            if result.rc:
                problem = f"its machine ID cannot be read: {to_printable_line(result.stderr)}"
            self._refuse(
                problem,
                "nothing was run there with sudo",
                MACHINE_ID_COMMAND,
                is_other=not result.rc,
            )

    def build_ca_check(self, connection: SshConnection) -> str:
        """Return shell statements that exit unless the host trusts this cluster's CA."""
        is_source = self._node.name == list_credential_hosts(self._cluster)[0]
        if is_source or self.is_identified(connection):
            return ""
        # The last long line of a certificate is part of its signature, so no other one has it.
        first_certificate = self._get_cluster_ca().partition("-----END")[0]
        line = re.findall(r"[A-Za-z0-9+/]{40,}", first_certificate)[-1]
        has_ca = self._adapt(f"sudo -n grep -qF {line} {_CA_PATH}")
        return f"{has_ca} || {{ echo {_REFUSAL} >&2; exit {_EXIT_STATUS}; }}; "

    def require_ca(self, connection: SshConnection, result: CommandResult) -> None:
        """Raise `TransportError` if the check of the CA kept the command from running."""
        if result.rc == 0:
            self._identified = connection
        elif result.rc == _EXIT_STATUS and _REFUSAL in result.stderr_lines:
            # sudo warns about a host name that does not resolve, and then works all the same.
            noise = (_REFUSAL, "sudo: unable to resolve host")
            messages = " ".join(line for line in result.stderr_lines if not line.startswith(noise))
            try:
                require_executed(replace(result, stderr=messages.encode()))
            except InconclusiveError as error:
                self.refusal = TransportError(Finding(str(error)))
                raise self.refusal.copy() from None
            self.has_no_ca = messages.endswith("No such file or directory")
            problem = "it trusts the CA of another cluster"
            if messages:
                problem = f"its CA cannot be read: {to_printable_line(messages)}"
            command = self._adapt(f"sudo -n cat {_CA_PATH}")
            self._refuse(problem, "nothing else was run there", command, is_other=not messages)

    def _adapt(self, command: str) -> str:
        """Return the command with the node's paths and login."""
        return adapt_command(self._cluster, self._node.name, command)

    def _refuse(self, problem: str, consequence: str, command: str, *, is_other: bool) -> NoReturn:
        """Record and raise the reason why the host does not count as the node.

        `is_other` is false if the host only failed to show what it is.
        """
        node = self._node
        self.refusal = TransportError(
            f"the host at {node.address} was not identified as {node.name}: {problem}",
            consequence,
            where=node.name,
            hint=Diagnose(f"on {node.address}: {command}"),
            cause=f"{node.name} was not identified",
            code=FindingCode.OTHER_MACHINE if is_other else "",
        )
        raise self.refusal.copy()


class RunnerOwner(Protocol):
    """The part of `BastionTransport` that a runner needs."""

    cluster: Cluster
    interruptions: int
    sudo_password: SudoPassword | None
    get_cluster_ca: Callable[[], str]
    machine_ids: dict[SshConnection, Future[CommandResult]]

    def acquire_command_slot(
        self, deadline: Deadline, interruptions: int
    ) -> contextlib.AbstractContextManager[None]:
        """Hold one of the slots for concurrent commands."""

    def require_not_interrupted(self, interruptions: int) -> None:
        """Raise `TransportError` if the run was interrupted since it had this count."""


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
        self._guard: _IdentityGuard | None = None
        for node in transport.cluster.nodes:
            if node.name == name and node.machine_id:
                self._guard = _IdentityGuard(
                    transport.cluster, node, transport.get_cluster_ca, transport.machine_ids
                )
        max_sessions = min(_MAX_SESSIONS, transport.cluster.limits.parallel_commands)
        self._sessions = threading.Semaphore(max_sessions)
        self._opened_sessions = self._ended_sessions = 0
        self._session_ended = threading.Condition()
        self._sudo = PasswordlessSudo(name)

    @property
    def route(self) -> Route:
        """Return the route that worked, or else the first one; raise if the host has none."""
        if not self.routes:
            self._raise_failure()
        return self.routes[0]

    @property
    def has_no_ca(self) -> bool:
        """Return whether the host was not identified only because RKE2's data is gone."""
        return self._guard is not None and self._guard.has_no_ca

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
            # These steps wait for other logins and other hosts, so the command keeps its full time.
            with deadline.paused():
                connection = self.get_connection(Deadline(request.limit))
                reading = guard.start_reading(connection) if guard else None
                ca_check = "" if reads_ca else self._prepare_ca_check(connection, request)
                start_command = self._choose_starter(connection, request, deadline, ca_check)
            with contextlib.ExitStack() as stack:
                with deadline.paused():
                    stack.enter_context(self._sessions)
                try:
                    # Opening the session while other commands still run saves a round trip.
                    opening = self._open(connection, deadline, interruptions, reading)
                    session = stack.enter_context(opening)
                    stack.enter_context(transport.acquire_command_slot(deadline, interruptions))
                    # The session or its connection may have ended during the wait.
                    if session.closed:
                        session = stack.enter_context(connection.open_session(deadline))
                except ConnectionLostError:
                    if is_last_attempt:
                        raise
                    continue
                if guard and reading:
                    with deadline.paused():
                        guard.require_machine_id(reading)
                max_bytes = transport.cluster.limits.read_cap_bytes
                result = self._execute(
                    CommandExecution(
                        session, request, deadline, max_bytes, on_stdout, ca_check, start_command
                    )
                )
            if guard and not reads_ca:
                guard.require_ca(connection, result)
            return result
        raise AssertionError

    @contextlib.contextmanager
    def _open(
        self,
        connection: SshConnection,
        deadline: Deadline,
        interruptions: int,
        reading: Future[CommandResult] | None,
    ) -> Iterator[Channel]:
        """Provide a session. If sshd allows only a few, wait until another command has ended.

        The `reading` of the machine ID needs a session too.
        """
        with deadline.paused():
            while True:
                # A cancelled command must not delay an undo, not even by a round trip.
                self._transport.require_not_interrupted(interruptions)
                ended = self._ended_sessions
                unfinished = [reading] if reading and not reading.done() else []
                try:
                    session = connection.open_session(Deadline(deadline.timeout))
                    break
                except SessionRefusedError:
                    if unfinished:
                        wait(unfinished)
                    elif not self._wait_for_session_end(ended):
                        raise
        with self._session_ended:
            self._opened_sessions += 1
        try:
            with contextlib.closing(session):
                yield session
        finally:
            with self._session_ended:
                self._ended_sessions += 1
                self._session_ended.notify_all()

    def _wait_for_session_end(self, ended: int) -> bool:
        """Wait until more than `ended` sessions have ended, or return False if no more can."""
        with self._session_ended:
            # A refusal counts only if no command had a session during the attempt.
            if self._opened_sessions == ended:
                return False
            if self._ended_sessions == ended:
                self._session_ended.wait()
            return True

    def _execute(self, execution: CommandExecution) -> CommandResult:
        """Return the command's result, or sudo's refusal if that kept it from running."""
        try:
            result = execution.run()
        except SudoRefusedError:
            if password := self._transport.sudo_password:
                password.require_confirmed(self._transport.cluster, self._name)
            if execution.guard or self._sudo.refusal is None:
                raise
            return replace(self._sudo.refusal, request=execution.request)
        self._sudo.observe(result)
        return result

    def _prepare_ca_check(self, connection: SshConnection, request: HostCommand) -> str:
        """Return the check of the CA that has to precede the command, or run it now."""
        ca_check = self._guard.build_ca_check(connection) if self._guard else ""
        if (
            uses_sudo(HostCommand(self._name, ca_check, request.limit))
            and not uses_sudo(request)
            and self._get_required_password(connection)
        ):
            # On the same command line, the check would make the command run as root too.
            self.run(HostCommand(self._name, "sudo -n true", request.limit))
            return ""
        return ca_check

    def _get_required_password(self, connection: SshConnection) -> SudoPassword | None:
        """Return the operator's sudo password, if there is one and this host needs it."""
        password = self._transport.sudo_password
        if password is None:
            return None
        if self._guard:
            self._guard.require_machine_id(self._guard.start_reading(connection))
        is_required = password.prepare_host(self._transport.cluster, self._name, connection)
        return password if is_required else None

    def _choose_starter(
        self,
        connection: SshConnection,
        request: HostCommand,
        deadline: Deadline,
        ca_check: str = "",
    ) -> Callable[..., object]:
        """Return the function that starts the command, with the sudo password if it needs that."""
        if uses_sudo(request) and (password := self._get_required_password(connection)):
            return partial(password.start_command, deadline=deadline)
        if uses_sudo(request) or uses_sudo(HostCommand(self._name, ca_check, request.limit)):
            return partial(self._sudo.start_command, deadline=deadline)
        return Channel.start_command

    def start_transfer(
        self,
        session: Channel,
        request: HostCommand,
        deadline: Deadline,
        *,
        keep_stdin_open: bool = False,
    ) -> None:
        """Start an adapted command in a session from `open_transfer_session`."""
        start_command = self._choose_starter(self.get_connection(deadline), request, deadline)
        start_command(session, request.command, keep_stdin_open=keep_stdin_open)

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
