"""The query for the clock skew between a host and the workstation."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.queries.clock import CLOCK_COMMAND, Skew, parse_skew
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError, parse_stdout, require_success

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Result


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
