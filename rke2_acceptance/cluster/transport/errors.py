"""Exceptions that say why a host could not be queried, and remote text for their messages."""

from collections.abc import Iterable
from typing import Any

from rke2_acceptance.cluster.queries.findings import NO_HINT, Finding, Fix, Hint
from rke2_acceptance.cluster.queries.requests import get_shown_command
from rke2_acceptance.cluster.queries.results import build_rerun_hint
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.quotes import mask_quote
from rke2_acceptance.common.messages.text import join_lines, sanitize
lazy from rke2_acceptance.cluster.queries.requests import HostCommand

_DEFAULT_MAX_LENGTH = 200

READ_CAP_DESCRIPTION = "the read cap (limits.read_cap_bytes)"


def to_printable_line(raw_text: str | bytes, max_length: int = _DEFAULT_MAX_LENGTH) -> str:
    """Return the text as one line, with control characters escaped.

    Text beyond `max_length` characters is replaced with an ellipsis.
    """
    text = raw_text if isinstance(raw_text, str) else raw_text.decode(errors="backslashreplace")
    return sanitize(join_lines(text, max_length), max_length)


def format_command(command: str) -> str:
    """Return the command line in backticks, shortened for use in a message."""
    return f"`{to_printable_line(command, 120)}`"


def do_nothing(*_args: object) -> None:
    """Ignore the arguments. This is the default for optional callbacks."""


class TransportError(InconclusiveError):
    """A request has no result because the transport failed.

    The constructor takes the parts of a `Finding`.
    """

    def __init__(
        self,
        observed: str,
        *details: str,
        hint: Hint = NO_HINT,
        fix: Iterable[Fix] = (),
        **finding_fields: Any,
    ) -> None:
        if isinstance(hint, Fix):
            # It only repairs the suite's way to the cluster, which a restore needs too.
            hint = Fix(hint, Effect.HARMLESS)
        self.finding = Finding(
            observed, details=filter(None, details), hint=hint, fix=fix, **finding_fields
        )
        super().__init__(self.finding)

    def copy(self) -> TransportError:
        """Return a copy of this error, because two threads must not raise the same instance."""
        return type(self)(self.finding)


class CommandTimeoutError(TransportError):
    """A command timed out on a host that still responds.

    Attributes:
        output: What had arrived on stdout and on stderr. It may have secrets.
    """

    output = (b"", b"")


class ConnectFailedError(TransportError):
    """The connection was refused, reset or timed out before the key exchange ended.

    It is worth retrying once, after a delay.
    """


class ConnectionLostError(TransportError):
    """An established connection ended unexpectedly."""


class ResponseTimeoutError(TransportError):
    """A request timed out on a connection that appears to be alive.

    Only another request can show whether the endpoint or the connection is at fault.
    """


class AuthenticationError(TransportError):
    """The host key or the credentials were rejected, so retrying in this run cannot help."""


class ForwardingRefusedError(TransportError):
    """A host's sshd does not allow TCP forwarding, or not to that destination."""


class SessionRefusedError(TransportError):
    """A host's sshd has refused a session, for example because `MaxSessions` are open."""


class ResponseTooLargeError(TransportError):
    """A response exceeded the size limit."""

    def __init__(
        self, observed: str = f"the response is longer than {READ_CAP_DESCRIPTION}"
    ) -> None:
        super().__init__(observed)


class CommandFailedError(TransportError):
    """A custom check's command ran, and exited with a code that the check did not expect."""


def add_error_details(error: Exception, *details: str, prefix: str = "") -> Finding:
    """Return the error's finding with more details, and `prefix` before its observed text."""
    finding = Finding(str(error))
    return finding.copy_with(
        observed=prefix + finding.observed, details=(*finding.details, *details)
    )


class EndpointError(Exception):
    """The endpoint responded, but it is not the Kubernetes API or cannot serve as the API.

    Unlike a `TransportError`, this is a definite result.
    """


class UntrustedCertificateError(EndpointError):
    """The server's certificate is not valid for its address or not signed by the trusted CA."""


class ClientCertificateRejectedError(TransportError):
    """The server ended the TLS connection with an alert, which `alert` names."""

    alert = ""


class ChannelRefusedError(EndpointError):
    """The origin of a tunnel cannot connect to the address. The message is its reason.

    An example is `No route to host`.
    """


class IncompleteResponseError(EndpointError):
    """The peer closed the connection before the response was complete."""

    def __init__(self) -> None:
        super().__init__("the connection was closed before the response was complete")


def build_error_finding(error: Exception | str, where: str, cause: str = "") -> Finding:
    """Return the error's finding, with `where` and `cause` filled in if it has none.

    A finding that already has them keeps them, for example one that blames the bastion.
    """
    finding = Finding(str(error))
    return Finding(finding, where=finding.where or where, cause=finding.cause or cause)


def build_command_error(
    request: HostCommand, problem: str, *details: str, hint: Hint = NO_HINT
) -> TransportError:
    """Return an error that names the host and the problem, with the command as a detail.

    An example of the message is `rke-cp01: a command timed out after 5 s`.
    """
    if request.is_private:
        problem, details = mask_quote(problem), tuple(map(mask_quote, details))
    observed = f"{request.host}: a command {problem}"
    return TransportError(
        observed,
        format_command(get_shown_command(request)),
        *details,
        where=request.host,
        hint=hint or build_rerun_hint(request),
        may_be_effect=True,
    )
