"""Whether the node LAN lets Cilium through: Hubble's port, and the VXLAN tunnel (gate E.5)."""

from __future__ import annotations

import re
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.agents import SHOW_CILIUM_CONFIG, list_joined_nodes
from rke2_acceptance.components.cilium.health import AgentHealth, EndpointProbe, query_agent_health
from rke2_acceptance.components.pods.placement import check_node_names_registered
from rke2_acceptance.components.pods.system_components import CILIUM_AGENT, SYSTEM_NAMESPACE
from rke2_acceptance.queries.findings import Finding, Findings, Wait, combine_findings
from rke2_acceptance.queries.host.partial_results import parse_or_unknown
from rke2_acceptance.queries.host.tcp import TcpResult, classify_connect_error
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.nodes import build_node_list_request, parse_nodes
from rke2_acceptance.queries.kube.pods import parse_pods
from rke2_acceptance.queries.query import Observer, Query, Uncached, or_unknown, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError, Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.kube.pod import Pod
    from rke2_acceptance.queries.settling import WaitPolicy

HUBBLE_PORT: Final = 4244
"""TCP: the relay asks the agents for their flows there."""
_PROBE_LINE = re.compile(
    r"(?P<address>[0-9.]{7,15}(?:/\d{1,5})?) (?P<rc>\d{1,3})(?: (?P<text>.*))?"
)
_TIMEOUT_STATUS: Final = "124"
_MAX_LISTED_NODES: Final = 6
_VXLAN_PORT: Final = 8472
_TCP_FAILURE_HINTS: Final = {
    TcpResult.REFUSED: (
        "nothing listens there: is that node's agent Ready, is `enable-hubble` true?"
    ),
    TcpResult.TIMED_OUT: "packets are dropped: look at the firewall between the two",
    TcpResult.NO_ROUTE: "there is no way to that node",
}


class CiliumLan(Observer):
    """The node LAN as Cilium needs it."""

    @query
    def connectivity(self) -> Query[LanConnectivity]:
        """What every registered node of the inventory finds of every other one."""
        cluster = self.cluster
        listed, pods = yield (
            build_node_list_request(cluster),
            objects.build_list_request(cluster, "/api/v1/pods"),
        )

        def running() -> dict[Node, list[str]]:
            nodes = list_joined_nodes(objects.parse_response(listed, parse_nodes), cluster)
            found = [
                pod
                for pod in objects.parse_response(pods, parse_pods).pods
                if _is_running_agent(pod)
            ]
            return {node: [pod.name for pod in found if pod.node == node.name] for node in nodes}

        agents = self.or_placeholder(
            running, {node: [f"<agent on {node.name}>"] for node in cluster.nodes}
        )
        asks = {
            node.name: (
                self._probe_hubble_ports(node, agents),
                or_unknown(query_agent_health(cluster, node.name, here)),
            )
            for node, here in agents.items()
        }
        told = yield Uncached(asks)
        ports = {pair: way for tried, _ in told.values() for pair, way in tried.items()}
        return LanConnectivity(ports, {name: health for name, (_, health) in told.items()})

    def _probe_hubble_ports(self, source: Node, nodes: Iterable[Node]) -> Query[HubblePortResults]:
        """All at once; bash and coreutils are on every node, nc is not."""
        if not (targets := {str(node.address): node.name for node in nodes if node is not source}):
            return {}
        limit = self.cluster.limits.connect
        command = (
            f"for a in {' '.join(targets)}; do "
            f'(r=$(timeout {limit:g} bash -c "</dev/tcp/$a/{HUBBLE_PORT}" 2>&1); echo "$a" '
            f"$? $r) & "
            "done; wait"
        )
        answer = yield HostCommand(source.name, command, limit + self.cluster.limits.command)
        parse = partial(parse_port_probes, addresses=list(targets))
        found = parse_or_unknown(answer, parse)
        return {
            (source.name, name): found if isinstance(found, Unknown) else found[address]
            for address, name in targets.items()
        }


def _is_running_agent(pod: Pod) -> bool:
    labelled = pod.namespace == SYSTEM_NAMESPACE and CILIUM_AGENT.label in pod.labels
    return labelled and pod.phase == "Running" and not pod.deleting


HubblePortResults = dict[tuple[str, str], TcpResult | Unknown]
"""TCP to Hubble's port, by the node that tried and the one it tried."""


@dataclass(frozen=True, slots=True)
class LanConnectivity:
    """What the registered nodes of the inventory, and the agent of each, find of each other."""

    ports: HubblePortResults
    agents: dict[str, AgentHealth | Unknown]

    def iter_probes(self) -> Iterator[tuple[str, str, EndpointProbe | None]]:
        """From each agent that tells to each other node; None if it does not know that one."""
        for source, target in self.ports:
            if not isinstance(health := self.agents[source], Unknown):
                yield source, target, health.nodes.get(target)


def parse_port_probes(text: str, addresses: Sequence[str]) -> dict[str, TcpResult]:
    """What the nodes at these addresses answered, by address."""
    lines = [_PROBE_LINE.fullmatch(line.rstrip()) for line in text.splitlines() if line.strip()]
    found = {match["address"]: match for match in lines if match}
    if not all(lines) or len(found) != len(lines) or found.keys() != set(addresses):
        raise ParseError("not one line for each address")
    return {address: _parse_tcp_result(match) for address, match in found.items()}


def _parse_tcp_result(match: re.Match[str]) -> TcpResult:
    if match["rc"] == "0":
        return TcpResult.OPEN
    if match["rc"] == _TIMEOUT_STATUS:
        return TcpResult.TIMED_OUT
    if (door := classify_connect_error(match["text"] or "")) is None:
        raise ParseError("a connection failed, and it does not say how")
    return door


def check_lan_allows_cilium(lan: LanConnectivity, cluster: Cluster) -> Findings:
    """Each node reaches Hubble's port, and the endpoint, of each other node."""
    return combine_findings(
        (*_check_hubble_ports_open(lan), *_check_tunnels(lan)),
        _list_inconclusive_reasons(lan, cluster),
    )


def wait_for_agent_probes(
    sample: Callable[[], LanConnectivity], wait: Wait, policy: WaitPolicy
) -> LanConnectivity:
    """What the nodes find of each other, once the agents have tried what they did not reach yet.

    An agent tries every minute or two, and tells of its last try until then; one that has just
    started has tried nothing.
    """
    last, what = sample(), "each agent reaches the endpoint of each other node"

    def again() -> bool:
        nonlocal last
        return _is_settled(last := sample())

    if not _is_settled(last):
        # What it has come to at the end is judged, whatever it is.
        with suppress(AssertionError):
            wait(
                again,
                bool,
                within=policy.within,
                every=policy.every,
                description=what,
                shared=policy.name,
            )
    return last


def _is_settled(lan: LanConnectivity) -> bool:
    """Whether another look is of no use: all is well, or what is wrong does not heal by itself."""
    return not any(_check_hubble_ports_open(lan)) and not any(
        probed is None or probed.failed or (probed.address and probed.pending)
        for _, _, probed in lan.iter_probes()
    )


def summarize_lan_connectivity(lan: LanConnectivity) -> dict[str, Any]:
    """The nodes, and how many pairs of them came to what, for the record."""
    words = ("not known" if isinstance(way, Unknown) else way.value for way in lan.ports.values())
    return {"nodes": list(lan.agents), f"TCP {HUBBLE_PORT}": dict(Counter(words))}


def _check_hubble_ports_open(lan: LanConnectivity) -> Iterator[Finding]:
    """By the node that was tried: what is wrong is mostly there."""
    met: dict[tuple[str, TcpResult], list[str]] = {}
    for (source, target), way in lan.ports.items():
        if not isinstance(way, Unknown) and way is not TcpResult.OPEN:
            met.setdefault((target, way), []).append(source)
    for (target, way), sources in met.items():
        seen = (
            f"{target}, TCP {HUBBLE_PORT} (Hubble): {way.value} from {_format_node_names(sources)}"
        )
        yield Finding(seen, where=target, hint=_TCP_FAILURE_HINTS[way])


def _check_tunnels(lan: LanConnectivity) -> Iterator[Finding]:
    failed: dict[str, dict[str, EndpointProbe]] = {}
    for source, target, probed in lan.iter_probes():
        if probed and probed.failed:
            failed.setdefault(target, {})[source] = probed
    for target, sources in failed.items():
        first = next(iter(sources.values()))
        seen = f"the tunnel does not reach {target}'s endpoint {excerpt(first.address)}"
        rows = [
            f"from {_format_node_names(list(sources))}"
            + (f" at {first.probed_at:%H:%M:%S}Z" if first.probed_at else "")
        ]
        rows += [f"{way}: {excerpt(why)}" for way, why in first.failed]
        yield Finding(
            seen, where=target, details=rows, hint=f"does UDP {_VXLAN_PORT} pass, both ways?"
        )


def _format_node_names(names: list[str]) -> str:
    rest = len(names) - _MAX_LISTED_NODES
    return ", ".join(names[:_MAX_LISTED_NODES]) + (f" and {rest} more" if rest > 0 else "")


def _list_inconclusive_reasons(lan: LanConnectivity, cluster: Cluster) -> Iterator[str]:
    if len(lan.agents) < 2:
        seen = "fewer than 2 nodes are registered: there is no way to try"
        yield Finding(seen, hint="kubectl get nodes")
    yield from check_node_names_registered(cluster.control_planes, lan.agents)
    silent = {source: way for (source, _), way in lan.ports.items() if isinstance(way, Unknown)}
    yield from (Finding(way.reason, where=source) for source, way in silent.items())
    for source, health in lan.agents.items():
        if isinstance(health, Unknown):
            yield health.reason
        elif health.local_node != source:
            seen = f"the agent takes itself for {excerpt(health.local_node)}"
            yield Finding(seen, where=source, hint="kubectl get ciliumnodes")
    for source, target, probed in lan.iter_probes():
        finding = partial(Finding, where=source, hint="wait for its next probe")
        if probed is None:
            yield finding(f"the agent does not know {target} yet")
        elif not probed.address:
            seen = f"the agent knows no endpoint of {target}: endpoint health checking is off"
            yield finding(seen, hint=f"{SHOW_CILIUM_CONFIG} | grep endpoint-health-checking")
        elif probed.pending:
            yield finding(f"the agent has not tried {' and '.join(probed.pending)} to {target} yet")
