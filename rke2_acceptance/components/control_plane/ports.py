"""Port checks that confirm that a server's etcd and API really stopped (C.6, F6-2, F6-3)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, combine_findings
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons, parse_or_unknown
from rke2_acceptance.queries.host.tcp import TcpResult, classify_connect_error
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import ConnectionRejected, NoResponse, TcpConnected, TcpProbe
from rke2_acceptance.queries.results import ParseError, Unknown, excerpt

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node

ETCD_CLIENT_PORT = 2379
ETCD_PEER_PORT = 2380
KILL_MODE_EXPLANATION = (
    "RKE2's unit has KillMode=process: stopping it alone leaves etcd and kube-apiserver running, "
    "and `systemctl is-active` says nothing about them; `stop_method: killall` stops them"
)
_LISTENER_LINE = re.compile(r"LISTEN\s+\d+\s+\d+\s+(?P<socket>\S+:\d{1,5})\s+\S+(?:\s.*)?")


@dataclass(frozen=True, slots=True)
class PortStatus:
    """The state of one server's ports at one moment.

    Attributes:
        probes: The results of connecting from the bastion to the etcd client port and the API port.
        listeners: The sockets that listen on those ports, the etcd peer port and the supervisor
            port.
    """

    node: str
    probes: dict[int, TcpConnected | ConnectionRejected | Unknown]
    listeners: tuple[str, ...] | Unknown


class Ports(Observer):
    """Queries of the ports of control-plane nodes."""

    @query
    def for_node(self, node: Node) -> Query[PortStatus]:
        """Probe the node's etcd and API ports, if it has them, and list its listening sockets."""
        network = self.cluster.network
        ports = (ETCD_CLIENT_PORT, ETCD_PEER_PORT, network.api_port, network.supervisor_port)
        port_filter = " or ".join(f"sport = :{port}" for port in ports)
        roles = {ETCD_CLIENT_PORT: node.runs_etcd, network.api_port: node.runs_api_server}
        probes, sockets = yield (
            {port: self._probe_port(node, port) for port in roles if roles[port]},
            self.command_on(node.name, f"sudo -n ss -Hltn '( {port_filter} )'"),
        )
        return PortStatus(node.name, probes, parse_or_unknown(sockets, parse_listeners))

    def _probe_port(
        self, node: Node, port: int
    ) -> Query[TcpConnected | ConnectionRejected | Unknown]:
        """Test whether a node's TCP port accepts or refuses a connection."""
        result = yield TcpProbe(str(node.address), port, self.cluster.limits.connect)
        if isinstance(result, TcpConnected | ConnectionRejected):
            return result
        finding = _build_port_finding(
            node.name, f"port {port} neither accepts nor refuses a connection"
        )
        return Unknown(result.reason if isinstance(result, NoResponse) else finding)


def describe_server_roles(node: Node) -> tuple[str, str]:
    """Return what a server runs, such as `etcd`, and the ports of that, such as `2379`."""
    if not node.runs_api_server:
        return "etcd", str(ETCD_CLIENT_PORT)
    if not node.runs_etcd:
        return "the API server", "6443"
    return "etcd and the API server", f"{ETCD_CLIENT_PORT} and 6443"


def parse_listeners(text: str) -> tuple[str, ...]:
    """Parse `ss -Hltn` into `address:port` strings. Empty output means that nothing listens."""
    lines = [_LISTENER_LINE.fullmatch(line.strip()) for line in text.splitlines() if line.strip()]
    if not all(lines):
        raise ParseError("a line is not a listening TCP socket")
    return tuple(line["socket"] for line in lines if line)


def check_server_ports_open(ports: PortStatus) -> Findings:
    """Return a finding for each etcd or API port that rejects a connection from the bastion.

    A refused connection during the drill proves something only if the port was open before.
    """
    findings = [
        _build_port_finding(ports.node, f"port {port} is closed", excerpt(probe.reason))
        for port, probe in ports.probes.items()
        if isinstance(probe, ConnectionRejected)
    ]
    return combine_findings(findings, list_unknown_reasons(*ports.probes.values()))


def check_server_ports_closed(ports: PortStatus) -> Findings:
    """Return a finding for each server port that accepts connections or is still listening.

    While a port is open, the drill's measurements do not show an outage.
    """
    findings, unknown = [], list_unknown_reasons(*ports.probes.values(), ports.listeners)
    for port, probe in ports.probes.items():
        if isinstance(probe, TcpConnected):
            findings.append(
                _build_port_finding(
                    ports.node, f"port {port} still accepts connections", KILL_MODE_EXPLANATION
                )
            )
        elif (
            isinstance(probe, ConnectionRejected)
            and classify_connect_error(probe.reason) is not TcpResult.REFUSED
        ):
            observed = f"port {port} is unreachable: more than the server may be down"
            detail = f"{excerpt(probe.reason)} is not a refusal by the node itself"
            unknown.append(_build_port_finding(ports.node, observed, detail))
    if isinstance(ports.listeners, tuple) and (sockets := ", ".join(ports.listeners)):
        findings.append(
            _build_port_finding(
                ports.node,
                "RKE2's ports are still listening",
                excerpt(sockets),
                KILL_MODE_EXPLANATION,
            )
        )
    return combine_findings(findings, unknown)


def _build_port_finding(node: str, observed: str, *details: str) -> Finding:
    """Return a finding about a node's port, with a hint to list its listening sockets."""
    return Finding(
        observed, where=node, details=details, hint=Diagnose(f"on {node}: sudo ss -ltnp")
    )
