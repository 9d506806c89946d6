"""Keeps the credential of the user's kubeconfig, and renews it once for all threads."""

import ssl
import subprocess
import threading
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Fix
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube.exec_plugin import ExecPlugin, PluginError, kill_plugin
from rke2_acceptance.cluster.transport.kube.kubeconfig_fields import KubeconfigError
from rke2_acceptance.cluster.transport.kube.tls_context import create_tls_context
lazy from rke2_acceptance.cluster.transport.kube.kubeconfig_files import Section

_TOKEN_FILE_LIFETIME: Final = timedelta(minutes=1)
"""How long the content of a `tokenFile` is used before it is read again, as in kubectl."""


@dataclass(frozen=True, slots=True)
class Credential:
    """What identifies the user in a request.

    Attributes:
        authorization: The value of the Authorization header, or "".
        certificate: The client certificate that `ssl_context` presents as PEM, or "".
    """

    ssl_context: ssl.SSLContext
    authorization: str = field(repr=False)
    certificate: str


@dataclass(frozen=True, slots=True)
class TokenFile:
    """The `tokenFile` of a kubeconfig's user."""

    user: Section

    def read(self) -> str:
        """Return the token, or raise `KubeconfigError`."""
        token = self.user.read_file("tokenFile").decode(errors="replace").strip()
        if not token or not token.isprintable():
            raise KubeconfigError("names a file in `tokenFile` that is not one line with a token")
        return token


@dataclass(eq=False, repr=False)
class UserCredentials:
    """Provides the current credential. The class is thread-safe.

    Attributes:
        initial: The credential that the kubeconfig itself contains.
        source: Where new credentials come from, or None if `initial` is the only one.
        authority: The trusted CAs as PEM, or "" for the system's.
        verify: Whether the server's certificate is verified.
        where: The kubeconfig's files, for messages.
        check_command: A kubectl command that logs in with the same kubeconfig.
    """

    initial: Credential
    source: ExecPlugin | TokenFile | None
    authority: str
    verify: bool
    where: str
    check_command: str
    register_secret: Callable[[str], object]

    def __post_init__(self) -> None:
        self._lock = threading.Lock()
        self._current = self.initial
        self._is_stale = isinstance(self.source, ExecPlugin)
        self._expires_at: datetime | None = None
        if isinstance(self.source, TokenFile):
            self._expires_at = datetime.now(UTC) + _TOKEN_FILE_LIFETIME
        self._timeout: float | None = None
        self._failure: TransportError | None = None
        self._may_renew_after_rejection = True
        self._is_interrupted = False
        self._process: subprocess.Popen[bytes] | None = None

    def log_in(self, timeout: float | None) -> None:
        """Run the plugin, if there is one, with access to the terminal."""
        self._timeout = timeout
        self.allow_renewal()
        self.get(may_use_terminal=True)

    def get(self, *, may_use_terminal: bool = False) -> Credential:
        """Return a credential that has not expired, or raise `TransportError`."""
        with self._lock:
            if self._failure:
                raise self._failure.copy()
            if self._is_stale or (self._expires_at and self._expires_at <= datetime.now(UTC)):
                self._renew(may_use_terminal=may_use_terminal)
            return self._current

    def report_rejected(self, credential: Credential) -> bool:
        """Record that the server returned 401, and return whether `get` may have another to try."""
        with self._lock:
            if credential is not self._current or self._is_stale:
                return True
            if self.source is None or not self._may_renew_after_rejection:
                return False
            self._is_stale = True
            self._may_renew_after_rejection = False
            return True

    def allow_renewal(self) -> None:
        """Forget a failure of the plugin, and let the next 401 run it again."""
        # No lock is taken, because a plugin that hangs would hold it.
        self._failure = None
        self._may_renew_after_rejection = True

    def interrupt(self) -> None:
        """End the plugin if another thread is running it. Ctrl-C does not reach it there."""
        self._is_interrupted = True
        if self._process is not None:
            kill_plugin(self._process)

    def _remember_process(self, process: subprocess.Popen[bytes]) -> None:
        """Keep the plugin's process for `interrupt`, which may have come while it was starting."""
        self._process = process
        if self._is_interrupted:
            kill_plugin(process)

    def _renew(self, *, may_use_terminal: bool) -> None:
        """Replace the current credential with a new one from its source."""
        if isinstance(self.source, TokenFile):
            self._read_token_file(self.source)
        elif self.source is not None:
            try:
                self._run_plugin(self.source, may_use_terminal=may_use_terminal)
            except PluginError as error:
                self._failure = self._describe_failure(self.source, error)
                raise self._failure.copy() from None
        self._is_stale = False

    def _read_token_file(self, file: TokenFile) -> None:
        """Read the token again. Like kubectl, keep the last one if the file is unreadable."""
        self._expires_at = datetime.now(UTC) + _TOKEN_FILE_LIFETIME
        try:
            token = file.read()
        except KubeconfigError:
            return
        self.register_secret(token)
        self._current = replace(self._current, authorization=f"Bearer {token}")

    def _run_plugin(self, plugin: ExecPlugin, *, may_use_terminal: bool) -> None:
        """Run the plugin and use its credential, or raise `PluginError`."""
        self._is_interrupted = False
        output = plugin.run(
            self._timeout, self._remember_process, may_use_terminal=may_use_terminal
        )
        for secret in filter(None, (output.token, output.key)):
            self.register_secret(secret)
        context = self.initial.ssl_context
        if output.certificate:
            try:
                context = create_tls_context(
                    self.authority, output.certificate, output.key, verify=self.verify
                )
            except OSError, ValueError:
                raise PluginError("printed a certificate and a key that do not match") from None
        authorization = output.token and f"Bearer {output.token}"
        self._current = Credential(context, authorization, output.certificate)
        # If this machine's clock is ahead, a new credential can seem to have expired already.
        # The server then decides, so that the plugin does not run for every request.
        is_in_future = output.expires_at and output.expires_at > datetime.now(UTC)
        self._expires_at = output.expires_at if is_in_future else None

    def _describe_failure(self, plugin: ExecPlugin, error: PluginError) -> TransportError:
        """Return the error that every request reports while the plugin fails."""
        hint = Diagnose(f"see whether kubectl can log in: {self.check_command}")
        return TransportError(
            f"the credential plugin {plugin.name} {error.problem}",
            *error.details,
            f"the kubeconfig is {self.where}",
            where=self.where,
            hint=Fix(error.fix) or hint,
            cause=f"the credential plugin {plugin.name} failed",
        )
