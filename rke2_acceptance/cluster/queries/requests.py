"""Requests and results, the plain data that clients, observers and the apply log share.

A request contains its host and the literal command. A plan can therefore be printed without
contacting anything, and two gates that send the same request share one result.
"""

import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Protocol, Self

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.user_code import (
    is_called_by_test,
    is_called_by_user,
    omit_arguments,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError

SEE_EVIDENCE: Final = Diagnose("the report has the whole command")
SEE_CONSOLE: Final = Diagnose("re-run with -vv to see the whole command and its output")
_CHANGING_COMMAND: Final = re.compile(
    r"(?<![\w./-])(?:rm|mv|ln|mkdir|touch|tee|kill|reboot|systemd-run|cat >)"
    r"(?![\w.-])"
    r"|systemctl (?:--\S+ )*(?:start|stop|restart|kill|enable|disable|reset-failed|daemon-reload)"
    r"|kubectl\b.{0,300} "
    r"(?:apply|create|delete|patch|replace|label|annotate|(?:un)?cordon|drain|scale) "
    r"|etcd-snapshot (?:save|delete|prune)|--cluster-reset|connectivity test"
)
"""The ways in which the suite's own commands change a host or the cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    """What decides how much of any request and its reply may be stored.

    Attributes:
        is_log: Whether the reply is a journal, a log file or a pod's log. Only its size is stored,
            and its generated words are hidden in every quote.
        is_private: Whether a user's test wrote the request. Only its program, its status and the
            size of its output are stored.
    """

    is_log: bool = field(default=False, repr=False, compare=False)
    is_private: bool = field(default_factory=is_called_by_user, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class HostCommand(_Request):
    """A request to run a shell command on a host of the inventory.

    Attributes:
        host: The inventory name of a node (`rke-cp01`) or of the bastion, or `WORKSTATION`.
        command: The exact command line, including `sudo -n` if it is needed.
        limit: The timeout in seconds.
        secret: Whether the output contains key material. Such output stays in memory and is never
            stored as evidence.
        stdin: The input of the command, at most a few kilobytes, or None for empty input. It is
            never shown or stored as evidence.
        is_literal: Whether the command is sent as it is. Otherwise the transport adapts RKE2's
            default paths and `sudo -n` to the host.
        is_unprivileged: Whether the command runs as the login user and gets no sudo password, even
            if its text mentions sudo.
        is_batched: Whether a command with secret output is nevertheless sent and cached like any
            other of its batch, because many checks read it.
        is_status_only: Whether the output is discarded, except for a message that says why the
            command could not be started.
        is_from_test: Whether a test wrote the command, so that the suite does not know what it
            prints. The secrets in its output are then recognized by their origin and their names.
    """

    host: str
    command: str
    limit: float
    secret: bool = False
    stdin: bytes | None = field(default=None, repr=False)
    is_literal: bool = field(default=False, repr=False, compare=False)
    is_unprivileged: bool = field(default=False, repr=False, compare=False)
    is_batched: bool = field(default=False, repr=False, compare=False)
    is_status_only: bool = field(default=False, repr=False)
    is_from_test: bool = field(default_factory=is_called_by_test, repr=False, compare=False)


def get_shown_command(request: HostCommand | KubeExec) -> str:
    """Return the command line as a message or the log may have it."""
    command = request.command if isinstance(request, HostCommand) else shlex.join(request.argv)
    return omit_arguments(command) if request.is_private else command


def only_reads(request: HostCommand) -> bool:
    """Return whether advice may repeat the command. A test's own command may do anything."""
    return not (request.is_from_test or _CHANGING_COMMAND.search(request.command))


@dataclass(frozen=True, slots=True)
class ApiGet(_Request):
    """A GET request to the Kubernetes API at an address that the admin host can reach.

    It uses the admin certificate in a server's rke2.yaml, and verifies the server's TLS
    certificate against the cluster's CA.

    Attributes:
        address: The IP address or DNS name of the shared endpoint or of an API server.
        path: The absolute path, such as `/readyz`.
        limit: The timeout in seconds for the connection, TLS and the response together.
    """

    address: str
    path: str
    limit: float


@dataclass(frozen=True, slots=True)
class TcpProbe(_Request):
    """A request to open a TCP connection from the admin host within `limit` seconds."""

    address: str
    port: int
    limit: float


type Headers = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class KubeGet(_Request):
    """A request for one object or one complete list from the Kubernetes API.

    It goes to the cluster's API endpoint, with the kubeconfig that the inventory names or else a
    server's rke2.yaml. The pages of a list are joined.

    Attributes:
        path: The absolute path and query, such as `/api/v1/pods?labelSelector=k8s-app%3Dcilium`.
        limit: The timeout in seconds for the connection, TLS and all pages together. If `slim` is
            set, it applies to each page.
        secret: Whether the response contains Secret data and must not be stored as evidence.
        slim: Whether to drop the fields that no gate checks from each page of a long list.
        headers: Further headers, as a custom check has. Such a request is sent without paging.
        metrics: If given, only the lines that start with one of these names are kept, and only
            they count against the read cap.
    """

    path: str
    limit: float
    secret: bool = False
    slim: bool = field(default=False, compare=False)
    headers: Headers | None = field(default=None, repr=False)
    metrics: tuple[str, ...] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class KubeChange(_Request):
    """A write request to the Kubernetes API as the administrator. Only HTTP 429 is retried.

    Attributes:
        method: `POST`, `PATCH` or `DELETE`.
        path: The absolute path and query.
        body: The JSON document, or None for most deletions. A PATCH is a merge patch by default.
        limit: The timeout in seconds for the connection, TLS and the response together.
        secret: Whether the response may contain Secret data and must not be stored as evidence.
    """

    method: str
    path: str
    limit: float
    body: str | None = field(default=None, repr=False)
    secret: bool = False
    content_type: str | None = None
    headers: Headers | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class KubeExec(_Request):
    """A request to run a command in a container, without stdin or a terminal.

    It uses the same endpoint and credential as a `KubeGet`.

    Attributes:
        namespace: The namespace of the pod.
        pod: The name of the pod.
        container: The name of the container.
        argv: The command and its arguments. No shell interprets them.
        limit: The timeout in seconds for the connection, TLS and the command together.
    """

    namespace: str
    pod: str
    container: str
    argv: tuple[str, ...]
    limit: float


# Users may pass the public unions to `isinstance`, which refuses a `type` alias.
KubeRequest = KubeGet | KubeChange | KubeExec
Request = HostCommand | ApiGet | TcpProbe | KubeRequest


WORKSTATION = "the controller"
"""The host name of the machine that runs this process. Logs store it, so it must not change."""

KUBERNETES = "the Kubernetes API"
"""The host name shown for a `KubeRequest`. Logs store it, so it must not change."""


def format_kube_request(request: Request) -> str:
    """Format a Kubernetes API request as one line, such as `GET /api/v1/nodes`."""
    if isinstance(request, KubeExec):
        target = f"exec {request.namespace}/{request.pod} -c {request.container}"
        return f"{target} -- {get_shown_command(request)}"
    assert isinstance(request, KubeGet | KubeChange)
    line = f"{'GET' if isinstance(request, KubeGet) else request.method} {request.path}"
    users = [value for name, value in request.headers or () if name.lower() == "impersonate-user"]
    return f"{line} as {users[0]}" if users else line


_HOST_WARNING = re.compile(
    r"sudo: unable to resolve host .*|\S*(?:ba)?sh: (?:line \d+: )?warning: setlocale: .*"
)


@dataclass(frozen=True, slots=True)
class CommandResult:
    """The result of a command that ran on a host.

    Attributes:
        stdout: The standard output. Use `text` to read it.
        stderr: The standard error.
        login_noise: What the login shell printed before the command started.
        request: The command that was sent.
        rc: The exit status.
        at: The time at which the command was sent.
        seconds: How long the command took.
        cut: The number of bytes that were dropped because they exceeded the read cap.
    """

    request: HostCommand
    rc: int
    stdout: bytes = field(repr=False)
    stderr: bytes = field(repr=False)
    at: datetime
    seconds: float
    cut: int = 0
    login_noise: bytes = field(default=b"", repr=False)

    @property
    def text(self) -> str:
        """Return stdout as text.

        Raises:
            InconclusiveError: The output was truncated or is not UTF-8, which could mislead a
                parser.
        """
        problem = f"printed {self.cut} bytes more than the read cap (limits.read_cap_bytes)"
        if not self.cut:
            try:
                return self.stdout.decode("utf-8")
            except UnicodeDecodeError as error:
                problem = f"printed bytes that are not UTF-8 ({error.reason} at byte {error.start})"
        host = self.request.host
        hint = Diagnose(f"on {host}: {self.request.command}")
        if not only_reads(self.request):
            hint = SEE_CONSOLE if self.request.is_private else SEE_EVIDENCE
        raise InconclusiveError(Finding(f"a command {problem}", where=host, hint=hint))

    @property
    def stderr_text(self) -> str:
        """Return stderr as text for messages, with undecodable bytes replaced."""
        text = self.stderr.decode("utf-8", errors="replace").strip()
        # The Rust coreutils append the error's number to the system's text, and GNU's do not.
        return re.sub(r"(?m)(?<=directory) \(os error \d+\)$", "", text)

    @property
    def stderr_lines(self) -> tuple[str, ...]:
        """Return the lines of stderr, without sudo's host name and the shell's locale warnings."""
        lines = (line.rstrip() for line in self.stderr_text.splitlines())
        return tuple(line for line in lines if line and not _HOST_WARNING.fullmatch(line))


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """An HTTP response with any status code.

    Attributes:
        parse_errors: The types of the errors that parsers have raised for the body so far.
    """

    request: ApiGet | KubeRequest
    status: int
    body: bytes = field(repr=False)
    at: datetime
    seconds: float
    headers: Headers = field(default=(), repr=False, compare=False)
    parse_errors: set[type[Exception]] = field(
        default_factory=set, init=False, repr=False, compare=False
    )


class WithheldOutput(bytes):
    """A placeholder for output that the evidence does not keep, with that output's size."""

    size: int

    def __new__(cls, text: bytes, size: int = 0) -> Self:
        """Create the placeholder; `size` has a default because `copy` passes only the text."""
        placeholder = super().__new__(cls, text)
        placeholder.size = size
        return placeholder


@dataclass(frozen=True, slots=True)
class ExecResult:
    """The result of a command that exited in a container. `cut` is as in `CommandResult`.

    If the command could not be started or its exit status was lost, the result is instead an
    `HttpResponse` (the API refused it) or a `NoResponse`.
    """

    request: KubeExec
    rc: int
    stdout: bytes = field(repr=False)
    stderr: bytes = field(repr=False)
    at: datetime
    seconds: float
    cut: int = 0


@dataclass(frozen=True, slots=True)
class TcpConnected:
    """The result of a TCP probe that connected. The connection was closed immediately."""

    request: TcpProbe
    at: datetime
    seconds: float


@dataclass(frozen=True, slots=True)
class ConnectionRejected:
    """The result of a rejected connection. Unlike `NoResponse`, it is a fact about the cluster.

    Examples are `Connection refused`, `No route to host`, and another cluster's certificate.
    """

    request: ApiGet | TcpProbe | KubeRequest
    reason: str
    at: datetime
    seconds: float


@dataclass(frozen=True, slots=True)
class NoResponse:
    """The result of a request that returned nothing that a check can evaluate.

    Typical causes are a lost connection, a missing permission and a timeout. `reason` explains the
    cause to the operator in one sentence. `stdout` is what a streamed command had printed by then,
    which is only kept as evidence.
    """

    request: Request
    reason: str
    at: datetime
    seconds: float
    stdout: bytes = field(default=b"", repr=False)


def is_short_lived(request: Request) -> bool:
    """Return whether the request's result is secret and must be discarded after its check."""
    if isinstance(request, HostCommand):
        return request.secret and not request.is_batched
    return isinstance(request, KubeGet) and request.secret


Result = CommandResult | HttpResponse | ExecResult | TcpConnected | ConnectionRejected | NoResponse


class StreamCommand(Protocol):
    """A function that runs a long command and shows its progress on the terminal."""

    def __call__(
        self,
        request: HostCommand,
        on_line: Callable[[str], str],
        *,
        description: str,
        within: float,
    ) -> Result:
        """Run the command once and return its result. It is terminated if this run is.

        Args:
            request: The command to run.
            on_line: Receives each line of stdout as it arrives, and returns a short progress text.
            description: The name of the command on the terminal.
            within: The maximum duration in seconds that the terminal shows.
        """
        ...


class Client(Protocol):
    """A client that sends requests concurrently and caches the results of the current batch."""

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Return the result of each request, sending only those that are not cached yet.

        The requests are sent concurrently, and each result becomes evidence for the current gate. A
        host that fails yields a `NoResponse` instead of an exception.
        """
        ...

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Discard the cached results of the requests and send them again, as polling requires."""
        ...
