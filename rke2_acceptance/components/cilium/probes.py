"""Reads the results of an agent's own last probes of all nodes, which can be minutes old."""

from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import ParseError, require_unique
from rke2_acceptance.components.cilium.agents import Agent, query_agent_output

_COMMAND: Final = ("cilium-health", "status", "-o", "json")
_PROBE_PROTOCOLS: Final = ("icmp", "http")


class CiliumProbes(Observer):
    """Queries for the results of Cilium's health checking."""

    @query
    def of_agent(self, agent: Agent) -> Query[AgentHealth]:
        """Return the agent's last probes. In its first minute, it lists no nodes."""
        return (yield from query_agent_output(self.cluster, agent, _COMMAND, parse_agent_health))


@dataclass(frozen=True, slots=True)
class AgentHealth:
    """The node that an agent reports as its own, and its failed probes of the nodes' addresses.

    Attributes:
        host_failures: The error of each protocol that does not reach a node, by the node's name.
    """

    local_node: str
    host_failures: dict[str, dict[str, str]]


class _HealthReport(JsonModel, frozen=True):
    local: json_models.JsonObject
    nodes: list[json_models.JsonObject] | None = None


class _Probe(JsonModel, frozen=True):
    status: str = ""


def parse_agent_health(text: str) -> AgentHealth:
    """Parse the output of `cilium-health status -o json`."""
    report = as_json(_HealthReport)(text)
    nodes = require_unique(report.nodes or [], "a node", _parse_node_name)
    host_failures = {_parse_node_name(node): _parse_host_failures(node) for node in nodes}
    return AgentHealth(
        _parse_node_name(report.local),
        {name: failures for name, failures in host_failures.items() if failures},
    )


def _parse_node_name(row: json_models.JsonObject) -> str:
    """Return the node's name without the cluster prefix, as in `wetopi/rke-cp01`."""
    if name := json_models.require_text(row.get("name"), "a node's name").rpartition("/")[2]:
        return name
    raise ParseError("a node has no name")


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
