"""A ping from the bastion loses nothing (B.4)."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand, Request, Result
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    stderr_reason,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

_STATISTICS_LINE = re.compile(
    r"(?P<sent>\d{1,9}) packets transmitted, (?P<received>\d{1,9}) received"
    r"(?:, \+(?P<duplicates>\d{1,9}) duplicates)?(?:, \+\d{1,9} corrupted)?"
    r"(?:, \+(?P<errors>\d{1,9}) errors)?"
    r", (?P<loss>\d{1,3}(?:\.\d{1,9})?)% packet loss, time \d{1,9}ms"
)
# The last is what a black hole answers.
_NO_ROUTE_MESSAGES = ("unreachable", "No route to host", "connect: Invalid argument")


@dataclass(frozen=True, slots=True)
class PingResult:
    """One run of `ping`."""

    target: str
    rc: int  # 0 if anything came back, also with partial loss
    sent: int
    received: int
    loss: str  # percent, as ping prints it
    duplicates: int = 0
    errors: int = 0
    no_route: str = ""  # what it said when it had none, and sent nothing
    output: str = field(default="", repr=False, compare=False)  # all it said, on either stream


class Network(Observer):
    """The network as the bastion meets it."""

    @query
    def ping_vip(self) -> Query[PingResult]:
        """Three echo requests to the VIP."""
        cluster, vip = self.cluster, str(self.cluster.network.vip)
        request = HostCommand(cluster.bastion.name, f"ping -c 3 -W 2 {vip}", cluster.limits.ping)
        return read_ping_result({request: (yield request)}, request, vip)


def parse_ping_statistics(text: str) -> re.Match[str]:
    """The statistics line of iputils' ping."""
    found = [match for line in text.splitlines() if (match := _STATISTICS_LINE.fullmatch(line))]
    if len(found) != 1:
        raise ParseError(f"{len(found)} statistics lines")
    return found[0]


def read_ping_result(
    results: Mapping[Request, Result], request: HostCommand, target: str
) -> PingResult:
    """Read the answer to a `ping` of that target: statistics, or "unreachable"."""
    output = require_executed(results[request])
    told = any(text in output.stderr_text for text in _NO_ROUTE_MESSAGES)
    if output.rc == 2 and told and not output.stdout.strip():
        return PingResult(target, 2, 0, 0, "100", no_route=stderr_reason(output))
    if output.rc not in {0, 1}:
        raise unexpected_result_error(output, f"ping cannot try {target}")
    sent, back, twice, errors, loss = parse_stdout(output, parse_ping_statistics).groups("0")
    said = f"{output.text}\n{output.stderr_text}"
    return PingResult(
        target, output.rc, int(sent), int(back), loss, int(twice), int(errors), "", said
    )


def check_no_packet_loss(ping: PingResult, packet_count: int = 3) -> Findings:
    """As many packets received as sent, the expected number, 0 % loss, rc 0."""
    counts = f"{ping.sent} sent, {ping.received} received, {ping.loss}% loss, rc {ping.rc}"
    look = f"on the bastion: ip route get {ping.target}; ip neigh show {ping.target}"
    found = partial(Finding, details=[ping.no_route or counts], hint=look)
    if ping.no_route:
        return (found(f"the bastion has no route to {ping.target}"),)
    if ping.received < ping.sent or ping.sent != packet_count:
        seen = f"{ping.target} answers {ping.received} of {ping.sent} pings"
        return (found(seen, expected=f"must be {packet_count} of {packet_count}"),)
    if ping.rc != 0 or float(ping.loss) != 0 or ping.received > ping.sent:
        raise InconclusiveError(found(f"ping {ping.target} contradicts itself"))
    return ()
