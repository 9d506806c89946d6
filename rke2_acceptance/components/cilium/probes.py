"""Reads the results of an agent's own last probes of all nodes, which can be minutes old."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import ParseError, require_unique
from rke2_acceptance.common.messages.times import parse_time
from rke2_acceptance.components.cilium.agents import Agent, query_agent_output
from rke2_acceptance.components.cilium.tunnel import TunnelTest

PROBES_COMMAND: Final = ("cilium-health", "status", "-o", "json")
_PROBE_PROTOCOLS: Final = ("icmp", "http")
_ZERO_TIME_PREFIX: Final = "0001-"


class CiliumProbes(Observer):
    """Queries for the results of Cilium's health checking."""

    @query
    def of_agent(self, agent: Agent) -> Query[AgentHealth]:
        """Return the agent's last probes. In its first minute, it lists no nodes."""
        return (
            yield from query_agent_output(self.cluster, agent, PROBES_COMMAND, parse_agent_health)
        )


def select_fresh_probes(
    health: AgentHealth, addresses: Mapping[str, str], ready_since: Mapping[str, datetime]
) -> TunnelTest:
    """Return the agent's HTTP probes of other nodes that are newer than those nodes' agents."""
    source = health.local_node
    fresh = {
        (source, node): dict(probe.failed)
        for node, probe in health.nodes.items()
        if node != source and addresses.get(node)
        if probe.probed_at and probe.probed_at > ready_since[node]
    }
    # Go's error begins with the URL, and ends with the reason.
    errors = {path: failed.get("http", "").rpartition('": ')[2] for path, failed in fresh.items()}
    pinged = [path for path, failed in fresh.items() if "icmp" not in failed]
    return TunnelTest(addresses, errors, pinged)


@dataclass(frozen=True, slots=True)
class EndpointProbe:
    """The results of an agent's latest probes of one node's health endpoint.

    Attributes:
        address: The endpoint's address. It is empty if endpoint health checking is off.
        failed: Each protocol (`icmp`, `http`) whose probe failed, with the error.
        probed_at: The time of the older probe by the agent's clock, or None if one has not run.
    """

    address: str
    failed: tuple[tuple[str, str], ...] = ()
    probed_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class AgentHealth:
    """The node that an agent reports as its own, and its probes of all nodes including that one.

    Attributes:
        host_failures: The error of each protocol that does not reach a node's own addresses.
    """

    local_node: str
    nodes: dict[str, EndpointProbe]
    host_failures: dict[str, dict[str, str]] = field(default_factory=dict)


class _HealthReport(JsonModel, frozen=True):
    local: json_models.JsonObject
    nodes: list[json_models.JsonObject] | None = None


class _Probe(JsonModel, frozen=True):
    status: str = ""
    last_probed: str = ""


def parse_agent_health(text: str) -> AgentHealth:
    """Parse the output of `cilium-health status -o json`."""
    report = as_json(_HealthReport)(text)
    nodes = require_unique(report.nodes or [], "a node", _parse_node_name)
    host_failures = {_parse_node_name(node): _parse_host_failures(node) for node in nodes}
    return AgentHealth(
        _parse_node_name(report.local),
        {_parse_node_name(node): _parse_endpoint_probe(node) for node in nodes},
        {name: failures for name, failures in host_failures.items() if failures},
    )


def _parse_node_name(row: json_models.JsonObject) -> str:
    """Return the node's name without the cluster prefix, as in `wetopi/rke-cp01`."""
    if name := json_models.require_text(row.get("name"), "a node's name").rpartition("/")[2]:
        return name
    raise ParseError("a node has no name")


def _parse_endpoint_probe(row: json_models.JsonObject) -> EndpointProbe:
    """Parse the results of Cilium's probes of one node's health endpoint."""
    path = _get_object(_get_object(row, "health-endpoint"), "primary-address")
    failed, times = [], []
    for protocol in _PROBE_PROTOCOLS:
        probe = convert_json(_get_object(path, protocol), _Probe)
        never_probed = probe.last_probed.startswith(_ZERO_TIME_PREFIX)
        if probe.status:
            failed.append((protocol, probe.status))
        if probe.last_probed and not never_probed:
            if (time := parse_time(probe.last_probed)) is None:
                raise ParseError("lastProbed is not a time")
            times.append(time)
    probed_at = min(times) if len(times) == len(_PROBE_PROTOCOLS) else None
    return EndpointProbe(convert_json(path.get("ip", ""), str), tuple(failed), probed_at)


def _parse_host_failures(row: json_models.JsonObject) -> dict[str, str]:
    """Return the error of each protocol whose probe of one of the node's own addresses failed."""
    host = _get_object(row, "host")
    secondary = convert_json(host.get("secondary-addresses") or [], list[json_models.JsonObject])
    failures: dict[str, str] = {}
    for path in (_get_object(host, "primary-address"), *secondary):
        for protocol in _PROBE_PROTOCOLS:
            if status := convert_json(_get_object(path, protocol), _Probe).status:
                failures.setdefault(protocol, status)
    return failures


def _get_object(parent: json_models.JsonObject, key: str) -> json_models.JsonObject:
    """Return a nested JSON object, or an empty one if the field is null or missing."""
    value = parent.get(key)
    return {} if value is None else json_models.require_object(value, key)
