"""Whether Hubble sees every node, and real flows (gates D2.hubble and D2.flows)."""

from __future__ import annotations

import re
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.agents import AGENT_LOGS, SHOW_CILIUM_CONFIG
from rke2_acceptance.components.cilium.traffic.flows import Flow, Flows, ProtoCount, parse_flows
from rke2_acceptance.components.cilium.traffic.hubble_relay import run_hubble
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.findings import Finding, Findings, Wait
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import ParseError, excerpt, parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.inventory.cluster import Cluster, Limits
    from rke2_acceptance.queries.kube.nodes import NodeList

_NANOSECONDS_PER_SECOND: Final = 1_000_000_000
_UNHEALTHY = re.compile(r"(?:Error: )?not healthy", re.MULTILINE)
_RELAY_LOGS = "kubectl -n kube-system logs -l k8s-app=hubble-relay"
_MAX_EXAMPLE_FLOWS = 5


class Hubble(Observer):
    """Hubble, asked through hubble-relay."""

    @query
    def status(self) -> Query[HubbleStatus]:
        """What the relay says of itself, with rc 0 whether nodes are unavailable or not."""
        output = yield run_hubble(self.cluster, "status -o json")
        if output.rc and _UNHEALTHY.fullmatch(output.stderr_text.rpartition("\n")[2]):
            return HubbleStatus(healthy=False)
        return parse_stdout(require_success(output), parse_hubble_status)

    @query
    def recent_flows(self) -> Query[Flows]:
        """The newest flows of each node, not older than the runbook's five minutes."""
        limits = self.cluster.limits
        return self._observe(limits.hubble_since, f"--last {limits.hubble_last}")

    @query
    def namespace_flows(self, namespace: str, seconds: float) -> Query[Flows]:
        """All flows from or to a namespace in the last so many seconds."""
        return self._observe(seconds, f"--namespace {namespace}")

    def _observe(self, seconds: float, filters: str) -> Query[Flows]:
        output = yield run_hubble(self.cluster, f"observe --since {seconds:g}s {filters} -o jsonpb")
        return parse_stdout(
            require_success(output), lambda text: parse_flows(text, output.stderr_text)
        )


@dataclass(frozen=True, slots=True)
class HubbleStatus:
    """What the relay says of itself.

    Attributes:
        healthy: False if it answered that it does not serve; then nothing else is known.
        flows: held in the ring buffers of all connected nodes, of at most `max_flows`.
        seen_flows: flows seen since the agents started.
        uptime: seconds since the oldest of them started.
        connected: number of nodes it is connected to; None if it does not say.
        unavailable: number of nodes it knows and is not connected to.
        unavailable_names: of those, as far as it tells them.
        version: its own.
    """

    healthy: bool
    flows: int = 0
    max_flows: int = 0
    seen_flows: int = 0
    connected: int | None = None
    unavailable: int = 0
    unavailable_names: tuple[str, ...] = ()
    version: str = ""
    uptime: float = 0.0


class _StatusJson(JsonModel, frozen=True, rename="lower"):
    num_flows: ProtoCount = 0
    max_flows: ProtoCount = 0
    seen_flows: ProtoCount = 0
    num_connected_nodes: ProtoCount | None = None
    num_unavailable_nodes: ProtoCount = 0
    uptime_ns: ProtoCount = 0
    version: str = ""


def parse_hubble_status(text: str) -> HubbleStatus:
    """`hubble status -o json`."""
    answer = as_json(JsonObject)(text)
    if not {"num_flows", "max_flows", "seen_flows", "uptime_ns", "version"} & answer.keys():
        raise ParseError("there is no field of a server's status in it")
    row, names = (
        convert_json(answer, _StatusJson),
        convert_json(answer.get("unavailable_nodes") or [], list[str]),
    )
    flows = int(row.num_flows), int(row.max_flows), int(row.seen_flows)
    connected = None if row.num_connected_nodes is None else int(row.num_connected_nodes)
    nodes = connected, max(int(row.num_unavailable_nodes), len(names)), tuple(names)
    return HubbleStatus(
        True, *flows, *nodes, row.version, int(row.uptime_ns) / _NANOSECONDS_PER_SECOND
    )


def check_relay_reaches_all_nodes(status: HubbleStatus, cluster: Cluster) -> Findings:
    """The relay serves, and is connected to as many nodes as the inventory has, none missing."""
    if not status.healthy:
        return (Finding("hubble-relay says that it is not healthy", hint=_RELAY_LOGS),)
    if status.connected is None:
        seen = "what answers `hubble status` is no hubble-relay: it counts no nodes"
        raise InconclusiveError(
            Finding(seen, details=[f"version {excerpt(status.version)}"], hint=_RELAY_LOGS)
        )
    seen, wanted = f"hubble-relay is connected to {status.connected}", len(cluster.nodes)
    look = "kubectl -n kube-system get pods -l k8s-app=cilium -o wide"
    if status.unavailable:
        names = ", ".join(map(excerpt, status.unavailable_names)) or "it does not name them"
        rows = [f"{status.unavailable} unavailable: {names}", "it needs TCP 4244 to each (E.5)"]
        away = {name.rpartition("/")[2] for name in status.unavailable_names}
        where = ", ".join(node.name for node in cluster.nodes if node.name in away)
        return (Finding(f"{seen} of {wanted} nodes", where=where, details=rows, hint=look),)
    if status.connected < wanted:
        return (Finding(f"{seen} of {wanted} nodes and does not know the others", hint=look),)
    if status.connected > wanted:
        return (Finding(f"{seen} nodes, the inventory has {wanted}", hint="kubectl get nodes"),)
    return ()


def check_relay_node_count(
    status: HubbleStatus, registered: NodeList, cluster: Cluster
) -> Findings:
    """The API has as many nodes: the bastion's tools ask wherever their kubeconfig leads."""
    nodes = len(registered.nodes)
    if status.connected != len(cluster.nodes) or status.connected == nodes:
        return ()
    seen = f"hubble-relay is connected to {status.connected} nodes, the API has {nodes}"
    return (Finding(seen, hint="kubectl get nodes"),)


def check_flow_count_grows(
    initial: HubbleStatus, refresh: Callable[[], HubbleStatus], wait: Wait, limits: Limits
) -> Findings:
    """The number of flows seen grows; it may fall first: an agent that restarts begins at 0."""
    lowest, last, within = initial.seen_flows, initial, limits.hubble_growth

    def grew(status: HubbleStatus) -> bool:
        nonlocal lowest, last
        lowest, last = min(lowest, status.seen_flows), status
        return status.seen_flows > lowest

    with suppress(AssertionError):
        what = f"hubble-relay sees more than the {initial.seen_flows:,} flows it had seen"
        wait(refresh, grew, within=within, every=limits.hubble_growth_poll, description=what)
        return ()
    if last.flows and not last.seen_flows:
        seen = f"`hubble status` tells of {last.flows:,} flows held and of none seen"
        raise InconclusiveError(
            Finding(seen, details=[f"version {excerpt(last.version)}"], hint=_RELAY_LOGS)
        )
    seen = f"hubble-relay sees no more than the {lowest:,} flows it had seen, for {within:g} s"
    return (Finding(seen, hint=f"hubble observe --last 20; {AGENT_LOGS}"),)


def summarize_hubble_status(status: HubbleStatus) -> dict[str, Any]:
    """What the runbook says to look at, for the record."""
    return {
        "connected nodes": status.connected,
        "unavailable nodes": list(status.unavailable_names) or status.unavailable,
        "flows held": f"{status.flows:,} of {status.max_flows:,}",
        "flows seen": status.seen_flows,
        "uptime": f"{status.uptime / 3600:.1f} h",
        "version": status.version,
    }


def check_flows_observed(flows: Flows, registered: NodeList) -> Findings:
    """There are flows of this cluster that say who spoke with whom, and what became of it."""
    real = [flow for flow in flows.flows if flow.has_identities]
    if any(_is_from_this_cluster(flow, registered) for flow in real):
        return ()
    if real:
        foreign = f"the flows are of {excerpt(real[0].node)}, which the API does not have"
        raise InconclusiveError(
            Finding(foreign, hint="where does the bastion's kubeconfig lead (E.0)?")
        )
    if not flows.flows:
        look = f"{SHOW_CILIUM_CONFIG} | grep enable-hubble"
        return (Finding("`hubble observe` shows no flow at all", details=flows.gaps, hint=look),)
    many = f"no flow of {len(flows.flows)} has a verdict and the identity of both ends"
    return (Finding(many, details=flows.gaps, hint="kubectl get ciliumidentities"),)


def _is_from_this_cluster(flow: Flow, registered: NodeList) -> bool:
    """Whether a node of this cluster saw it; one that does not say who saw it counts, too."""
    return not flow.node or flow.node.rpartition("/")[2] in registered.names


def summarize_flows(flows: Flows) -> dict[str, Any]:
    """The flows in numbers, for the record."""
    examples = [flow for flow in flows.flows if flow.has_identities][:_MAX_EXAMPLE_FLOWS]
    return {
        "flows": len(flows.flows),
        "verdicts": dict(Counter(flow.verdict or "none" for flow in flows.flows)),
        "examples": [
            f"{flow.source} ({flow.source.identity}) -> {flow.destination} "
            f"({flow.destination.identity}) {flow.verdict}"
            for flow in examples
        ],
        # hubble 0.13 drops the relay's reports of lost events, so silence does not mean none.
        "lost events": flows.lost_events or "not reported",
        "nodes without flows": list(flows.missing_nodes),
    }
