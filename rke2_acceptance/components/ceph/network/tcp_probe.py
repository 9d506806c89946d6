"""The Ceph monitors' ports are open to every node (F1.3300, F1.6789): by nc, else by bash."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import list_node_monitor_pairs
from rke2_acceptance.components.ceph.problems import (
    Problems,
    build_inconclusive_error,
    collect_node_monitor_findings,
)
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.tcp import TcpResult, classify_connect_error
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.queries.results import Unknown, require_executed, value_or_unknown

if TYPE_CHECKING:
    from collections.abc import Sequence
    from ipaddress import IPv4Address

    from rke2_acceptance.inventory.cluster import Cluster

# Each variant of nc says it differently, on stderr; busybox's cannot at all.
_NC_SUCCESS_PATTERNS: Final = (
    re.compile(r"Connection to \S+(?: \(\S+\))? \d+ port \[tcp/[^\]]*\] succeeded!"),
    re.compile(r"Ncat: Connected to \S+\."),
    re.compile(r"(?:\(UNKNOWN\)|\S+) \[\S+\] \d+ \([^)]*\) open"),
)
_TOOL_MISSING_STATUSES: Final = {126, 127}
_TIMEOUT_STATUS: Final = 124


class PortProbe(NamedTuple):
    """What one node met at one port of one monitor, and by which tool."""

    node: str
    monitor: str
    port: int
    tool: str
    result: TcpResult | Unknown


class TcpProbes(Observer):
    """Whether the monitors' ports are open to the nodes."""

    @query
    def msgr2(self) -> Query[tuple[PortProbe, ...]]:
        """From each node to each monitor's port 3300."""
        return tuple(
            (
                yield [
                    self._probe_port(*pair, 3300) for pair in list_node_monitor_pairs(self.cluster)
                ]
            )
        )

    @query
    def msgr1(self) -> Query[tuple[PortProbe, ...]]:
        """From each node to each monitor's port 6789."""
        return tuple(
            (
                yield [
                    self._probe_port(*pair, 6789) for pair in list_node_monitor_pairs(self.cluster)
                ]
            )
        )

    def _probe_port(self, node: str, monitor: IPv4Address, port: int) -> Query[PortProbe]:
        wait = self.cluster.limits.ceph_port
        limit = wait + self.cluster.limits.command
        nc = yield HostCommand(node, f"nc -vz -w {wait:g} {monitor} {port}", limit)
        if (
            met := self.or_placeholder(
                lambda: value_or_unknown(lambda: _read_nc_result(nc)), placeholder=None
            )
        ) is not None:
            return PortProbe(node, str(monitor), port, "nc", met)
        attempt = f"bash -c 'echo > /dev/tcp/{monitor}/{port}'"
        bash = yield HostCommand(node, f"timeout {wait:g} {attempt} && echo OK", limit)
        return PortProbe(
            node,
            str(monitor),
            port,
            "/dev/tcp",
            value_or_unknown(lambda: _read_bash_result(require_executed(bash))),
        )


def _read_nc_result(result: Result) -> TcpResult | None:
    # That nc is missing leaves nothing undecided: bash is tried next.
    output = result if isinstance(result, CommandResult) else require_executed(result)
    return parse_nc_probe(output.rc, output.stderr_text)


def _read_bash_result(output: CommandResult) -> TcpResult:
    if (met := parse_bash_probe(output.rc, output.text, output.stderr_text)) is None:
        raise build_inconclusive_error(output, "neither nc nor bash tells whether the port is open")
    return met


def parse_nc_probe(rc: int, stderr: str) -> TcpResult | None:
    """What nc says it met; None if this one cannot tell: busybox's, or none at all."""
    if rc == 0:
        lines = [line.strip() for line in stderr.splitlines()]
        return (
            TcpResult.OPEN
            if any(form.fullmatch(each) for form in _NC_SUCCESS_PATTERNS for each in lines)
            else None
        )
    return None if rc in _TOOL_MISSING_STATUSES else classify_connect_error(stderr)


def parse_bash_probe(rc: int, stdout: str, stderr: str) -> TcpResult | None:
    """What bash met at `/dev/tcp`; None if it does not say."""
    if rc == 0:
        return TcpResult.OPEN if stdout.strip() == "OK" else None
    return TcpResult.TIMED_OUT if rc == _TIMEOUT_STATUS else classify_connect_error(stderr)


def check_monitor_ports_open(probes: Sequence[PortProbe], cluster: Cluster) -> Findings:
    """Each monitor's port accepts connections from each node."""
    return collect_node_monitor_findings(
        [(each.node, each.monitor, _check_port_open(each)) for each in probes], cluster
    )


def _check_port_open(probe: PortProbe) -> Problems:
    if isinstance(probe.result, Unknown):
        yield probe.result
    elif probe.result is not TcpResult.OPEN:
        seen = (
            f"{probe.node} to {probe.monitor} port {probe.port}: {probe.result} (by {probe.tool})"
        )
        yield Finding(seen, expected="must be open")
