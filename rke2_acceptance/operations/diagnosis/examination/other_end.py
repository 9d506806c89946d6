"""Reads the servers' end of a failed node's connections, where a refusal has its reason."""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, cast

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.known_causes import Log, load_known_lines
from rke2_acceptance.cluster.queries.log_lines import LogLevel
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.listeners import ETCD_PEER_PORT
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.operations.diagnosis.examination.advice import Suspicion, interpret_line
from rke2_acceptance.operations.diagnosis.examination.log_reader import build_log_requests, read_log
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_errors
from rke2_acceptance.operations.diagnosis.examination.reduction import parse_lines
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Result
lazy from rke2_acceptance.components.nodes.journal import LogEntry
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine

_RECENT_SECONDS: Final = 300
_REFUSAL: Final = re.compile(
    r"sending http\S* \d+ response to|tls handshake error from|rejected connection"
    r"|unable to verify (password|hash) for node|failed to authenticate request from"
)
_UNAVAILABLE: Final = re.compile(r"sending http\S* 50[23] response to", re.IGNORECASE)
"""A server answers like this if it cannot reach the node, or is not ready to serve it."""
_DROPPED_CONNECTION: Final = re.compile(r"dial tcp \S+:(\d+): .*(timeout|timed out|no route)")
_NO_TUNNEL: Final = "failed to find Session for client"
_HOST: Final = re.compile(r"(?:[\da-f]{0,4}:){2,7}[\da-f]{1,4}|[\w-]+(?:\.[\w-]+)*")
_CLOSED_BY_CLIENT: Final = re.compile(
    r"\beof\b|reset by peer|broken pipe|closed network conn|remote error|read tcp .*timeout"
)
"""Port probes cause these, and so does every node when it first tests the server's certificate."""


@dataclass(frozen=True, slots=True)
class OtherEnd:
    """What one server has observed of a failed node.

    Attributes:
        logs: The result of reading each of the server's logs that can have a refusal.
        is_blocked: Whether it cannot reach the node's etcd, although the node reaches it.
    """

    server: str
    logs: Mapping[Log, Result] = field(repr=False)
    is_blocked: bool


@dataclass(frozen=True, slots=True)
class Refusal:
    """A line in which a server refuses a node, or fails to reach it."""

    server: str
    line: DecisiveLine

    @property
    def may_be_effect(self) -> bool:
        """Return whether the server would also log it if the node or the server were just down."""
        text = self.line.quote.lower()
        return bool(_UNAVAILABLE.search(text)) or not _REFUSAL.search(text)

    def interpret(self) -> Suspicion:
        """Return its meaning and the first step of its repair, which disrupts neither machine."""
        if not _REFUSAL.search(self.line.quote.lower()):
            return Suspicion()
        if _NO_TUNNEL in self.line.quote:
            repair = (
                f"Check that this node reaches the supervisor's port of {self.server} at the "
                "address that the server advertises, and that no proxy drops its WebSocket."
            )
            cause = f"this node has no tunnel to {self.server}, which needs it to reach the kubelet"
            return Suspicion(cause, (Fix(repair, Effect.HARMLESS),))
        if self.may_be_effect and (dropped := _DROPPED_CONNECTION.search(self.line.quote)):
            repair = f"Open TCP {dropped[1]} from the servers to this node, and check the route."
            cause = f"{self.server} cannot connect to this node's port {dropped[1]}"
            return Suspicion(cause, (Fix(repair, Effect.HARMLESS),))
        if self.line.cause is None and self.may_be_effect:
            return Suspicion()
        if self.line.cause is None:
            return Suspicion(f"{self.server} refuses this node with the quoted error")
        suspicion = interpret_line(self.line)
        return Suspicion(f"{self.server} refuses this node: {suspicion.cause}", suspicion.fix[:1])


def query_other_end(ctx: Context, node: Node, server: Node, timeout: float) -> Query[OtherEnd]:
    """Read a server's logs and, if it is a peer in etcd, test that port in both directions."""

    def probe(source: Node, target: Node) -> Query[TcpResult]:
        targets = [f"{target.address}/{ETCD_PEER_PORT}".lower()]
        results = yield ctx.query(Ports).probe.subquery(source.name, targets, timeout)
        return cast("TcpResult", results[targets[0]])

    are_peers = node.runs_etcd and server.runs_etcd
    requests = build_log_requests(ctx.cluster, server)
    logs, outbound, inbound, _ = yield (
        {log: requests[log] for log in ([Log.JOURNAL, Log.ETCD] if are_peers else [Log.JOURNAL])},
        or_unknown(probe(node, server)) if are_peers else None,
        or_unknown(probe(server, node)) if are_peers else None,
        # This registers the secrets in the server's settings before any line is quoted.
        ctx.query(Startup).settings.subquery(server),
    )
    is_dropped = inbound is TcpResult.TIMED_OUT or inbound is TcpResult.NO_ROUTE
    return OtherEnd(server.name, logs, is_blocked=outbound is TcpResult.OPEN and is_dropped)


@without_traceback
def find_refusal(node: Node, ends: Sequence[OtherEnd]) -> Refusal | None:
    """Return the line that best shows why a server refuses the node, if one does."""
    names = [node.name, *map(str, node.ip_addresses)]
    refusals = []
    for end in ends:
        for log, result in end.logs.items():
            with suppress(InconclusiveError):
                since = result.at.timestamp() - _RECENT_SECONDS
                lines = reduce_refusals(log, read_log(log, result), names, since)
                refusals += [Refusal(end.server, line) for line in lines]
    return min(
        refusals, key=lambda refusal: (refusal.may_be_effect, refusal.line.strength), default=None
    )


def reduce_refusals(
    log: Log, entries: Sequence[LogEntry], names: Sequence[str], since: float
) -> list[DecisiveLine]:
    """Return the best of a server's recent refusals of, or other errors about, these clients."""
    client = re.compile(rf"(?<![\w.-])({'|'.join(map(re.escape, names))})(?![\w.-])")
    recent = [entry for entry in entries if entry.timestamp >= since]
    lines = [
        line
        # etcd has the client's address in a field that is not part of the line's text.
        for line in parse_lines(log, recent)
        if client.search(recent[-line.lines_from_end].text or "")
        if not _CLOSED_BY_CLIENT.search(line.key)
    ]
    responses = [line for line in lines if _REFUSAL.search(line.key)]
    # A server may log many failed requests to a node, which must not hide why it refuses that node.
    refusals = [line for line in responses if not _UNAVAILABLE.search(line.key)]
    known = load_known_lines()
    other_errors = [
        line
        for line in lines
        if log is Log.JOURNAL and line.level is LogLevel.ERROR
        if not (known.waiting.matches(line.key) or known.connection_errors.matches(line.key))
    ]
    return reduce_errors(refusals or responses or other_errors)


def list_mentioned_nodes(cluster: Cluster, texts: Iterable[str]) -> list[str]:
    """Return the names of the nodes whose name or address is in one of these texts."""
    mentioned = set(_HOST.findall(" ".join(texts)))
    return [
        node.name
        for node in cluster.nodes
        if not mentioned.isdisjoint(map(str, (node.name, node.address, *node.other_addresses)))
    ]
