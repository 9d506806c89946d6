"""Why a host or an address could not be asked."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.transport.text import format_command

if TYPE_CHECKING:
    from rke2_acceptance.queries.requests import HostCommand

READ_CAP_DESCRIPTION = "the read cap (limits.read_cap_bytes)"


class TransportError(InconclusiveError):
    """The way to a host failed: whatever was asked has no answer. It takes a finding's parts."""

    def __init__(self, observed: str, *details: str, **finding_fields: str) -> None:
        self.finding = Finding(observed, details=filter(None, details), **finding_fields)
        super().__init__(self.finding)

    def copy(self) -> TransportError:
        """The same for another thread: one exception must not be raised in two."""
        return type(self)(self.finding)


class ConnectFailedError(TransportError):
    """Refused, reset or silent before the key exchange ended: worth one more try, later."""


class ConnectionLostError(TransportError):
    """An established connection ended by itself."""


class ResponseTimeoutError(TransportError):
    """What was asked through a connection that seems alive had no answer in time.

    Whether its end or the connection itself is to blame, only another question can tell.
    """


class AuthenticationError(TransportError):
    """The host key or the credentials were refused; nothing in this run can change that."""


class ResponseTooLargeError(TransportError):
    """More was received than is kept of one answer."""

    def __init__(self, observed: str = f"the answer is longer than {READ_CAP_DESCRIPTION}") -> None:
        super().__init__(observed)


class CommandFailedError(TransportError):
    """A custom check's command ran, and exited with a code that the check did not expect."""


def add_error_details(error: Exception, *details: str, prefix: str = "") -> Finding:
    """Its finding with more rows, or with words before what was seen."""
    found = Finding(str(error))
    return Finding(
        **vars(found) | {"observed": prefix + found.observed, "details": (*found.details, *details)}
    )


class EndpointError(Exception):
    """The address answered that it is not the API, or not able to be: an answer, not a silence."""


class UntrustedCertificateError(EndpointError):
    """Its certificate is not one that the CA which is trusted vouches for under that address."""


class ChannelRefusedError(EndpointError):
    """The bastion cannot connect there; the text is its reason (`No route to host`)."""


class IncompleteResponseError(EndpointError):
    """The peer hung up."""

    def __init__(self) -> None:
        super().__init__("the connection was closed before an answer was complete")


def build_error_finding(error: Exception | str, where: str, cause: str = "") -> Finding:
    """Its finding, with this place and cause unless it names others: the bastion's, say."""
    found = Finding(str(error))
    return Finding(found, where=found.where or where, cause=found.cause or cause)


def build_command_error(
    request: HostCommand, problem: str, *details: str, hint: str = "run it by hand"
) -> TransportError:
    """`rke-cp01: a command did not end within 5 s`, and below it which one."""
    seen = f"{request.host}: a command {problem}"
    return TransportError(
        seen, format_command(request.command), *details, where=request.host, hint=hint
    )
