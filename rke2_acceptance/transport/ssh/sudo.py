"""Runs commands on hosts whose sudo asks for a password.

sudo's cached credentials cannot be relied on: hardened hosts turn them off, and without a terminal
they do not extend to a subshell. A command line that uses sudo therefore runs as a whole under one
`sudo -S`, inside which its own `sudo -n` needs no password.

The password is written only in response to sudo's prompt, and only before the command's start
marker, so nothing that a command prints can ask for it.
"""

from __future__ import annotations

import contextlib
import secrets
import shlex
import threading
from typing import TYPE_CHECKING, Final, NoReturn

from rke2_acceptance.inventory.limits import format_timeout
from rke2_acceptance.inventory.preamble import COMMAND_PREAMBLE, SUDO_WITH_PROMPT
from rke2_acceptance.queries.findings import Diagnose, Fix
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import is_sudo_password_required
from rke2_acceptance.transport.deadline import Deadline
from rke2_acceptance.transport.errors import TransportError, do_nothing, to_printable_line
from rke2_acceptance.transport.ssh.channel import CommandExecution

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.transport.ssh.channel import Channel
    from rke2_acceptance.transport.ssh.connection import SshConnection

# With `-k`, credentials that the operator's own session has cached do not count.
_PROBE_COMMAND: Final = "sudo -k -n sh -c true"
_MAX_PROBE_BYTES: Final = 4096
_FAILURE_DELAY_SECONDS: Final = 10.0
"""The extra time for a host's first attempt, because PAM delays a refusal."""


def uses_sudo(request: HostCommand) -> bool:
    """Return whether the suite has put sudo into this command."""
    return "sudo -n " in request.command and not request.is_unprivileged


class SudoPassword:
    """The operator's sudo password, and the rules for sending it. The class is thread-safe.

    The password is tried on one host at a time, and after a refusal it is sent nowhere.
    """

    def __init__(
        self,
        password: bytes,
        *,
        confirmed_hosts: Iterable[str] = (),
        confirm: Callable[[Sequence[Node]], bool] | None = None,
        on_refusal: Callable[[str], object] = do_nothing,
        retry_advice: str = "run the command again with the correct password",
    ) -> None:
        """Hold the password.

        Args:
            password: The password, without a line end.
            confirmed_hosts: The names of the discovered nodes that may receive it.
            confirm: Asks the operator whether further discovered nodes may receive it.
            on_refusal: Called with the name of a host that has refused it.
            retry_advice: What the operator should do after a refusal.
        """
        self._password = password
        self._is_confirmed = dict.fromkeys(confirmed_hosts, True)
        self._confirm = confirm
        self._on_refusal = on_refusal
        self._retry_advice = retry_advice
        self._failure: TransportError | None = None
        self._first_attempt_lock = threading.Lock()
        self._probe_locks: dict[SshConnection, threading.Lock] = {}
        self._is_required: dict[SshConnection, bool] = {}
        self._accepted: set[SshConnection] = set()

    def confirm_hosts(self, cluster: Cluster) -> None:
        """Ask the operator about newly discovered nodes. Call this in the main thread."""
        if not (self._confirm and cluster.discovered):
            return
        nodes = [node for node in _list_other_nodes(cluster) if node.name not in self._is_confirmed]
        if nodes:
            self._is_confirmed |= dict.fromkeys((node.name for node in nodes), self._confirm(nodes))

    def disable(self, observed: str, *details: str) -> TransportError:
        """Stop sending the password to any host, and return the error that says why."""
        self._failure = TransportError(
            observed,
            *details,
            "the password is not sent again to any host, because that could lock the account",
            hint=Fix(self._retry_advice),
            cause=observed,
        )
        return self._failure.copy()

    def prepare_host(self, cluster: Cluster, host: str, connection: SshConnection) -> bool:
        """Return whether sudo on the host needs the password, and if so make sure that it works.

        Raises:
            TransportError: The host needs the password, but refuses it or may not receive it.
        """
        timeout = cluster.limits.command
        with self._probe_locks.setdefault(connection, threading.Lock()):
            if connection not in self._is_required:
                self._is_required[connection] = _requires_password(host, connection, timeout)
            if not self._is_required[connection]:
                return False
            if connection not in self._accepted:
                self._require_confirmed(cluster, host)
                with self._first_attempt_lock:
                    self._try_password(host, connection, timeout + _FAILURE_DELAY_SECONDS)
        return True

    def start_command(
        self, session: Channel, command: str, *, keep_stdin_open: bool = False, deadline: Deadline
    ) -> None:
        """Start the command as root on a prepared host, and wait until sudo has let it run."""
        self._require_enabled()
        token = secrets.token_hex(8)
        # `~` stays the login's home. It is set late, so that root reads no startup file there.
        setup = "HOME=$1; shift; " + ("" if keep_stdin_open else "exec </dev/null; ")
        script = setup + COMMAND_PREAMBLE + command
        shell = f'"$SHELL" -c {shlex.quote(script)} "${{SHELL##*/}}" "$HOME"'
        # sudo prints `%%` as `%`, so a shell that echoes the command line does not show the prompt.
        session.execute(f"{SUDO_WITH_PROMPT}{token}%%: {shell}")
        prompt = f"{token}%:".encode()
        if _wait_for_prompt(session, prompt, deadline):
            self._send_password(session, prompt, deadline)
        elif not session.stderr_noise.marker_found:
            host = session.connection.peer.name
            raise TransportError(
                f"sudo on {host} ended without asking for the password",
                to_printable_line(session.stderr_noise.text),
                hint=Diagnose(f"on {host}: sudo -l"),
            )
        if not keep_stdin_open:
            session.shutdown_write()

    def _try_password(self, host: str, connection: SshConnection, timeout: float) -> None:
        """Run a command that does nothing, so that a wrong password costs only one attempt."""
        self._require_enabled()
        deadline = Deadline(timeout)
        with contextlib.closing(connection.open_session(deadline)) as session:
            self.start_command(session, "true", deadline=deadline)
            request = HostCommand(host, "true", timeout)
            CommandExecution(session, request, deadline, _MAX_PROBE_BYTES).run(already_started=True)
        self._accepted.add(connection)

    def _send_password(self, session: Channel, prompt: bytes, deadline: Deadline) -> None:
        """Respond to sudo's prompt, and raise `TransportError` unless the command then starts."""
        self._require_enabled()
        host = session.connection.peer.name
        session.stderr_noise.text = b""
        try:
            with contextlib.suppress(TimeoutError):  # The wait below reports a timeout.
                session.write_all(self._password + b"\n", deadline)
            is_asked_again = _wait_for_prompt(session, prompt, deadline)
            if session.stderr_noise.marker_found:
                return
            if not is_asked_again:
                _require_failure_status(session, deadline)
        except TransportError as error:
            if self._accepted:
                raise
            observed = f"it is not known whether sudo on {host} accepts the password"
            raise self.disable(observed, error.finding.observed) from None
        session.shutdown_write()
        self._refuse(host, session.stderr_noise.text.removesuffix(prompt))

    def _refuse(self, host: str, message: bytes) -> NoReturn:
        """Record and raise that sudo did not run the command after it was given the password."""
        # The redactor ignores short secrets, so a message with the password in it is not shown.
        detail = "" if self._password in message else to_printable_line(message)
        error = self.disable(f"sudo on {host} refused the password", detail)
        self._on_refusal(host)
        raise error

    def _require_enabled(self) -> None:
        """Raise `TransportError` if the password must not be sent any more."""
        if self._failure:
            raise self._failure.copy()

    def _require_confirmed(self, cluster: Cluster, host: str) -> None:
        """Raise `TransportError` for a host that only the cluster has named, not the operator."""
        if not cluster.discovered or host == cluster.admin_host or self._is_confirmed.get(host):
            return
        observed = f"sudo requires a password on {host}, which you have not confirmed"
        cause = "discovered nodes get the sudo password only if you confirm them"
        others = ",".join(node.name for node in _list_other_nodes(cluster))
        hint = Fix(
            "if all of these nodes may receive the password, use an inventory or add "
            f"--sudo-password-hosts={shlex.quote(others)}"
        )
        raise TransportError(observed, where=host, hint=hint, cause=cause)


def _list_other_nodes(cluster: Cluster) -> list[Node]:
    """Return the nodes that use sudo, except for the server that the operator named."""
    return [
        node
        for node in cluster.nodes
        if node.name != cluster.admin_host and node.login.sudo and not node.unreachable_reason
    ]


def _requires_password(host: str, connection: SshConnection, timeout: float) -> bool:
    """Return whether sudo on the host would prompt. This is not an attempt to authenticate."""
    deadline = Deadline(timeout)
    request = HostCommand(host, _PROBE_COMMAND, timeout)
    session = connection.open_session(deadline)
    result = CommandExecution(session, request, deadline, _MAX_PROBE_BYTES).run()
    return is_sudo_password_required(result)


def _wait_for_prompt(session: Channel, prompt: bytes, deadline: Deadline) -> bool:
    """Return True at sudo's prompt, or False if the command starts or sudo ends first."""
    noise = session.stderr_noise
    with contextlib.suppress(TimeoutError):
        while not deadline.expired:
            session.settimeout(deadline.remaining)
            # Reading single bytes leaves the command's own output in the channel.
            byte = session.recv_stderr(1)
            noise.strip_noise(byte)
            if session.is_connection_lost:
                raise session.connection.build_lost_error()
            if noise.marker_found or not byte:
                return False
            if noise.text.endswith(prompt):
                return True
    host = session.connection.peer.name
    raise TransportError(
        f"sudo on {host} did not respond within {format_timeout(deadline.timeout)}",
        hint=Diagnose(f"on {host}: time sudo -k true"),
    )


def _require_failure_status(session: Channel, deadline: Deadline) -> None:
    """Raise `TransportError` if sudo was ended from outside, as by Ctrl-C or a reboot."""
    session.status_event.wait(deadline.remaining)
    if session.exit_status != 1:
        raise TransportError(f"sudo on {session.connection.peer.name} was interrupted")
