"""Tests from a node whether TCP ports accept connections. Nothing is sent over them."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.cilium.lan import parse_port_probes
from rke2_acceptance.queries.host.tcp import TcpResult
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Sequence


class Ports(Observer):
    """The TCP ports that a node can reach."""

    @query
    def find_closed(
        self, node: str, targets: Sequence[str], timeout: float
    ) -> Query[dict[str, TcpResult]]:
        """Try every `address/port` in parallel, and return the result of those that failed."""
        command = (
            f"for a in {' '.join(targets)}; do "
            f'(r=$(timeout {timeout:g} bash -c "</dev/tcp/$a" 2>&1); echo "$a" $? $r) & '
            "done; wait"
        )
        output = yield HostCommand(node, command, timeout + self.cluster.limits.command)
        results = parse_stdout(
            require_success(output), partial(parse_port_probes, addresses=targets)
        )
        return {
            target: results[target] for target in targets if results[target] is not TcpResult.OPEN
        }
