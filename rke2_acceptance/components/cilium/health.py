"""`cilium-health status` in an agent: whether it reaches the endpoints of the other nodes.

An endpoint lives on its node's pod network, so that its answer came through the VXLAN tunnel. Its
node's own answer did not.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.cilium.agents import SHOW_CILIUM_CONFIG
from rke2_acceptance.components.pods.system_components import CILIUM_AGENT, SYSTEM_NAMESPACE
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube.pod_exec import ExecTarget, read_exec_output
from rke2_acceptance.queries.results import ParseError, excerpt, require_unique

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query

_PROBE_PROTOCOLS: Final = ("icmp", "http")
_ZERO_TIME_PREFIX: Final = "0001-"


def query_agent_health(
    cluster: Cluster, node: str, agent_pods: Sequence[str]
) -> Query[AgentHealth]:
    """What the one agent of that node tells; `agent_pods` are the pods that run there as such."""
    if len(agent_pods) != 1:
        seen = f"{node} has {len(agent_pods)} running agents of Cilium"
        raise InconclusiveError(
            Finding(seen, where=node, expected="must be 1", hint=CILIUM_AGENT.hint)
        )
    agent, limit = (
        ExecTarget(SYSTEM_NAMESPACE, agent_pods[0], "cilium-agent"),
        cluster.limits.kubectl,
    )
    ended = read_exec_output(
        (yield agent.build_request("cilium-health", "status", "-o", "json", timeout=limit))
    )
    how, rows = f"ended with rc {ended.rc}", [excerpt(ended.stderr or ended.stdout)]
    if ended.rc == 0:
        try:
            return parse_agent_health(ended.stdout)
        except ParseError as misread:
            how, rows = "cannot be read", [str(misread), f"seen {excerpt(ended.stdout)}"]
    look = f"{SHOW_CILIUM_CONFIG} | grep enable-health-checking"
    raise InconclusiveError(
        Finding(f"`cilium-health status` {how}", where=node, details=rows, hint=look)
    )


@dataclass(frozen=True, slots=True)
class EndpointProbe:
    """What became of an agent's last probes of one node's endpoint.

    Attributes:
        address: of the endpoint; empty if it has none, as when endpoint health checking is off.
        failed: by way (`icmp`, `http`), what went wrong with it.
        pending: the ways that were not tried yet, or are not told.
        probed_at: when the older of them was tried, on the agent's clock; None if one was not.
    """

    address: str
    failed: tuple[tuple[str, str], ...] = ()
    pending: tuple[str, ...] = ()
    probed_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class AgentHealth:
    """On which node an agent thinks it runs, and what it found of each node, its own too."""

    local_node: str
    nodes: dict[str, EndpointProbe]


class _HealthReport(JsonModel, frozen=True):
    local: fields.JsonObject
    nodes: list[fields.JsonObject] | None = None


class _Probe(JsonModel, frozen=True):
    status: str = ""
    last_probed: str = ""


def parse_agent_health(text: str) -> AgentHealth:
    """`cilium-health status -o json`."""
    answer = as_json(_HealthReport)(text)
    rows = require_unique(answer.nodes or [], "a node", _parse_node_name)
    return AgentHealth(
        _parse_node_name(answer.local),
        {_parse_node_name(row): _parse_endpoint_probe(row) for row in rows},
    )


def _parse_node_name(row: fields.JsonObject) -> str:
    """A node's name; a cluster that has a name of its own stands before it (`wetopi/rke-cp01`)."""
    if name := convert_json(row, kube.ObjectMeta).name.rpartition("/")[2]:
        return name
    raise ParseError("a node has no name")


def _parse_endpoint_probe(row: fields.JsonObject) -> EndpointProbe:
    path = _get_object(_get_object(row, "health-endpoint"), "primary-address")
    failed, untried, times = [], [], []
    for way in _PROBE_PROTOCOLS:
        probe = convert_json(_get_object(path, way), _Probe)
        never = probe.last_probed.startswith(_ZERO_TIME_PREFIX)
        if probe.status:
            failed.append((way, probe.status))
        elif never or not path.get(way):
            untried.append(way)
        if probe.last_probed and not never:
            times.append(_parse_probe_time(probe.last_probed))
    at = min(times) if len(times) == len(_PROBE_PROTOCOLS) else None
    return EndpointProbe(convert_json(path.get("ip", ""), str), tuple(failed), tuple(untried), at)


def _get_object(parent: fields.JsonObject, key: str) -> fields.JsonObject:
    """A part; Go writes one that is not there as null, or leaves it out."""
    value = parent.get(key)
    return {} if value is None else fields.require_object(value, key)


def _parse_probe_time(text: str) -> datetime:
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        raise ParseError("lastProbed is not a time") from None
