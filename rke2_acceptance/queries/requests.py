"""What is asked and what came back: plain data shared by askers, observers and the apply log.

A request names its host and the literal command, so that a plan can be printed without contacting
anything and two gates that need the same observation share one answer.
"""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol, TypeAlias

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from datetime import datetime


@dataclass(frozen=True, slots=True)
class HostCommand:
    """One shell command on one host of the inventory.

    Attributes:
        host: inventory name (`rke-cp01`, or the bastion's name), or `WORKSTATION`.
        command: the line as it is sent; `sudo -n` is part of it.
        limit: seconds until the command counts as unanswered.
        secret: the answer holds key material; it stays in memory and its output is never evidence.
        stdin: what the command reads, a few kilobytes at most; none means an empty stdin. It is
            never evidence and never shown.
    """

    host: str
    command: str
    limit: float
    secret: bool = False
    stdin: bytes | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class ApiGet:
    """One GET to the Kubernetes API at an address the bastion can reach, with cp01's admin
    certificate, TLS verified for that address.

    Attributes:
        address: IPv4 address as text, the VIP or a control plane.
        path: absolute path, `/readyz`.
        limit: seconds for connecting, TLS and answer together.
    """  # noqa: D205

    address: str
    path: str
    limit: float


@dataclass(frozen=True, slots=True)
class TcpProbe:
    """Whether the bastion can connect to an IPv4 address and TCP port within `limit` seconds."""

    address: str
    port: int
    limit: float


Headers: TypeAlias = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class KubeGet:
    """One object or one whole list of the Kubernetes API, from phase E on: through the VIP, as the
    administrator whose kubeconfig lies on the bastion (runbook 0 item 9). Its pages are joined.

    Attributes:
        path: absolute path with its query, `/api/v1/pods?labelSelector=k8s-app%3Dcilium`.
        limit: seconds for connecting, TLS and every page together; if `slim`, for each page.
        secret: the answer holds Secret data; its body is never evidence.
        slim: of a long list, what no gate judges is dropped page by page.
        headers: those of a custom check; its request is sent unchanged, without paging.
    """  # noqa: D205

    path: str
    limit: float
    secret: bool = False
    slim: bool = field(default=False, compare=False)
    headers: Headers | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class KubeChange:
    """One write to the Kubernetes API, with the same kubeconfig. It is sent once, never again.

    Attributes:
        method: `POST`, `PATCH` or `DELETE`.
        path: absolute path with its query.
        body: the JSON document; none for most deletions. By default a PATCH is a merge patch.
        limit: seconds for connecting, TLS and answer together.
        secret: the answer may hold Secret data; its body is never evidence.
    """

    method: str
    path: str
    limit: float
    body: str | None = field(default=None, repr=False)
    secret: bool = False
    content_type: str | None = None
    headers: Headers | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class KubeExec:
    """One program in one container, with the same kubeconfig; it gets no input and no terminal.

    Attributes:
        namespace: of the pod.
        pod: its name.
        container: the container's name.
        argv: program and arguments; no shell reads them.
        limit: seconds for connecting, TLS and the program together.
    """

    namespace: str
    pod: str
    container: str
    argv: tuple[str, ...]
    limit: float


KubeRequest: TypeAlias = KubeGet | KubeChange | KubeExec
Request: TypeAlias = HostCommand | ApiGet | TcpProbe | KubeRequest


WORKSTATION = "the controller"
"""The machine that this process runs on, as the host of a `HostCommand`; no node's name."""

KUBERNETES = "the Kubernetes API"
"""Stands for a host where a `KubeRequest` is shown: it is asked through the VIP."""


def format_kube_request(request: Request) -> str:
    """The request as one line: `GET /api/v1/nodes`, `exec kube-system/cilium-x -c … -- …`."""
    if isinstance(request, KubeExec):
        what = f"exec {request.namespace}/{request.pod} -c {request.container}"
        return f"{what} -- {shlex.join(request.argv)}"
    assert isinstance(request, KubeGet | KubeChange)
    line = f"{'GET' if isinstance(request, KubeGet) else request.method} {request.path}"
    users = [value for name, value in request.headers or () if name.lower() == "impersonate-user"]
    return f"{line} as {users[0]}" if users else line


_HOST_WARNING = re.compile(
    r"sudo: unable to resolve host .*|\S*(?:ba)?sh: (?:line \d+: )?warning: setlocale: .*"
)


@dataclass(frozen=True, slots=True)
class CommandResult:
    """A command's complete answer. `cut` counts the bytes beyond the read cap that were dropped."""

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
        """Stdout as text.

        Raises:
            InconclusiveError: the output was cut or is not UTF-8, so a parser could be misled.
        """
        seen = f"printed {self.cut} bytes more than the read cap (limits.read_cap_bytes)"
        if not self.cut:
            try:
                return self.stdout.decode("utf-8")
            except UnicodeDecodeError as error:
                seen = f"printed bytes that are not UTF-8 ({error.reason} at byte {error.start})"
        host, command = self.request.host, self.request.command
        raise InconclusiveError(
            Finding(f"a command {seen}", where=host, hint=f"on {host}: {command}")
        )

    @property
    def stderr_text(self) -> str:
        """Stderr as text for messages; undecodable bytes are replaced."""
        return self.stderr.decode("utf-8", errors="replace").strip()

    @property
    def stderr_lines(self) -> tuple[str, ...]:
        """Its lines, without those in which sudo and the shell remark on the host's own set-up."""
        lines = (line.rstrip() for line in self.stderr_text.splitlines())
        return tuple(line for line in lines if line and not _HOST_WARNING.fullmatch(line))


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """An HTTP answer, whatever its status."""

    request: ApiGet | KubeRequest
    status: int
    body: bytes = field(repr=False)
    at: datetime
    seconds: float
    headers: Headers = field(default=(), repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class ExecResult:
    """A program in a container ended, and said how. `cut` as in `CommandResult`.

    A program that could not be started or whose status was lost is a `HttpResponse` (the API's
    refusal) or a `NoResponse`, never this.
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
    """The address accepted the connection, which was closed again at once."""

    request: TcpProbe
    at: datetime
    seconds: float


@dataclass(frozen=True, slots=True)
class ConnectionRejected:
    """The address does not accept the connection: a fact about the cluster, unlike `NoResponse`.

    Examples are `Connection refused`, `No route to host`, and another cluster's certificate.
    """

    request: ApiGet | TcpProbe | KubeRequest
    reason: str
    at: datetime
    seconds: float


@dataclass(frozen=True, slots=True)
class NoResponse:
    """Nothing that can be judged came back: no link, no permission, time-out.

    `reason` is one sentence for the person on call.
    """

    request: Request
    reason: str
    at: datetime
    seconds: float


def is_secret(request: Request) -> bool:
    """Whether the answer holds what must not be kept longer than its check."""
    return isinstance(request, HostCommand | KubeGet) and request.secret


Result: TypeAlias = (
    CommandResult | HttpResponse | ExecResult | TcpConnected | ConnectionRejected | NoResponse
)


class StreamCommand(Protocol):
    """Runs one long command, and lets the terminal tell of it."""

    def __call__(
        self,
        request: HostCommand,
        on_line: Callable[[str], str],
        *,
        description: str,
        within: float,
    ) -> Result:
        """Send it once; it is ended on its host if this run is.

        Args:
            request: the command.
            on_line: told each line of stdout as it comes; says in a few words what is being done.
            description: the command, for the terminal.
            within: seconds it may take, for the terminal.
        """
        ...


class Client(Protocol):
    """Asks many things at once and remembers the answers of the current batch."""

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Answer each request, from this batch where it was already asked, else by asking now.

        All at once. Each answer used is evidence of the gate; a host's failure is a `NoResponse`.
        """
        ...

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Forget what is known of these requests and ask them again (waits)."""
        ...
