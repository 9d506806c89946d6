"""Runs commands on hosts whose sudo asks for a password.

sudo's cached credentials cannot be relied on: hardened hosts turn them off, and without a terminal
they do not extend to a subshell. A command line that uses sudo therefore runs as a whole under one
`sudo -S`, inside which its own `sudo -n` needs no password.

The password is written only in response to sudo's prompt, and only before the command's start
marker, so nothing that a command prints can ask for it.

With pam_faillock, some versions of sudo count a refused `sudo -n` as a failed login. So it is never
used to find out whether a host needs the password, and a host that refuses it is not asked again.
After a wrong password, sudo prompts again and gets no answer, which may count as a second failure.
"""

import contextlib
import secrets
import shlex
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NoReturn

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import Deadline, Stopwatch
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix
from rke2_acceptance.cluster.queries.preamble import COMMAND_PREAMBLE, SUDO_CHECK, SUDO_WITH_PROMPT
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.queries.results import is_sudo_password_required, require_executed
from rke2_acceptance.cluster.transport.errors import TransportError, do_nothing, to_printable_line
from rke2_acceptance.cluster.transport.ssh.channel import CommandExecution
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.transport.ssh.channel import Channel
lazy from rke2_acceptance.cluster.transport.ssh.connection import SshConnection

_MAX_PROBE_BYTES: Final = 4096
_FAILURE_DELAY_SECONDS: Final = 10.0
"""The extra time for a host's first attempt, because PAM delays a refusal."""


def uses_sudo(request: HostCommand) -> bool:
    """Return whether the suite has put sudo into this command."""
    return "sudo -n " in request.command and not request.is_unprivileged


class SudoRefusedError(TransportError):
    """A command was not run, because sudo refuses this login on its host."""


class PasswordlessSudo:
    """Starts one host's commands with `sudo -n`, so that a refusal costs only one attempt.

    The first command line begins with a check of sudo, and the others wait for its outcome.

    Attributes:
        refusal: The result of the check, if sudo refused it.
    """

    def __init__(self, host: str) -> None:
        self.refusal: CommandResult | None = None
        self._host = host
        self._is_verified = False
        self._lock = threading.Lock()

    def start_command(
        self, session: Channel, command: str, *, keep_stdin_open: bool = False, deadline: Deadline
    ) -> None:
        """Start the command, or raise `SudoRefusedError`."""
        if not self._lock.acquire(timeout=deadline.remaining):
            raise _build_timeout_error(self._host, deadline)
        try:
            if self.refusal:
                self._require_permitted(self.refusal)
            if not self._is_verified:
                session.execute(SUDO_CHECK + COMMAND_PREAMBLE + command)
                if not keep_stdin_open:
                    session.shutdown_write()
                self._wait_for_check(session, deadline)
                return
        finally:
            self._lock.release()
        session.start_command(command, keep_stdin_open=keep_stdin_open)

    def observe(self, result: CommandResult) -> None:
        """Check sudo again before the next command if its rules seem to have changed."""
        if is_sudo_password_required(result):
            self._is_verified = False

    def _wait_for_check(self, session: Channel, deadline: Deadline) -> None:
        """Wait until the command starts or sudo refuses. The caller reports any other failure."""
        stopwatch = Stopwatch()
        noise = session.stderr_noise
        has_responded = _read_until_start(session, (), deadline)
        self._is_verified = noise.marker_found
        if has_responded and not noise.marker_found:
            request = HostCommand(self._host, "sudo -n true", deadline.timeout)
            self._require_permitted(CommandResult(request, 1, b"", noise.text, *stopwatch.read()))

    def _require_permitted(self, result: CommandResult) -> None:
        """Remember the result and raise `SudoRefusedError` if it is a refusal by sudo."""
        try:
            require_executed(result)
        except InconclusiveError as error:
            self.refusal = result
            raise SudoRefusedError(Finding(str(error))) from None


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
            confirmed_hosts: The only hosts, besides that of `--ssh`, that may receive it.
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
        self._is_required: dict[SshConnection, bool] = {}
        self._host_refusals: dict[str, TransportError] = {}
        self._was_accepted = False

    def confirm_hosts(self, cluster: Cluster) -> None:
        """Ask the operator about newly discovered nodes. Call this in the main thread."""
        if not (self._confirm and cluster.discovered):
            return
        nodes = [node for node in _list_other_nodes(cluster) if node.name not in self._is_confirmed]
        if nodes:
            self._is_confirmed |= dict.fromkeys((node.name for node in nodes), self._confirm(nodes))

    def list_permitted_nodes(self, cluster: Cluster) -> list[str]:
        """Return the names of the nodes that may receive the password."""
        return [node.name for node in cluster.nodes if self._may_receive(cluster, node.name)]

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
            TransportError: This host's sudo refuses the login, or any host refused the password.
        """
        if not self._may_receive(cluster, host):
            return False
        if connection not in self._is_required:
            with self._first_attempt_lock:
                if connection not in self._is_required:
                    timeout = cluster.limits.command + _FAILURE_DELAY_SECONDS
                    self._is_required[connection] = self._try_password(host, connection, timeout)
        return self._is_required[connection]

    def is_required_on(self, host: str) -> bool:
        """Return whether the host has asked for the password in this run, and has accepted it."""
        return any(
            is_required and connection.peer.name == host
            for connection, is_required in self._is_required.copy().items()
        )

    def start_command(
        self, session: Channel, command: str, *, keep_stdin_open: bool = False, deadline: Deadline
    ) -> bool:
        """Start the command as root, and return whether sudo asked for the password."""
        self._require_enabled()
        host = session.connection.peer.name
        if refusal := self._host_refusals.get(host):
            raise refusal.copy()
        token = secrets.token_hex(8)
        # `~` stays the login's home. It is set late, so that root reads no startup file there.
        setup = "HOME=$1; shift; " + ("" if keep_stdin_open else "exec </dev/null; ")
        script = setup + COMMAND_PREAMBLE + command
        shell = f'"$SHELL" -c {shlex.quote(script)} "${{SHELL##*/}}" "$HOME"'
        # sudo prints `%%` as `%`, so a shell that echoes the command line does not show the prompt.
        session.execute(f"{SUDO_WITH_PROMPT}{token}%%: {shell}")
        prompt = f"{token}%:".encode()
        was_asked = _wait_for_prompt(session, prompt, deadline)
        if was_asked:
            self._send_password(session, prompt, deadline)
        elif not session.stderr_noise.marker_found:
            _require_failure_status(session, deadline)
            self._host_refusals[host] = TransportError(
                f"sudo on {host} ended without asking for the password",
                to_printable_line(session.stderr_noise.text),
                hint=Diagnose(f"on {host}: sudo -l"),
            )
            raise self._host_refusals[host].copy()
        if not keep_stdin_open:
            session.shutdown_write()
        return was_asked

    def _try_password(self, host: str, connection: SshConnection, timeout: float) -> bool:
        """Run a command that does nothing, and return whether sudo asked for the password."""
        self._require_enabled()
        deadline = Deadline(timeout)
        with contextlib.closing(connection.open_session(deadline)) as session:
            was_asked = self.start_command(session, "true", deadline=deadline)
            request = HostCommand(host, "true", timeout)
            CommandExecution(session, request, deadline, _MAX_PROBE_BYTES).run(already_started=True)
        self._was_accepted |= was_asked
        return was_asked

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
            if self._was_accepted:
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

    def _may_receive(self, cluster: Cluster, host: str) -> bool:
        """Return whether the operator has named or confirmed the host."""
        # A list also restricts an inventory, because a restore writes one from its discovery.
        is_named = host == cluster.admin_host if cluster.discovered else not self._is_confirmed
        return is_named or self._is_confirmed.get(host, False)

    def require_confirmed(self, cluster: Cluster, host: str) -> None:
        """Raise `TransportError` for a host that only the cluster has named, not the operator."""
        if self._may_receive(cluster, host):
            return
        observed = f"sudo requires a password on {host}, which you have not confirmed"
        cause = "discovered nodes get the sudo password only if you confirm them"
        others = ",".join(node.name for node in _list_other_nodes(cluster))
        alternative = "use an inventory or " if cluster.discovered else ""
        hint = Fix(
            f"if all of these nodes may receive the password, {alternative}add "
            f"--sudo-password-hosts={shlex.quote(others)}"
        )
        code = FindingCode.SUDO_UNCONFIRMED
        raise TransportError(observed, where=host, hint=hint, cause=cause, code=code)


def _list_other_nodes(cluster: Cluster) -> list[Node]:
    """Return the nodes that use sudo, except for the server that the operator named."""
    return [
        node
        for node in cluster.nodes
        if node.login.sudo and not node.unreachable_reason
        if node.name != cluster.admin_host or not cluster.discovered
    ]


def _wait_for_prompt(session: Channel, prompt: bytes, deadline: Deadline) -> bool:
    """Return True at sudo's prompt, or False if the command starts or sudo ends first."""
    if not _read_until_start(session, (prompt,), deadline):
        raise _build_timeout_error(session.connection.peer.name, deadline)
    noise = session.stderr_noise
    return not noise.marker_found and noise.text.endswith(prompt)


def _read_until_start(session: Channel, prompts: tuple[bytes, ...], deadline: Deadline) -> bool:
    """Read stderr up to the start marker, a prompt or its end. Return False on a timeout."""
    noise = session.stderr_noise
    with contextlib.suppress(TimeoutError):
        while not deadline.expired:
            session.settimeout(deadline.remaining)
            # Reading single bytes leaves the command's own output in the channel.
            byte = session.recv_stderr(1)
            noise.strip_noise(byte)
            if session.is_connection_lost:
                raise session.connection.build_lost_error()
            if noise.marker_found or not byte or noise.text.endswith(prompts):
                return True
    return False


def _build_timeout_error(host: str, deadline: Deadline) -> TransportError:
    """Return the error for a sudo that neither ran a command nor refused it."""
    return TransportError(
        f"sudo on {host} did not respond within {format_timeout(deadline.timeout)}",
        hint=Diagnose(f"on {host}: time sudo -k true"),
    )


def _require_failure_status(session: Channel, deadline: Deadline) -> None:
    """Raise `TransportError` if sudo was ended from outside, as by Ctrl-C or a reboot."""
    session.status_event.wait(deadline.remaining)
    if session.exit_status not in {1, 126, 127}:
        raise TransportError(f"sudo on {session.connection.peer.name} was interrupted")
