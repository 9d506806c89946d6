"""Checks that pings from the bastion to the VIP have no packet loss (gate B.4)."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.cluster.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand, Request, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    stderr_reason,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError

_STATISTICS_LINE = re.compile(
    r"(?P<sent>\d{1,9}) packets transmitted, (?P<received>\d{1,9}) received"
    r"(?:, \+(?P<duplicates>\d{1,9}) duplicates)?(?:, \+\d{1,9} corrupted)?"
    r"(?:, \+(?P<errors>\d{1,9}) errors)?"
    r", (?P<loss>\d{1,3}(?:\.\d{1,9})?)% packet loss, time \d{1,9}ms"
)
# A blackhole route produces the last of these messages.
_NO_ROUTE_MESSAGES = ("unreachable", "No route to host", "connect: Invalid argument")


@dataclass(frozen=True, slots=True)
class PingResult:
    """The outcome of one `ping` command."""

    target: str
    rc: int  # This is 0 if any reply arrived, even with partial loss.
    sent: int
    received: int
    loss: str  # The percentage, as ping prints it.
    duplicates: int = 0
    errors: int = 0
    no_route: str = ""  # The error if ping had no route and sent nothing.
    output: str = field(default="", repr=False, compare=False)  # Both stdout and stderr.
    origin: str = "the bastion"


class Network(Observer):
    """Queries of the network from the bastion."""

    @query
    def ping_vip(self) -> Query[PingResult]:
        """Send three ICMP echo requests from the admin host to the VIP, and return the outcome."""
        cluster, vip = self.cluster, str(self.cluster.network.vip)
        request = HostCommand(cluster.admin_host, f"ping -c 3 -W 2 {vip}", cluster.limits.ping)
        result = read_ping_result({request: (yield request)}, request, vip)
        return result if cluster.bastion else replace(result, origin=cluster.admin_host)


def parse_ping_statistics(text: str) -> re.Match[str]:
    """Return the match for the single statistics line in the output of iputils' ping."""
    matches = [match for line in text.splitlines() if (match := _STATISTICS_LINE.fullmatch(line))]
    if len(matches) != 1:
        raise ParseError(f"{len(matches)} statistics lines")
    return matches[0]


def read_ping_result(
    results: Mapping[Request, Result], request: HostCommand, target: str
) -> PingResult:
    """Interpret the result of pinging the target: its statistics, or that there is no route."""
    output = require_executed(results[request])
    has_no_route = any(text in output.stderr_text for text in _NO_ROUTE_MESSAGES)
    if output.rc == 2 and has_no_route and not output.stdout.strip():
        return PingResult(target, 2, 0, 0, "100", no_route=stderr_reason(output))
    if output.rc not in {0, 1}:
        raise unexpected_result_error(output, f"ping could not send to {target}")
    sent, received, duplicates, errors, loss = parse_stdout(output, parse_ping_statistics).groups(
        "0"
    )
    full_output = f"{output.text}\n{output.stderr_text}"
    return PingResult(
        target,
        output.rc,
        int(sent),
        int(received),
        loss,
        int(duplicates),
        int(errors),
        "",
        full_output,
    )


def check_no_packet_loss(ping: PingResult, packet_count: int = 3) -> Findings:
    """Return a finding unless `packet_count` packets were sent and all were answered.

    Raise `InconclusiveError` if the exit status or the loss percentage contradicts the counts.
    """
    counts = f"{ping.sent} sent, {ping.received} received, {ping.loss}% loss, rc {ping.rc}"
    hint = f"on {ping.origin}: ip route get {ping.target}; ip neigh show {ping.target}"
    build_finding = partial(Finding, details=[ping.no_route or counts], hint=Diagnose(hint))
    if ping.no_route:
        return (build_finding(f"{ping.origin} has no route to {ping.target}"),)
    if ping.received < ping.sent or ping.sent != packet_count:
        observed = f"{ping.target} answers {ping.received} of {ping.sent} pings"
        return (
            build_finding(
                observed, expected=f"expected {packet_count} of {packet_count}", may_be_effect=True
            ),
        )
    if ping.rc != 0 or float(ping.loss) != 0 or ping.received > ping.sent:
        raise InconclusiveError(build_finding(f"the output of ping {ping.target} is inconsistent"))
    return ()
