"""Tests from a host whether TCP ports accept connections, and classifies the outcomes."""

import re
from collections.abc import Sequence
from enum import StrEnum
from functools import partial
from typing import Final

from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout, require_success


class TcpResult(StrEnum):
    """The outcome of a TCP connection attempt."""

    OPEN = "open"
    REFUSED = "refused"
    TIMED_OUT = "timed out"
    NO_ROUTE = "no route"
    UNREACHABLE = "unreachable"
    """The connection failed for an unknown reason."""


_PROBE_LINE = re.compile(
    r"(?P<address>[0-9a-z.:-]{1,253}(?:/\d{1,5})?) (?P<rc>\d{1,3})(?: (?P<text>.*))?"
)
_TIMEOUT_STATUS: Final = "124"
_RESULT_BY_ERROR_TEXT: Final = (
    ("connection refused", TcpResult.REFUSED),
    ("timed out", TcpResult.TIMED_OUT),
    ("ncat: timeout", TcpResult.TIMED_OUT),
    ("no route to host", TcpResult.NO_ROUTE),
    ("network is unreachable", TcpResult.NO_ROUTE),
    ("host is unreachable", TcpResult.NO_ROUTE),
    # A blackhole route gives "invalid argument". The prefixes distinguish it from a bad option.
    ("(tcp) failed: invalid argument", TcpResult.NO_ROUTE),
    ("connect: invalid argument", TcpResult.NO_ROUTE),
    ("ncat: invalid argument", TcpResult.NO_ROUTE),
    # This is the error of a `prohibit` route, and of an IPv6 firewall that rejects.
    ("connect: permission denied", TcpResult.NO_ROUTE),
)


def classify_connect_error(message: str) -> TcpResult | None:
    """Classify a connection error from bash, nc or sshd, or return None if it is unknown.

    The known texts are system error messages, so they are searched for anywhere in the message.
    """
    text = message.lower()
    return next(
        (outcome for error_text, outcome in _RESULT_BY_ERROR_TEXT if error_text in text), None
    )


class Ports(Observer):
    """The TCP ports that a node can reach. Nothing is sent over them."""

    @query
    def probe(
        self, node: str, targets: Sequence[str], timeout: float, port: int | None = None
    ) -> Query[dict[str, TcpResult]]:
        """Connect to every `address/port` in parallel, or to one port of every address.

        The probe uses bash and coreutils, because nc is not installed on every node.
        """
        destination = f"$a/{port}" if port else "$a"
        command = (
            f"for a in {' '.join(targets)}; do "
            f'(r=$(timeout {timeout:g} bash -c "</dev/tcp/{destination}" 2>&1); echo "$a" $? $r) & '
            "done; wait"
        )
        result = yield HostCommand(node, command, timeout + self.cluster.limits.command)
        return parse_stdout(require_success(result), partial(parse_port_probes, addresses=targets))

    @query
    def find_closed(
        self, node: str, targets: Sequence[str], timeout: float
    ) -> Query[dict[str, TcpResult]]:
        """Try every `address/port` in parallel, and return the result of those that failed."""
        results = yield from self.probe.subquery(node, targets, timeout)
        return {
            target: results[target] for target in targets if results[target] is not TcpResult.OPEN
        }


def parse_port_probes(text: str, addresses: Sequence[str]) -> dict[str, TcpResult]:
    """Parse the output of the port probe into a TCP result for each address."""
    lines = [_PROBE_LINE.fullmatch(line.rstrip()) for line in text.splitlines() if line.strip()]
    matches = {match["address"]: match for match in lines if match}
    if not all(lines) or len(matches) != len(lines) or matches.keys() != set(addresses):
        raise ParseError("expected one line for each address")
    return {address: _parse_tcp_result(match) for address, match in matches.items()}


def _parse_tcp_result(match: re.Match[str]) -> TcpResult:
    """Classify a TCP connection attempt by its exit status and error message."""
    if match["rc"] == "0":
        return TcpResult.OPEN
    if match["rc"] == _TIMEOUT_STATUS:
        return TcpResult.TIMED_OUT
    if (tcp_result := classify_connect_error(match["text"] or "")) is None:
        raise ParseError("a connection failed with an unrecognized error")
    return tcp_result
