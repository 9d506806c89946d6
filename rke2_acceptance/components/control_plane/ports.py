"""A stop really took a control plane's etcd and API away, say its ports (C.6, F6-2, F6-3)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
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
    "and `systemctl is-active` says nothing about them; `stop_method: killall` takes them away"
)
_LISTENER_LINE = re.compile(r"LISTEN\s+\d+\s+\d+\s+(?P<socket>\S+:\d{1,5})\s+\S+(?:\s.*)?")


@dataclass(frozen=True, slots=True)
class PortStatus:
    """A control plane's ports at one moment."""

    node: str
    probes: dict[
        int, TcpConnected | ConnectionRejected | Unknown
    ]  # etcd's and the API's, from the bastion
    listeners: tuple[str, ...] | Unknown  # on those, etcd's peer port and the supervisor's


class Ports(Observer):
    """The ports of control planes."""

    @query
    def for_node(self, node: Node) -> Query[PortStatus]:
        """The ports of etcd and the API of that control plane, from the bastion and on the node."""
        network = self.cluster.network
        ports = (ETCD_CLIENT_PORT, ETCD_PEER_PORT, network.api_port, network.supervisor_port)
        chosen = " or ".join(f"sport = :{port}" for port in ports)
        probes, sockets = yield (
            {port: self._probe_port(node, port) for port in (ETCD_CLIENT_PORT, network.api_port)},
            self.command_on(node.name, f"sudo -n ss -Hltn '( {chosen} )'"),
        )
        return PortStatus(node.name, probes, parse_or_unknown(sockets, parse_listeners))

    def _probe_port(
        self, node: Node, port: int
    ) -> Query[TcpConnected | ConnectionRejected | Unknown]:
        answer = yield TcpProbe(str(node.address), port, self.cluster.limits.connect)
        if isinstance(answer, TcpConnected | ConnectionRejected):
            return answer
        odd = _build_port_finding(
            node.name, f"port {port} neither accepts nor refuses a connection"
        )
        return Unknown(answer.reason if isinstance(answer, NoResponse) else odd)


def parse_listeners(text: str) -> tuple[str, ...]:
    """`address:port` of each line of `ss -Hltn`; nothing is an answer: nobody listens."""
    lines = [_LISTENER_LINE.fullmatch(line.strip()) for line in text.splitlines() if line.strip()]
    if not all(lines):
        raise ParseError("a line is not a listening TCP socket")
    return tuple(line["socket"] for line in lines if line)


def check_server_ports_open(ports: PortStatus) -> Findings:
    """Both ports accept connections from the bastion: only then a later refusal proves anything."""
    found = [
        _build_port_finding(ports.node, f"port {port} is closed", excerpt(probe.reason))
        for port, probe in ports.probes.items()
        if isinstance(probe, ConnectionRejected)
    ]
    return combine_findings(found, list_unknown_reasons(*ports.probes.values()))


def check_server_ports_closed(ports: PortStatus) -> Findings:
    """Both ports refuse, and nothing listens any more; else what was measured shows no outage."""
    found, unknown = [], list_unknown_reasons(*ports.probes.values(), ports.listeners)
    for port, probe in ports.probes.items():
        if isinstance(probe, TcpConnected):
            found.append(
                _build_port_finding(
                    ports.node, f"port {port} still accepts connections", KILL_MODE_EXPLANATION
                )
            )
        elif (
            isinstance(probe, ConnectionRejected)
            and classify_connect_error(probe.reason) is not TcpResult.REFUSED
        ):
            seen = f"port {port} cannot be reached: more may be gone than was stopped"
            why = f"{excerpt(probe.reason)} is not a refusal by the node itself"
            unknown.append(_build_port_finding(ports.node, seen, why))
    if isinstance(ports.listeners, tuple) and (sockets := ", ".join(ports.listeners)):
        found.append(
            _build_port_finding(
                ports.node, "RKE2's ports still listen", excerpt(sockets), KILL_MODE_EXPLANATION
            )
        )
    return combine_findings(found, unknown)


def _build_port_finding(node: str, observed: str, *details: str) -> Finding:
    return Finding(observed, where=node, details=details, hint=f"on {node}: sudo ss -ltnp")
