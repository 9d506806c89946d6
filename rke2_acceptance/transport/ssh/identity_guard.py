"""Keeps commands from running on a host that is not the node it is supposed to be.

A kubelet reports its own address, and that address can belong to another cluster's machine. No
command is sent until the host has shown the node's machine ID, which needs no sudo. The check of
the CA needs sudo, and is put in front of the first commands so that it costs no round trip.
"""

from __future__ import annotations

import re
import threading
from concurrent.futures import Future
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NoReturn

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.finding_codes import FindingCode
from rke2_acceptance.queries.findings import Diagnose, Finding
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import require_executed
from rke2_acceptance.transport.adaptation import adapt_command
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import TransportError
from rke2_acceptance.transport.routes import list_credential_hosts
from rke2_acceptance.transport.ssh.execution import CommandExecution
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import CommandResult
    from rke2_acceptance.transport.ssh.connection import SshConnection

MACHINE_ID_COMMAND: Final = "cat /etc/machine-id"
_CA_PATH: Final = "/var/lib/rancher/rke2/agent/server-ca.crt"
_REFUSAL: Final = "rke2-acceptance:other-ca"
_EXIT_STATUS: Final = 97
_MAX_ID_BYTES: Final = 4096


class IdentityGuard:
    """Identifies the host of one node, again for every new connection.

    Attributes:
        refusal: Why the host is not the node, once that is known.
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
