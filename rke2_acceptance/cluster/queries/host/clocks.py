"""Measures the clock skew between a host and the workstation."""

import re
from dataclasses import dataclass

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout, require_success
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Result

CLOCK_COMMAND = "date -u +%s.%N"
"""The command whose output `parse_skew` parses."""

_EPOCH = re.compile(rb"\s*(\d{9,11}(?:\.\d{1,9})?)\s*")


@dataclass(frozen=True, slots=True)
class Skew:
    """The offset of a host's clock from the workstation's clock.

    The offset is measured against the midpoint of the command's round trip.

    Attributes:
        ahead: The number of seconds by which the host's clock is ahead.
        within: The measurement uncertainty in seconds, which is half of the round-trip time.
    """

    ahead: float
    within: float

    def exceeds(self, limit: float) -> bool:
        """Return whether the skew exceeds `limit` seconds even after allowing for uncertainty."""
        return abs(self.ahead) - self.within > limit


def parse_skew(result: Result) -> Skew | None:
    """Return the skew from the result of `CLOCK_COMMAND`, or None if it has no timestamp."""
    if not isinstance(result, CommandResult) or result.rc != 0:
        return None
    epoch = _EPOCH.fullmatch(result.stdout)
    if epoch is None:
        return None
    half_round_trip = result.seconds / 2
    return Skew(float(epoch[1]) - (result.at.timestamp() + half_round_trip), half_round_trip)


def build_clock_request(cluster: Cluster, host: str) -> HostCommand:
    """Return the request that reads the current time of a host."""
    return HostCommand(host, CLOCK_COMMAND, cluster.limits.command)


def read_clock_skew(result: Result) -> Skew:
    """Return the clock skew from the result of `build_clock_request`."""

    def skew(_text: str) -> Skew:
        measured = parse_skew(result)
        if measured is None:
            raise ParseError("not a timestamp")
        return measured

    return parse_stdout(require_success(result), skew)
