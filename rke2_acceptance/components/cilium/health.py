"""Run `cilium-health status` in an agent to see which nodes' health endpoints it reaches.

A health endpoint is on its node's pod network, so a reply from it has passed through the VXLAN
tunnel. A reply from the node's own address has not.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.cilium.agents import SHOW_CILIUM_CONFIG
from rke2_acceptance.components.pods.system_components import CILIUM_AGENT, SYSTEM_NAMESPACE
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Diagnose, Finding
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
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
    """Return the health report of the node's agent.

    `agent_pods` names the agent pods that run on the node. There must be exactly one.
    """
    if len(agent_pods) != 1:
        message = f"{node} has {len(agent_pods)} running Cilium agents"
        raise InconclusiveError(
            Finding(message, where=node, expected="expected 1", hint=CILIUM_AGENT.hint)
        )
    agent, timeout = (
        ExecTarget(SYSTEM_NAMESPACE, agent_pods[0], "cilium-agent"),
        cluster.limits.kubectl,
    )
    output = read_exec_output(
        (yield agent.build_request("cilium-health", "status", "-o", "json", timeout=timeout))
    )
    problem, details = f"exited with status {output.rc}", [excerpt(output.stderr or output.stdout)]
    if output.rc == 0:
        try:
            return parse_agent_health(output.stdout)
        except ParseError as error:
            problem, details = (
                "printed output that cannot be parsed",
                [str(error), f"output: {excerpt(output.stdout)}"],
            )
    hint = f"{SHOW_CILIUM_CONFIG} | grep enable-health-checking"
    raise InconclusiveError(
        Finding(
            f"`cilium-health status` {problem}", where=node, details=details, hint=Diagnose(hint)
        )
    )


@dataclass(frozen=True, slots=True)
class EndpointProbe:
    """The results of an agent's latest probes of one node's health endpoint.

    Attributes:
        address: The endpoint's address. It is empty if endpoint health checking is off.
        failed: Each protocol (`icmp`, `http`) whose probe failed, with the error.
        pending: The protocols that have not been probed yet or are not reported.
        probed_at: The time of the older probe by the agent's clock, or None if one has not run.
    """

    address: str
    failed: tuple[tuple[str, str], ...] = ()
    pending: tuple[str, ...] = ()
    probed_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class AgentHealth:
    """The node that an agent reports as its own, and its probes of all nodes including that one."""

    local_node: str
    nodes: dict[str, EndpointProbe]


class _HealthReport(JsonModel, frozen=True):
    local: fields.JsonObject
    nodes: list[fields.JsonObject] | None = None


class _Probe(JsonModel, frozen=True):
    status: str = ""
    last_probed: str = ""


def parse_agent_health(text: str) -> AgentHealth:
    """Parse the output of `cilium-health status -o json`."""
    report = as_json(_HealthReport)(text)
    nodes = require_unique(report.nodes or [], "a node", _parse_node_name)
    return AgentHealth(
        _parse_node_name(report.local),
        {_parse_node_name(node): _parse_endpoint_probe(node) for node in nodes},
    )


def _parse_node_name(row: fields.JsonObject) -> str:
    """Return the node's name without the cluster prefix, as in `wetopi/rke-cp01`."""
    if name := fields.require_text(row.get("name"), "a node's name").rpartition("/")[2]:
        return name
    raise ParseError("a node has no name")


def _parse_endpoint_probe(row: fields.JsonObject) -> EndpointProbe:
    """Parse the results of Cilium's probes of one node's health endpoint."""
    path = _get_object(_get_object(row, "health-endpoint"), "primary-address")
    failed, pending, times = [], [], []
    for protocol in _PROBE_PROTOCOLS:
        probe = convert_json(_get_object(path, protocol), _Probe)
        never_probed = probe.last_probed.startswith(_ZERO_TIME_PREFIX)
        if probe.status:
            failed.append((protocol, probe.status))
        elif never_probed or not path.get(protocol):
            pending.append(protocol)
        if probe.last_probed and not never_probed:
            times.append(_parse_probe_time(probe.last_probed))
    probed_at = min(times) if len(times) == len(_PROBE_PROTOCOLS) else None
    return EndpointProbe(
        convert_json(path.get("ip", ""), str), tuple(failed), tuple(pending), probed_at
    )


def _get_object(parent: fields.JsonObject, key: str) -> fields.JsonObject:
    """Return a nested JSON object, or an empty one if the field is null or missing."""
    value = parent.get(key)
    return {} if value is None else fields.require_object(value, key)


def _parse_probe_time(text: str) -> datetime:
    """Parse the `lastProbed` timestamp of a Cilium health probe."""
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        raise ParseError("lastProbed is not a time") from None
